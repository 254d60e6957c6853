package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/sim/seeded"
)

// host is a hypervisor with the process of its driver, which outlives the agent.
type host struct {
	w       *world
	id      structs.HostID
	driver  *fake.Driver
	process seeded.Process
}

func newHost(w *world, id structs.HostID) *host {
	h := &host{w, id, fake.New(w.logger(string(id))), seeded.NewProcess()}
	h.driver.Observe(func(instance string, st *driver.InstanceStatus) {
		w.guestChanged(id, structs.InstanceID(instance), st)
	})
	settings := fmt.Appendf(nil, `{"host":%q,"state_dir":%q,"vcpus":4,"memory_mib":4096}`, id, w.Dir)
	w.verify(recovers, h.driver.Configure(w.ctx, &driver.Configuration{Settings: settings}))
	h.script(normalScript())
	return h
}

// normalScript makes steps slow enough for faults to interrupt them.
func normalScript() fake.Script {
	return fake.Script{Latency: map[string]string{"create": "1500ms", "destroy": "300ms", "start": "500ms",
		"stop": "100ms", "reboot": "700ms", "rebuild": "1s", "live_migrate": "2s", "finish_migration": "200ms",
		"export_disks": "500ms", "import_disks": "500ms", "list": "20ms", "inspect": "5ms"}}
}

func (h *host) script(s fake.Script) { h.control(fake.Control{Action: fake.SetScript, Script: s}) }

func (h *host) control(c fake.Control) { h.w.verify(recovers, h.driver.Control(c)) }

// plugin replaces the gRPC connection to a driver. Calls that start or stop guests, or leave work
// behind, run in the driver's process: they continue while the agent is paused.
type plugin struct {
	*fake.Driver
	process seeded.Process
	agent   context.Context
	guests  *guests
	host    structs.HostID
}

// invoke makes a call in the driver's process. It is canceled when the agent is killed, and at its
// deadline even if the agent is paused.
func invoke[Req, Resp any](ctx context.Context, p plugin, method func(context.Context, Req) (Resp, error),
	req Req) (resp Resp, err error) {
	done := make(chan struct{})
	p.process.Go(func() {
		defer close(done)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(p.agent, cancel)()
		if deadline, ok := ctx.Deadline(); ok {
			defer time.AfterFunc(time.Until(deadline)+time.Millisecond, cancel).Stop()
		}
		resp, err = method(ctx, req)
	})
	<-done
	return resp, err
}

// command is invoke for methods without a result.
func command[Req any](ctx context.Context, p plugin, method func(context.Context, Req) error, req Req) error {
	_, err := invoke(ctx, p, func(ctx context.Context, req Req) (any, error) { return nil, method(ctx, req) }, req)
	return err
}

func (p plugin) Create(ctx context.Context, r *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	if r.ProjectID == jobProject {
		p.guests.update(structs.InstanceID(r.InstanceID), func(c *copies) { c.slot = r.Name })
	}
	p.guests.update(structs.InstanceID(r.InstanceID), func(c *copies) { c.expect(p.host, content(r.OperationID)) })
	return invoke(ctx, p, p.Driver.Create, r)
}

// The next four methods carry the content of a guest through its migrations.

func (p plugin) ExportDisks(ctx context.Context, r *driver.MigrateRequest) ([]*driver.DiskFile, error) {
	p.guests.update(structs.InstanceID(r.InstanceID), func(c *copies) { c.leaving = c.content[p.host] })
	return p.Driver.ExportDisks(ctx, r)
}

func (p plugin) ImportDisks(ctx context.Context, r *driver.MigrateRequest) error {
	p.guests.update(structs.InstanceID(r.InstanceID), func(c *copies) { c.expect(p.host, c.leaving) })
	return p.Driver.ImportDisks(ctx, r)
}

func (p plugin) CheckMigrateSource(ctx context.Context, r *driver.MigrateRequest) (*driver.MigrateCheck, error) {
	p.guests.update(structs.InstanceID(r.InstanceID), func(c *copies) { c.leaving = c.content[p.host] })
	return p.Driver.CheckMigrateSource(ctx, r)
}

func (p plugin) PrepareMigration(ctx context.Context, r *driver.MigrateRequest) error {
	p.guests.update(structs.InstanceID(r.InstanceID), func(c *copies) { c.expect(p.host, c.leaving) })
	return p.Driver.PrepareMigration(ctx, r)
}

func (p plugin) Rebuild(ctx context.Context, r *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	return invoke(ctx, p, p.Driver.Rebuild, r)
}

func (p plugin) LiveMigrate(ctx context.Context, r *driver.MigrateRequest) (<-chan *driver.MigrateProgress, error) {
	return invoke(ctx, p, p.Driver.LiveMigrate, r)
}

func (p plugin) FinishMigration(ctx context.Context, r *driver.MigrateRequest) error {
	return command(ctx, p, p.Driver.FinishMigration, r)
}

func (p plugin) Start(ctx context.Context, r *driver.InstanceRef) error {
	return command(ctx, p, p.Driver.Start, r)
}

func (p plugin) Stop(ctx context.Context, r *driver.StopRequest) error {
	return command(ctx, p, p.Driver.Stop, r)
}

func (p plugin) Reboot(ctx context.Context, r *driver.RebootRequest) error {
	return command(ctx, p, p.Driver.Reboot, r)
}

func (p plugin) Destroy(ctx context.Context, r *driver.DestroyRequest) error {
	return command(ctx, p, p.Driver.Destroy, r)
}

func (p plugin) SetLease(ctx context.Context, r *driver.LeaseRequest) error {
	return command(ctx, p, p.Driver.SetLease, r)
}

package client

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// node is the machine of a compute host. It outlives its client.
type node struct {
	notes string // directory for the hardware of guests, or ""

	id    structs.HostID
	name  string
	drv   *gated
	dir   string // files of the client and the driver
	offer hardware.Offer
}

func newNode(t testing.TB, name string) *node {
	n := &node{id: structs.HostID(nomadlike.NewUUID()), name: name, drv: &gated{
		Driver: fake.New(nil), gates: map[string]*gate{}}, dir: t.TempDir()}
	n.script(t, "")
	t.Cleanup(func() { require.NoError(t, n.drv.Close()) })
	return n
}

// script configures the node's driver. more has additional members of its JSON configuration, after
// a comma.
func (n *node) script(t testing.TB, more string) {
	t.Helper()
	require.NoError(t, n.drv.Configure(context.Background(), &driver.Configuration{
		Settings: fmt.Appendf(nil, `{"hypervisor_hostname":%q,"state_dir":%q%s}`, n.name, n.dir, more)}))
}

// scratch returns the directory for disks that are being moved.
func (n *node) scratch() string { return filepath.Join(n.dir, "scratch") }

func (n *node) control(t testing.TB, c fake.Control) {
	t.Helper()
	require.NoError(t, n.drv.Control(c))
}

// power turns the host's power off or on.
func (n *node) power(t testing.TB, on bool) {
	t.Helper()
	action := fake.HostPowerLoss
	if on {
		action = fake.HostPowerOn
	}
	n.control(t, fake.Control{Action: action})
}

func names(n int) []string {
	var out []string
	for i := range n {
		out = append(out, fmt.Sprintf("host-%03d", i))
	}
	return out
}

// guest returns the guest of an instance on this node, or nil.
func (n *node) guest(id structs.InstanceID) *driver.InstanceStatus {
	st, err := n.drv.Driver.Inspect(context.Background(), string(id))
	if err != nil {
		return nil
	}
	return st
}

// gated is a fake driver whose calls can be held.
type gated struct {
	*fake.Driver
	mu    sync.Mutex
	gates map[string]*gate
	calls map[string]int

	damaged   atomic.Bool       // Inspect reports damage
	connector map[string]string // attributes of VolumeConnector
}

// gate holds the calls of a method until it is opened or their context ends.
type gate struct {
	after     bool // execute the call and hold its answer
	open      chan struct{}
	entered   chan string // instance of each held call
	cancelled chan string // instance of each held call whose context ended
}

// hold makes all calls of a method wait. With after they are executed first.
func (g *gated) hold(method string, after bool) *gate {
	x := &gate{after: after, open: make(chan struct{}), entered: make(chan string, 1000),
		cancelled: make(chan string, 1000)}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.gates[method] = x
	return x
}

// release continues the held calls of a method and lets new ones pass.
func (g *gated) release(method string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.gates[method].open)
	delete(g.gates, method)
}

// renew lets new calls of a method pass, while held ones continue to wait.
func (g *gated) renew(method string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.gates, method)
}

func (g *gated) count(method string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.calls[method]
}

func through[T any](ctx context.Context, g *gated, method, instance string, call func() (T, error)) (T, error) {
	g.mu.Lock()
	x := g.gates[method]
	if g.calls == nil {
		g.calls = map[string]int{}
	}
	g.calls[method]++
	g.mu.Unlock()
	if x == nil {
		return call()
	}
	var v T
	var err error
	if x.after {
		v, err = call()
	}
	x.entered <- instance
	select {
	case <-x.open:
	case <-ctx.Done():
		x.cancelled <- instance
		var none T
		return none, ctx.Err()
	}
	if x.after {
		return v, err
	}
	return call()
}

func (g *gated) Capabilities(ctx context.Context) (*driver.Capabilities, error) {
	return through(ctx, g, "capabilities", "", func() (*driver.Capabilities, error) {
		return g.Driver.Capabilities(ctx)
	})
}

func (g *gated) List(ctx context.Context) ([]*driver.InstanceStatus, error) {
	return through(ctx, g, "list", "", func() ([]*driver.InstanceStatus, error) { return g.Driver.List(ctx) })
}

func (g *gated) Create(ctx context.Context, s *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	return through(ctx, g, "create", s.InstanceID, func() (*driver.InstanceStatus, error) {
		return g.Driver.Create(ctx, s)
	})
}

func (g *gated) Inspect(ctx context.Context, id string) (*driver.InstanceStatus, error) {
	st, err := through(ctx, g, "inspect", id,
		func() (*driver.InstanceStatus, error) { return g.Driver.Inspect(ctx, id) })
	if err == nil && g.damaged.Load() {
		st.Damage = "no disk"
	}
	return st, err
}

func (g *gated) Stop(ctx context.Context, r *driver.StopRequest) error {
	_, err := through(ctx, g, "stop", r.InstanceID, func() (bool, error) { return true, g.Driver.Stop(ctx, r) })
	return err
}

func (g *gated) Destroy(ctx context.Context, r *driver.DestroyRequest) error {
	_, err := through(ctx, g, "destroy", r.InstanceID, func() (bool, error) { return true, g.Driver.Destroy(ctx, r) })
	return err
}

func (g *gated) ConsoleOutput(ctx context.Context, r *driver.ConsoleOutputRequest) ([]byte, error) {
	return through(ctx, g, "console", r.InstanceID, func() ([]byte, error) { return g.Driver.ConsoleOutput(ctx, r) })
}

// held adapts driver methods that return only an error to through.
func held[Req any](ctx context.Context, g *gated, method, instance string, req Req,
	call func(context.Context, Req) error) error {
	_, err := through(ctx, g, method, instance, func() (bool, error) { return true, call(ctx, req) })
	return err
}

func (g *gated) Start(ctx context.Context, r *driver.InstanceRef) error {
	return held(ctx, g, "start", r.InstanceID, r, g.Driver.Start)
}

func (g *gated) Resize(ctx context.Context, s *driver.InstanceSpec) error {
	return held(ctx, g, "resize", s.InstanceID, s, g.Driver.Resize)
}

func (g *gated) ExportDisks(ctx context.Context, r *driver.MigrateRequest) ([]*driver.DiskFile, error) {
	return through(ctx, g, "export", r.InstanceID, func() ([]*driver.DiskFile, error) {
		return g.Driver.ExportDisks(ctx, r)
	})
}

func (g *gated) ImportDisks(ctx context.Context, r *driver.MigrateRequest) error {
	return held(ctx, g, "import", r.InstanceID, r, g.Driver.ImportDisks)
}

func (g *gated) PrepareMigration(ctx context.Context, r *driver.MigrateRequest) error {
	return held(ctx, g, "prepare", r.InstanceID, r, g.Driver.PrepareMigration)
}

func (g *gated) FinishMigration(ctx context.Context, r *driver.MigrateRequest) error {
	return held(ctx, g, "arrive", r.InstanceID, r, g.Driver.FinishMigration)
}

func (g *gated) CheckMigrateDestination(ctx context.Context, r *driver.MigrateRequest) (*driver.MigrateCheck, error) {
	return through(ctx, g, "check-destination", r.InstanceID, func() (*driver.MigrateCheck, error) {
		return g.Driver.CheckMigrateDestination(ctx, r)
	})
}

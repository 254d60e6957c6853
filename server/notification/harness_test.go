package notification

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// harness runs commands against an in-process core and collects the resulting notifications.
type harness struct {
	t        testing.TB
	core     *coretest.Core
	sub      *event.Subscription
	settings Settings
	now      structs.Time
	id       structs.InstanceID
	sent     []Notification
	commits  [][]event.Event
}

func newHarness(t testing.TB) *harness {
	w := &harness{t: t, core: coretest.New(), settings: Settings{NotifyOnStateChange: OnVMAndTaskStates},
		now: structs.TimeOf(time.Date(2012, 10, 29, 13, 42, 11, 0, time.UTC))}
	w.sub, _ = w.core.Events().Subscribe(0, Wants()...)
	_, err := instances.QuotaSet.Propose(t.Context(), w.core, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: "p", Limits: settings.UnlimitedQuota()}})
	must(t, err)
	return w
}

func must(t testing.TB, err error) {
	t.Helper()
	require.NoError(t, err)
}

// collect translates the commits since the last call.
func (w *harness) collect() {
	for {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		events, whole, err := w.sub.Next(ctx)
		if err != nil {
			return
		}
		require.True(w.t, whole)
		for _, c := range Commits(events) {
			w.commits = append(w.commits, c)
			w.sent = append(w.sent, Translate(w.settings, w.core.Stale(), c)...)
		}
	}
}

func (w *harness) events() []string {
	var names []string
	for _, n := range w.sent {
		names = append(names, n.EventType)
	}
	return names
}

// last returns the last notification of the given type, or nil.
func (w *harness) last(eventType string) *Notification {
	for i := len(w.sent) - 1; i >= 0; i-- {
		if w.sent[i].EventType == eventType {
			return &w.sent[i]
		}
	}
	return nil
}

func (w *harness) tick() structs.Time { w.now = w.now.Add(time.Second); return w.now }

const userData = "cGFzc3dvcmQ9aHVudGVyMg=="

func (w *harness) instance() instances.Instance {
	description := "some-server"
	return instances.Instance{ID: structs.InstanceID(nomadlike.NewUUID()), ProjectID: "p", UserID: "u",
		Name: "some-server", Hostname: "some-server", Description: &description,
		ReservationID: "r-npxv0e40", KeyName: "my-key", ImageID: "image", ImageProps: map[string]string{
			"architecture": "x86_64"}, DiskConfig: "MANUAL", UserData: []byte(userData),
		Tags: []string{"tag"}, TrustedCerts: []string{"cert-id-1"}, Zone: "nova", Metadata: map[string]string{},
		SchedulerHints: []byte(`{"group":"x"}`),
		Flavor: instances.Flavor{ID: "f", Name: "test_flavor", VCPUs: 1, MemoryMiB: 512, RootGiB: 1, RxTxFactor: 1,
			Public: true}}
}

// make creates an instance in the server group; group may be empty.
func (w *harness) make(group structs.ServerGroupID) {
	ins := w.instance()
	ins.ServerGroupID = group
	w.id = ins.ID
	op := structs.OperationID(nomadlike.NewUUID())
	_, err := commands.InstanceCreate.Propose(w.t.Context(), w.core, &instances.InstanceCreateRequest{
		Now: w.tick(), Instances: []instances.Instance{ins},
		Operations: []instances.Operation{
			{ID: op, InstanceID: ins.ID, ProjectID: "p", UserID: "u", RequestID: "req-1", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{
			{ID: structs.EvaluationID(nomadlike.NewUUID()), InstanceID: ins.ID, OperationID: op,
				Status: instances.EvalPending}}})
	must(w.t, err)
	w.collect()
}

func (w *harness) operation(kind instances.OperationKind) {
	defer w.collect()
	switch kind {
	case instances.OpAttachVolume:
		w.attachVolume()
		return
	case instances.OpSwapVolume:
		w.swapVolume()
		return
	case instances.OpDetachVolume:
		w.detachVolume()
		return
	}
	req := &instances.OperationCreateRequest{Admin: true, Now: w.tick(), Operation: instances.Operation{
		ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: w.id,
		ProjectID: "p", UserID: "u", RequestID: "req-2", Kind: kind}}
	switch kind {
	case instances.OpSnapshot, instances.OpBackup, instances.OpShelve:
		req.Operation.Args.NewImageID = structs.ImageID(nomadlike.NewUUID())
		req.Image = &images.Image{ID: req.Operation.Args.NewImageID, Status: images.ImageQueued}
	case instances.OpResize:
		req.Operation.Args.NewFlavor = &instances.Flavor{ID: "f2", Name: "other_flavor", VCPUs: 1, MemoryMiB: 256,
			RootGiB: 1, RxTxFactor: 1, Public: true}
	case instances.OpAttachInterface:
		req.Port = &networks.DevicePort{New: &networks.PortSpec{AutoAddresses: true,
			Port: networks.Port{ID: structs.PortID(nomadlike.NewUUID()), NetworkID: "net"}}}
	case instances.OpDetachInterface:
		req.Operation.Args.PortID = networks.DevicePorts(w.core.Stale(), string(w.id))[0].ID
	case instances.OpRescue:
		req.Operation.Args.ImageID = "rescue-image"
	case instances.OpSetPassword:
		req.Operation.Args.Secret = "hunter2"
	}
	_, err := commands.OperationCreate.Propose(w.t.Context(), w.core, req)
	must(w.t, err)
}

// drive executes the steps of the open operations. fail returns the error of a step, or "".
func (w *harness) drive(fail func(*instances.Operation) string) {
	w.core.Drive(fail)
	w.collect()
}

func (w *harness) lock(on bool, reason *string) {
	kind := instances.OpUnlock
	if on {
		kind = instances.OpLock
	}
	_, err := commands.InstanceLock.Propose(w.t.Context(), w.core, &instances.InstanceLockRequest{
		ID: w.id, Lock: on, By: instances.LockedByOwner, Reason: reason, Now: w.tick(),
		Action: instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: w.id, ProjectID: "p",
			UserID: "u", Kind: kind}})
	must(w.t, err)
}

func refused(*instances.Operation) string { return "the driver refused" }

// script runs the commands in words: kinds of operations, "create", and the keys of steps. With a
// trailing "!" the operation fails; "KIND!STEP" fails at that step.
func (w *harness) script(words string) {
	for word := range strings.FieldsSeq(words) {
		kind, at, fails := strings.Cut(word, "!")
		if step := steps[kind]; step != nil {
			step(w)
			w.collect()
			continue
		}
		if kind == "create" {
			w.make("")
		} else {
			w.operation(instances.OperationKind(kind))
		}
		if at != "" {
			w.drive(func(op *instances.Operation) string {
				if op.Step == instances.StepName(at) && op.Status == instances.OpRunning {
					return "the driver refused"
				}
				return ""
			})
		} else if fails {
			w.drive(refused)
		} else {
			w.drive(nil)
		}
	}
}

// steps are the commands of scripts that are not operations.
var steps = map[string]func(w *harness){
	"traffic": func(w *harness) { w.measure("compute", 0) },
	"host": func(w *harness) {
		h := w.core.AddHost("compute")
		w.core.Write(func(tx *state.Txn) {
			c := h.Copy()
			c.Driver, c.RPCAddr = "libvirt", "10.0.2.15:4747"
			instances.PutHost(tx, c)
		})
	},
	"host2": func(w *harness) {
		h := w.core.AddHost("host2")
		w.core.Write(func(tx *state.Txn) {
			c := h.Copy()
			c.Driver = "libvirt"
			instances.PutHost(tx, c)
		})
	},
	"network": func(w *harness) {
		_, err := networks.NetworkCreate.Propose(w.t.Context(), w.core, &networks.NetworkCreateRequest{
			Networks: []networks.Network{{ID: "net", Resource: networks.Resource{Name: "private"}}}})
		must(w.t, err)
		cidr := netip.MustParsePrefix("192.168.1.0/24")
		_, err = networks.SubnetCreate.Propose(w.t.Context(), w.core, &networks.SubnetCreateRequest{
			Subnets: []networks.Subnet{{ID: "sub", NetworkID: "net", CIDR: cidr, NoDHCP: true,
				Pools: []networks.AddressRange{networks.HostAddresses(cidr)}}}})
		must(w.t, err)
	},
	"moving": func(w *harness) {
		w.core.Hold = func(op *instances.Operation) bool { return op.Step == instances.StepMigrate }
		w.operation(instances.OpLiveMigrate)
		w.drive(nil)
	},
	"abort":          func(w *harness) { w.signal(instances.SignalAbort) },
	"force_complete": func(w *harness) { w.signal(instances.SignalForceComplete) },
	"host-down": func(w *harness) {
		h := instances.HostByName(w.core.Stale(), "compute")
		must(w.t, w.core.FenceHost(w.t.Context(), h, w.tick()))
	},
	"host-disable": func(w *harness) {
		yes := true
		_, err := commands.HostAdmin.Propose(w.t.Context(), w.core, &instances.HostAdminRequest{
			HostID: instances.HostByName(w.core.Stale(), "compute").ID, Disabled: &yes, DisabledReason: "why",
			Now: w.tick()})
		must(w.t, err)
	},
	"host-delete": func(w *harness) {
		_, err := commands.HostDelete.Propose(w.t.Context(), w.core, &instances.HostDeleteRequest{
			HostID: instances.HostByName(w.core.Stale(), "compute").ID, Force: true})
		must(w.t, err)
	},
	"host-sick": func(w *harness) {
		w.core.Write(func(tx *state.Txn) {
			c := instances.HostByName(tx, "compute").Copy()
			c.DriverHealthy, c.DriverHealth = false, "libvirtd does not answer"
			instances.PutHost(tx, c)
		})
	},
	"host-metrics": func(w *harness) {
		h := instances.HostByName(w.core.Stale(), "compute")
		_, err := commands.HostMetrics.Propose(w.t.Context(), w.core, &instances.HostMetricsRequest{
			Hosts: []instances.HostMeasured{{HostID: h.ID, Epoch: h.Epoch,
				Metrics: &instances.HostMetrics{At: w.tick(), Source: "linux", UserTime: 26728850000000,
					KernelTime: 5664160000000, IdleTime: 1592705190000000, IowaitTime: 6121490000000,
					UserPercent: 1, IdlePercent: 97, CPUPercent: 2, Frequency: 800}}}})
		must(w.t, err)
	},
	"cache": func(w *harness) {
		id, images := nomadlike.NewUUID(), []structs.ImageID{"155d900f-4e14-4e4c-a73d-069cbf4541e6"}
		_, err := commands.ImageCachingBegin.Propose(w.t.Context(), w.core, &instances.ImageCachingBeginRequest{
			ID: id, AggregateID: 1, Images: images, Now: w.tick()})
		must(w.t, err)
		_, err = commands.ImageCachingReport.Propose(w.t.Context(), w.core, &instances.ImageCachingReportRequest{
			ID: id, Now: w.tick(),
			Done: []instances.ImageCachingHost{
				{HostID: instances.HostByName(w.core.Stale(), "compute").ID, Cached: images}}})
		must(w.t, err)
	},
	"audit":          func(w *harness) { w.audit() },
	"delete-at-once": func(w *harness) { w.operation(instances.OpDelete) },
	"lock":           func(w *harness) { w.lock(true, nil) },
	"lock-reason":    func(w *harness) { why := "global warming"; w.lock(true, &why) },
	"unlock":         func(w *harness) { w.lock(false, nil) },
	"tags": func(w *harness) {
		_, err := commands.InstanceTags.Propose(w.t.Context(), w.core, &instances.InstanceTagsRequest{
			ID: w.id, Tags: []string{"tag1"}, Change: instances.TagsReplace})
		must(w.t, err)
	},
	"rename": func(w *harness) {
		name := "new-name"
		_, err := commands.InstanceUpdate.Propose(w.t.Context(), w.core, &instances.InstanceUpdateRequest{
			ID: w.id, Name: &name, Now: w.tick()})
		must(w.t, err)
	},
	"image": func(w *harness) {
		_, err := images.ImageUpsert.Propose(w.t.Context(), w.core, &images.ImageUpsertRequest{
			Create: true, Image: images.Image{ID: "image", Name: "fakeimage123456", Status: images.ImageActive,
				DiskFormat: "raw", ContainerFormat: "raw", Visibility: "public", Size: 25165824, Tags: []string{"tag1"},
				CreatedAt: w.now, UpdatedAt: w.now}})
		must(w.t, err)
	},
	"keypair": func(w *harness) { w.keypair("ssh-rsa AAAA Generated-by-Nova") },
	"import":  func(w *harness) { w.keypair("ssh-rsa AAAA me@home") },
	"keypair-delete": func(w *harness) {
		_, err := instances.KeypairDelete.Propose(w.t.Context(), w.core, &instances.KeypairDeleteRequest{
			UserID: "u", Name: "my-key"})
		must(w.t, err)
	},
	"flavor": func(w *harness) {
		_, err := instances.FlavorCreate.Propose(w.t.Context(), w.core, &instances.FlavorCreateRequest{
			Flavor: instances.Flavor{ID: "f", Name: "test_flavor", VCPUs: 2, MemoryMiB: 1024, RootGiB: 10,
				RxTxFactor: 2, Public: true, CreatedAt: w.tick()}})
		must(w.t, err)
	},
	"flavor-specs": func(w *harness) {
		_, err := instances.FlavorSpecsSet.Propose(w.t.Context(), w.core, &instances.FlavorSpecsSetRequest{
			ID: "f", Specs: map[string]string{"hw:numa_nodes": "2"}, Now: w.tick()})
		must(w.t, err)
	},
	"flavor-delete": func(w *harness) {
		_, err := instances.FlavorDelete.Propose(w.t.Context(), w.core, &instances.FlavorDeleteRequest{ID: "f"})
		must(w.t, err)
	},
	"group": func(w *harness) {
		_, err := instances.ServerGroupCreate.Propose(w.t.Context(), w.core, &instances.ServerGroupCreateRequest{
			Group: instances.ServerGroup{ID: "g", ProjectID: "p", UserID: "u",
				Name: "test-server-group", Policy: instances.PolicyAntiAffinity, MaxPerHost: 3, CreatedAt: w.tick()}})
		must(w.t, err)
	},
	"member": func(w *harness) { w.make("g") },
	"group-delete": func(w *harness) {
		_, err := instances.ServerGroupDelete.Propose(w.t.Context(), w.core, &instances.ServerGroupDeleteRequest{
			ID: "g"})
		must(w.t, err)
	},
	"agg": func(w *harness) {
		_, err := instances.AggregateCreate.Propose(w.t.Context(), w.core, &instances.AggregateCreateRequest{
			UUID: "788608ec-ebdc-45c5-bc7f-e5f24ab92c80", Name: "my-aggregate",
			Metadata: map[string]string{"availability_zone": "nova"}, Now: w.tick()})
		must(w.t, err)
	},
	"agg-add":    func(w *harness) { w.aggregateHost(instances.AggregateAddHost) },
	"agg-remove": func(w *harness) { w.aggregateHost(instances.AggregateRemoveHost) },
	"agg-meta": func(w *harness) {
		zone := "AZ-1"
		_, err := instances.AggregateUpdate.Propose(w.t.Context(), w.core, &instances.AggregateUpdateRequest{
			ID: 1, Metadata: map[string]*string{"availability_zone": &zone}, Now: w.tick()})
		must(w.t, err)
	},
	"agg-rename": func(w *harness) {
		name := "my-new-aggregate"
		_, err := instances.AggregateUpdate.Propose(w.t.Context(), w.core, &instances.AggregateUpdateRequest{
			ID: 1, Name: &name, Now: w.tick()})
		must(w.t, err)
	},
	"agg-delete": func(w *harness) {
		_, err := instances.AggregateDelete.Propose(w.t.Context(), w.core, &instances.AggregateDeleteRequest{ID: 1})
		must(w.t, err)
	},
}

// audit reports the usage up to now.
func (w *harness) audit() {
	var hosts []structs.HostID
	for h := range instances.Hosts(w.core.Stale()) {
		hosts = append(hosts, h.ID)
	}
	now := w.tick()
	_, err := instances.UsageAuditWrite.Propose(w.t.Context(), w.core, &instances.UsageAuditRequest{
		Begin: now.Add(-24 * time.Hour), End: structs.TimeOf(time.Now()), Hosts: hosts, Last: true, Now: now})
	must(w.t, err)
}

func (w *harness) signal(s instances.MigrationSignal) {
	ins := instances.GetInstance(w.core.Stale(), w.id)
	_, err := commands.MigrationSignal.Propose(w.t.Context(), w.core, &instances.MigrationSignalRequest{
		InstanceID: w.id, MigrationID: ins.MigrationID, Signal: s, Now: w.tick(),
		Statuses: []instances.MigrationStatus{instances.MigrationRunning}})
	must(w.t, err)
}

func (w *harness) keypair(public string) {
	_, err := instances.KeypairCreate.Propose(w.t.Context(), w.core, &instances.KeypairCreateRequest{
		ProjectID: "p", Keypair: instances.Keypair{UserID: "u", Name: "my-key", Type: "ssh",
			PublicKey: public, Fingerprint: "1e:2c", CreatedAt: w.tick()}})
	must(w.t, err)
}

func (w *harness) aggregateHost(c fsm.Command[instances.AggregateHostRequest, *instances.Aggregate]) {
	_, err := c.Propose(w.t.Context(), w.core, &instances.AggregateHostRequest{
		ID: 1, HostID: instances.HostByName(w.core.Stale(), "compute").ID})
	must(w.t, err)
}

// rename changes the instance's name, which sends one instance.update.
func (w *harness) rename(n int) {
	name := fmt.Sprintf("name-%d", n)
	_, err := commands.InstanceUpdate.Propose(context.Background(), w.core, &instances.InstanceUpdateRequest{
		ID: w.id, Name: &name, Now: structs.TimeOf(time.Now())})
	must(w.t, err)
}

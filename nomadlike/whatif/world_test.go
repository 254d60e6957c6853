package whatif_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

var ctx = context.Background()

// world is a real state machine without quotas, whose hosts have their names as ids.
type world struct {
	*coretest.Core
	t   require.TestingT
	ids int
}

// newWorld has hosts h1, h2 and so on, with the given GiB of memory.
func newWorld(t require.TestingT, memory ...int64) *world {
	w := &world{Core: coretest.New(), t: t}
	w.configure(func(s *settings.ClusterSettings) { s.DefaultQuota = settings.UnlimitedQuota() })
	for i, gib := range memory {
		name := fmt.Sprint("h", i+1)
		h := instances.Host{ID: structs.HostID(name), Name: name, Zone: "a", Session: "s", DriverHealthy: true,
			Total: instances.Resources{VCPUs: 8, MemoryMiB: gib << 10, DiskGiB: 100}}
		require.NoError(t, fsmtest.Propose(w, commands.HostRegister, &instances.HostRegisterRequest{Host: h}))
	}
	return w
}

func (w *world) configure(change func(*settings.ClusterSettings)) {
	w.Write(func(tx *state.Txn) {
		s := *settings.GetClusterSettings(tx)
		change(&s)
		settings.PutClusterSettings(tx, &s)
	})
}

func (w *world) host(name string) *instances.Host { return instances.HostByName(w.Stale(), name) }

func (w *world) changeHost(name string, change func(*instances.Host)) {
	h := w.host(name).Copy()
	change(h)
	w.Write(func(tx *state.Txn) { instances.PutHost(tx, h) })
}

func (w *world) changeInstance(id structs.InstanceID, change func(*instances.Instance)) {
	ins := instances.GetInstance(w.Stale(), id).Copy()
	change(ins)
	w.Write(func(tx *state.Txn) { instances.PutInstance(tx, ins) })
}

func (w *world) addGroup(policy instances.ServerGroupPolicy) structs.ServerGroupID {
	id := structs.ServerGroupID(policy)
	w.Write(func(tx *state.Txn) { instances.PutServerGroup(tx, &instances.ServerGroup{ID: id, Policy: policy}) })
	return id
}

func (w *world) addStores() volumestest.Hosts {
	stores := volumestest.Hosts{Proposer: w, State: w.Stale}
	for h := range instances.Hosts(w.Stale()) {
		require.NoError(w.t, stores.AddStore(h.ID))
	}
	return stores
}

func (w *world) sim() *whatif.Simulation { return whatif.New(w.Stale(), structs.TimeOf(time.Now())) }

func (w *world) bytes() []byte {
	var b bytes.Buffer
	require.NoError(w.t, w.Stale().Persist(&b))
	return b.Bytes()
}

func model(gib int64) *instances.Instance {
	return &instances.Instance{ProjectID: "p", UserID: "u",
		Flavor: instances.Flavor{ID: "f", VCPUs: 1, MemoryMiB: gib << 10, RootGiB: 1}}
}

func newVolume(gib int64) func(structs.InstanceID) []volumes.DiskSpec {
	return func(id structs.InstanceID) []volumes.DiskSpec {
		return []volumes.DiskSpec{{AttachmentID: structs.AttachmentID(id), Disk: volumes.Disk{BootIndex: -1},
			New: &volumes.Spec{ID: structs.VolumeID(id), ProjectID: "p", SizeGiB: gib, TypeID: volumes.DefaultTypeID}}}
	}
}

// create creates an instance on a host, or where the real scheduler puts it. It returns "" if there is no
// room, or if the plan applier refuses.
func (w *world) create(g whatif.Group, host structs.HostID) structs.InstanceID {
	w.ids++
	ins := *g.Model
	ins.ID = structs.InstanceID(fmt.Sprint("i", w.ids))
	e := instances.Evaluation{ID: structs.EvaluationID(ins.ID), InstanceID: ins.ID,
		OperationID: structs.OperationID(ins.ID), Status: instances.EvalPending}
	req := &instances.InstanceCreateRequest{Instances: []instances.Instance{ins},
		Evaluations: []instances.Evaluation{e},
		Operations:  []instances.Operation{{ID: e.OperationID, InstanceID: ins.ID, Kind: instances.OpBuild}}}
	if g.Disks != nil {
		req.Disks = append(req.Disks, g.Disks(ins.ID))
	}
	require.NoError(w.t, fsmtest.Propose(w, commands.InstanceCreate, req))
	p := instances.Placement{EvaluationID: e.ID, InstanceID: ins.ID, OperationID: e.OperationID, HostID: host}
	if host == "" {
		planner, err := scheduler.New(w.Stale(), rand.New(rand.NewPCG(uint64(w.ids), 1)), nil)
		require.NoError(w.t, err)
		request, _ := scheduler.RequestOf(w.Stale(), &e)
		p = planner.Place([]scheduler.Request{request})[0]
	}
	results, err := commands.PlanApply.Propose(ctx, w,
		&instances.PlanApplyRequest{Placements: []instances.Placement{p}})
	require.NoError(w.t, err)
	if p.HostID == "" || !results[0].Applied {
		return ""
	}
	w.Drive(nil)
	return ins.ID
}

// run creates an instance with some GiB of memory on a host.
func (w *world) run(gib int64, host structs.HostID) structs.InstanceID {
	id := w.create(whatif.Group{Model: model(gib)}, host)
	require.NotEmpty(w.t, id)
	return id
}

package maintenance

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var (
	ctx   = context.Background()
	alice = policy.Caller{Authenticated: true, UserID: "alice", ProjectID: "p", Roles: []string{"member", "reader"}}
	root  = policy.Caller{Authenticated: true, UserID: "root", ProjectID: "ops",
		Roles: []string{"admin", "manager", "member", "reader"}}
	defaults = Settings{Mode: ModeOff, Interval: 5 * time.Minute, Threshold: 20, Hold: 3, MaxMoves: 5,
		Cooldown: 6 * time.Hour}
)

// cloud is an in-process core with the real scheduler. Hosts and instances have their names as ids.
type cloud struct {
	*Service
	t     require.TestingT
	core  *coretest.Core
	fail  func(*instances.Operation) string // the error of a host's step
	hold  func(*instances.Operation) bool   // whether a step hangs
	check func()                            // after each step

	ctx    context.Context // of the duties
	duties sync.WaitGroup
}

// newCloud has hosts h1, h2 and so on, with the given GiB of memory.
func newCloud(t require.TestingT, memory ...int64) *cloud {
	c := &cloud{t: t, core: coretest.New(), check: func() {}}
	c.Service = New(c.core, compute.New(c.core, compute.Options{}, compute.Services{}), defaults)
	c.setCluster(func(s *settings.ClusterSettings) { s.DefaultQuota = settings.UnlimitedQuota() })
	for i, gib := range memory {
		name := fmt.Sprint("h", i+1)
		propose(c, commands.HostRegister, &instances.HostRegisterRequest{Host: instances.Host{ID: structs.HostID(name),
			Name: name, Zone: "a", Session: "s", DriverHealthy: true, Format: fsm.FormatCurrent,
			Total: instances.Resources{VCPUs: 64, MemoryMiB: gib << 10, DiskGiB: 1000}}})
	}
	return c
}

// inCloud runs a test in a bubble of synctest, in which duties can be started.
func inCloud(t *testing.T, memory []int64, test func(*testing.T, *cloud)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t, memory...)
		var cancel context.CancelFunc
		c.ctx, cancel = context.WithCancel(ctx)
		defer c.duties.Wait()
		defer cancel()
		test(t, c)
	})
}

func (c *cloud) lead(keep func(context.Context, duty.Lead, hclog.Logger)) {
	c.duties.Go(func() { keep(c.ctx, c.core, hclog.NewNullLogger()) })
}

// dyingLeader loses its leadership at its first proposal, whose result it does not learn.
type dyingLeader struct {
	*coretest.Core
	commits bool
	die     func()
	sent    *[]fsm.Item
}

func (l dyingLeader) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if ctx.Err() == nil && l.commits {
		if _, _, err := l.Core.Propose(ctx, typ, body); refusal(err) { // it lives to record that
			return 0, nil, err
		}
		*l.sent = append(*l.sent, fsm.Item{Type: typ, Body: body})
	}
	l.die()
	return 0, nil, structs.Errorf(structs.KindUnavailable, "the leader is gone")
}

// leadInTurns gives every proposal of a duty to new leaders: one dies before it commits, and one after. Each
// leader's proposals arrive a second time under the next one. It returns the committed ones so far.
func (c *cloud) leadInTurns(keep func(context.Context, duty.Lead, hclog.Logger)) *[]fsm.Item {
	sent := new([]fsm.Item)
	c.duties.Go(func() {
		for commits := false; c.ctx.Err() == nil; commits = !commits {
			term, die := context.WithCancel(c.ctx)
			keep(term, dyingLeader{c.core, commits, die, sent}, hclog.NewNullLogger())
			die()
			for _, old := range (*sent)[max(0, len(*sent)-3):] {
				_, _, _ = c.core.Propose(c.ctx, old.Type, old.Body)
			}
		}
	})
	return sent
}

func propose[Req, Resp any](c *cloud, command fsm.Command[Req, Resp], r *Req) Resp {
	result, err := command.Propose(ctx, c.core, r)
	require.NoError(c.t, err)
	return result
}

// step places the instances that wait for a host, and lets the hosts take one step of each operation.
func (c *cloud) step() {
	rd := c.core.Stale()
	for e := range instances.PendingEvaluations(rd) {
		planner, err := scheduler.New(c.core.Stale(), rand.New(rand.NewPCG(rd.Index(), 1)), nil)
		require.NoError(c.t, err)
		if request, ok := scheduler.RequestOf(c.core.Stale(), e); ok {
			propose(c, commands.PlanApply, &instances.PlanApplyRequest{Now: c.compute.Time(),
				Placements: planner.Place([]scheduler.Request{request})})
		}
	}
	report := &instances.OperationReportRequest{Now: c.compute.Time()}
	for op := range instances.ActiveOperations(rd) {
		if op.Step == instances.StepPlace || c.hold != nil && c.hold(op) {
			continue
		}
		o := instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt, Generation: op.Generation,
			Undo: op.Status == instances.OpUndoing}
		if operation.Moves(op.Kind) {
			o.Power = instances.GetInstance(rd, op.InstanceID).Power
		}
		if c.fail != nil {
			o.Error = c.fail(op)
		}
		report.Outcomes = append(report.Outcomes, o)
	}
	if report.Outcomes != nil {
		propose(c, commands.OperationReport, report)
	}
	c.check()
}

// settle ends all operations without time passing.
func (c *cloud) settle() {
	for before := uint64(0); before != c.core.Stale().Index(); c.step() {
		before = c.core.Stale().Index()
	}
}

// pass lets time pass, in at most 300 steps of the hosts.
func (c *cloud) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); c.step() {
		time.Sleep(max(d/300, 100*time.Millisecond)) // in a bubble
		synctest.Wait()
	}
	time.Sleep(2 * pace) // in a bubble
	synctest.Wait()
}

func failAt(step instances.StepName) func(*instances.Operation) string {
	return func(op *instances.Operation) string {
		if op.Step == step {
			return "it broke"
		}
		return ""
	}
}

// create builds an instance with some GiB of memory on a host. It returns false if that has no room.
func (c *cloud) create(name string, gib int64, host structs.HostID,
	edits ...func(*instances.InstanceCreateRequest)) bool {
	id, op := structs.InstanceID(name), structs.OperationID("build-"+name)
	r := &instances.InstanceCreateRequest{Now: c.compute.Time(),
		Instances: []instances.Instance{{ID: id, Name: name, ProjectID: "p", UserID: "alice",
			Flavor: instances.Flavor{ID: "f", VCPUs: 1, MemoryMiB: gib << 10, RootGiB: 10}}},
		Operations: []instances.Operation{{ID: op, InstanceID: id, Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(op), InstanceID: id, OperationID: op,
			Status: instances.EvalPending}}}
	for _, edit := range edits {
		edit(r)
	}
	propose(c, commands.InstanceCreate, r)
	p := instances.Placement{EvaluationID: structs.EvaluationID(op), InstanceID: id, OperationID: op, HostID: host}
	plan := &instances.PlanApplyRequest{Placements: []instances.Placement{p}}
	placed := propose(c, commands.PlanApply, plan)[0].Applied
	if !placed {
		require.NoError(c.t, c.compute.ForceDelete(ctx, root, id))
	}
	c.settle()
	return placed
}

// fill builds instances named PREFIX1, PREFIX2 and so on with one GiB each.
func (c *cloud) fill(host structs.HostID, prefix string, n int, edits ...func(*instances.InstanceCreateRequest)) {
	for i := range n {
		require.True(c.t, c.create(fmt.Sprint(prefix, i+1), 1, host, edits...))
	}
}

// inGroup creates a server group whose id is its policy, and returns an edit for its members.
func (c *cloud) inGroup(policy instances.ServerGroupPolicy) func(*instances.InstanceCreateRequest) {
	id := structs.ServerGroupID(policy)
	c.core.Write(func(tx *state.Txn) { instances.PutServerGroup(tx, &instances.ServerGroup{ID: id, Policy: policy}) })
	return func(r *instances.InstanceCreateRequest) { r.Instances[0].ServerGroupID = id }
}

func (c *cloud) instance(id structs.InstanceID) *instances.Instance {
	return instances.GetInstance(c.core.Stale(), id)
}

func (c *cloud) on(host structs.HostID) []*instances.Instance {
	return slices.Collect(instances.InstancesOnHost(c.core.Stale(), host))
}

func (c *cloud) migrations() []*instances.Migration {
	return slices.Collect(instances.Migrations(c.core.Stale()))
}

// do runs an operation to its end.
func (c *cloud) do(begin func(context.Context, policy.Caller, structs.InstanceID) error, id structs.InstanceID) {
	require.NoError(c.t, begin(ctx, root, id))
	c.settle()
}

func (c *cloud) setInstance(id structs.InstanceID, change func(*instances.Instance)) {
	ins := c.instance(id).Copy()
	change(ins)
	c.core.Write(func(tx *state.Txn) { instances.PutInstance(tx, ins) })
}

func (c *cloud) giveDevice(ins *instances.Instance) {
	claim := *instances.GetClaim(c.core.Stale(), ins.ID, ins.HostID)
	claim.Hardware = claim.Hardware.With(&ins.Flavor, &hardware.Assignment{Devices: make([]hardware.AssignedDevice, 1)})
	c.core.Write(func(tx *state.Txn) { instances.PutClaim(tx, &claim) })
}

func (c *cloud) setHost(id structs.HostID, change func(*instances.Host)) {
	h := instances.GetHost(c.core.Stale(), id).Copy()
	change(h)
	c.core.Write(func(tx *state.Txn) { instances.PutHost(tx, h) })
}

func (c *cloud) setCluster(change func(*settings.ClusterSettings)) {
	s := *settings.GetClusterSettings(c.core.Stale())
	change(&s)
	c.core.Write(func(tx *state.Txn) { settings.PutClusterSettings(tx, &s) })
}

func (c *cloud) setDisabled(id structs.HostID, disabled bool) {
	propose(c, commands.HostAdmin, &instances.HostAdminRequest{HostID: id, Disabled: &disabled})
}

func (c *cloud) loseHost(id structs.HostID) {
	propose(c, commands.HostStatus, &instances.HostStatusRequest{Now: c.compute.Time(),
		Changes: []instances.HostStatusChange{{HostID: id, Epoch: instances.GetHost(c.core.Stale(), id).Epoch,
			Status: instances.HostDown}}})
}

func (c *cloud) bytes() []byte {
	var b bytes.Buffer
	require.NoError(c.t, c.core.Stale().Persist(&b))
	return b.Bytes()
}

func (c *cloud) requireQuiet() {
	before := c.core.Stale().Index()
	time.Sleep(24 * time.Hour) // in a bubble
	require.Equal(c.t, before, c.core.Stale().Index(), "an idle duty wrote to the log")
}

// Recheck gives the owners of jobs their roles.
func (c *cloud) Recheck(t *policy.Token) (*policy.Token, error) {
	return &policy.Token{UserID: t.UserID, ProjectID: t.ProjectID, Roles: alice.Roles}, nil
}

// runJob starts the keeper of jobs, and a job "shop" whose group runs on h1 alone.
func (c *cloud) runJob(kind string, g api.GroupSpec) *job.Service {
	propose(c, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: instances.Flavor{ID: "1", Name: "small",
		VCPUs: 1, MemoryMiB: 1024, RootGiB: 1, Public: true}})
	propose(c, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{Name: "disk", Size: 1,
		ID: "70a599e0-31e7-49b7-b260-868f441e862b", Status: images.ImageActive, Visibility: "public"}})
	s := job.New(c.core, job.Options{Compute: c.compute, Tokens: c})
	c.duties.Go(func() { s.Keep(c.ctx, c.core, hclog.NewNullLogger()) })
	all := slices.Collect(instances.Hosts(c.core.Stale()))
	for _, h := range all[1:] {
		c.setDisabled(h.ID, true)
	}
	g.Name, g.Flavor, g.Image = "web", "small", "disk"
	_, err := s.Run(ctx, alice, &api.JobSpec{Name: "shop", Type: kind, Groups: []api.GroupSpec{g}}, "")
	require.NoError(c.t, err)
	c.pass(30 * time.Second)
	require.Len(c.t, c.on("h1"), *g.Count)
	for _, h := range all[1:] {
		c.setDisabled(h.ID, false)
	}
	return s
}

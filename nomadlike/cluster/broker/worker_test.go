package broker

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// script implements Deps with faults that the test chooses.
type script struct {
	*sim
	leases   []Lease
	acked    []string
	nacked   []string
	reason   string
	indexes  []uint64 // arguments of Snapshot
	plans    [][]instances.Placement
	snapshot func() error
	revive   bool                                   // the host, before each snapshot
	submit   func(ctx context.Context, n int) error // before plan number n, from 0
}

func newScript(t *testing.T) *script {
	return &script{sim: newSim(t, 1, 1, faults{}, 5)} // its host has 4 VCPUs
}

// want creates an instance and takes its evaluation from the broker.
func (s *script) want(id string, cpus int) {
	mustPropose(s.sim, commands.InstanceCreate, &instances.InstanceCreateRequest{Now: 1,
		Instances: []instances.Instance{
			{ID: structs.InstanceID(id), ProjectID: "p", Flavor: instances.Flavor{VCPUs: cpus}}},
		Operations: []instances.Operation{
			{ID: structs.OperationID("op-" + id), InstanceID: structs.InstanceID(id), Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{
			{ID: structs.EvaluationID(id), InstanceID: structs.InstanceID(id),
				OperationID: structs.OperationID("op-" + id), Status: instances.EvalPending}}})
	s.leases = append(s.leases, Lease{EvaluationID: structs.EvaluationID(id), InstanceID: structs.InstanceID(id),
		Index: s.index, Token: id})
}

func (s *script) Dequeue(context.Context, int) ([]Lease, error) { panic("not scripted") }

func (s *script) Ack(_ context.Context, tokens []string) error {
	s.acked = append(s.acked, tokens...)
	return errors.New("nobody minds")
}

func (s *script) Nack(ctx context.Context, reason string, tokens []string) error {
	s.nacked, s.reason = append(s.nacked, tokens...), reason
	return ctx.Err()
}

func (s *script) Snapshot(_ context.Context, min uint64) (state.Reader, error) {
	s.indexes = append(s.indexes, min)
	if s.snapshot != nil {
		return nil, s.snapshot()
	}
	if s.revive {
		s.setStatus(instances.HostUp)
	}
	return s.store.Snapshot(), nil
}

func (s *script) setStatus(to instances.HostStatus) {
	change := instances.HostStatusChange{HostID: "host-00", Epoch: 1, Status: to}
	mustPropose(s.sim, commands.HostStatus, &instances.HostStatusRequest{Changes: []instances.HostStatusChange{change},
		Now: 2})
}

func (s *script) SubmitPlan(ctx context.Context, ps []instances.Placement) (PlanResult, error) {
	s.plans = append(s.plans, slices.Clone(ps))
	if s.submit != nil {
		if err := s.submit(ctx, len(s.plans)-1); err != nil {
			return PlanResult{}, err
		}
	}
	return s.apply(ctx, ps)
}

func (s *script) work(ctx context.Context) {
	w := newWorker(s, WorkerConfig{Rounds: 4})
	w.work(ctx, s.leases)
}

func (s *script) vm(id string) (instances.VMState, structs.HostID) {
	ins := instances.GetInstance(s.store.Snapshot(), structs.InstanceID(id))
	return ins.VM, ins.HostID
}

func TestWorkerPlaces(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	s.want("a", 2)
	s.want("b", 2)
	s.work(t.Context())
	require.Equal(t, []string{"a", "b"}, s.acked)
	require.Len(t, s.plans, 1)
	require.Equal(t, []uint64{s.leases[1].Index}, s.indexes)
	for _, id := range []string{"a", "b"} {
		_, h := s.vm(id)
		require.NotEmpty(t, h)
	}
}

// A and B do not fit on the host together, so B must wait for the result of A. Then another
// instance takes part of the capacity: A is refused and B fits after all. Only now may A fail for
// lack of a host.
func TestCapacityFailureWaitsForPlan(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	s.want("a", 4)
	s.want("b", 3)
	s.submit = func(_ context.Context, n int) error {
		if n == 0 {
			s.leases = nil
			s.want("other", 1)
			_, err := s.apply(t.Context(), []instances.Placement{
				{EvaluationID: "other", InstanceID: "other", OperationID: "op-other", HostID: "host-00"}})
			require.NoError(t, err)
		}
		return nil
	}
	leases := s.leases
	w := newWorker(s, WorkerConfig{Rounds: 4})
	w.work(t.Context(), leases)
	require.Equal(t, []string{"b", "a"}, s.acked)
	require.Empty(t, s.nacked)
	require.Len(t, s.plans, 3)
	require.Len(t, s.plans[0], 1)
	_, h := s.vm("b")
	require.NotEmpty(t, h)
	vm, h := s.vm("a")
	require.Equal(t, instances.VMError, vm)
	require.Empty(t, h)
	require.Greater(t, s.indexes[1], s.indexes[0], "the next round needs a state that includes the refusal")
	require.Equal(t, "No valid host was found. There are not enough hosts available. Of 1 hosts, PlacementCapacity "+
		"refused 1 (host-00: needs 4 VCPU, 0 VCPU free).",
		instances.GetInstance(s.store.Snapshot(), "a").Fault.Message)
}

func TestWorkerEndsWhatIsOver(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	s.want("deleted", 1)
	op := instances.Operation{ID: "del", InstanceID: "deleted", Kind: instances.OpDelete}
	mustPropose(s.sim, commands.OperationCreate, &instances.OperationCreateRequest{Operation: op, Now: 2})
	s.want("timed out", 1)
	timeout := instances.Outcome{OperationID: "op-timed out", Step: instances.StepPlace, Attempt: 1,
		Error: "took too long"}
	mustPropose(s.sim, commands.OperationReport, &instances.OperationReportRequest{
		Outcomes: []instances.Outcome{timeout}, Now: 2})
	require.Equal(t, instances.EvalPending, instances.GetEvaluation(s.store.Snapshot(), "timed out").Status)
	s.want("fine", 1)
	s.work(t.Context())
	require.ElementsMatch(t, []string{"deleted", "timed out", "fine"}, s.acked)
	require.Len(t, s.plans, 1)
	require.Len(t, s.plans[0], 2, "only pending evaluations may be submitted")
	require.Equal(t, instances.EvalFailed, instances.GetEvaluation(s.store.Snapshot(), "timed out").Status)
	require.Equal(t, "took too long", instances.GetOperation(s.store.Snapshot(), "op-timed out").Error)
}

func TestWorkerGivesBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare func(s *script)
		reason  string
		plans   int
	}{
		"no state": {func(s *script) { s.snapshot = func() error { return errNet } },
			"this server's state did not reach index 3: connection lost", 0},
		"bad settings": {func(s *script) {
			chosen := settings.DefaultClusterSettings()
			chosen.Filters = []string{"ExactRamFilter"}
			mustPropose(s.sim, settings.ClusterSettingsSet, &settings.ClusterSettingsRequest{Settings: chosen})
		}, `host filter "ExactRamFilter" was removed`, 0},
		"no answer": {func(s *script) { s.submit = func(context.Context, int) error { return errNet } },
			"cannot submit the plan: connection lost", 1},
		"always refused": {func(s *script) {
			s.revive = true // up for the scheduler, suspect for the applier
			s.submit = func(context.Context, int) error {
				s.setStatus(instances.HostSuspect)
				return nil
			}
		}, "the placement was refused: host is suspect", 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.want("a", 1)
			c.prepare(s)
			s.work(t.Context())
			require.Equal(t, []string{"a"}, s.nacked)
			require.Empty(t, s.acked)
			require.Contains(t, s.reason, c.reason)
			require.Len(t, s.plans, c.plans)
		})
	}
}

// A worker that is stopped while its plan is being applied returns its leases.
func TestWorkerStopped(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	s.want("a", 1)
	ctx, stop := context.WithCancel(t.Context())
	s.submit = func(ctx context.Context, _ int) error {
		stop()
		return ctx.Err()
	}
	s.work(ctx)
	require.Equal(t, []string{"a"}, s.nacked)
}

// dequeuer is a Deps whose first calls of Dequeue fail.
type dequeuer struct {
	*script
	errs  int
	calls chan struct{}
}

func (d *dequeuer) Dequeue(ctx context.Context, _ int) ([]Lease, error) {
	d.calls <- struct{}{}
	if d.errs--; d.errs >= 0 {
		return nil, errNet
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestWorkerPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		clock, ended := newClock(), make(chan struct{})
		d := &dequeuer{script: newScript(t), errs: 2, calls: make(chan struct{}, 10)}
		go func() {
			defer close(ended)
			RunWorker(ctx, d, WorkerConfig{Clock: clock, Pause: time.Second})
		}()
		for n := 1; n <= 3; n++ {
			synctest.Wait()
			require.Len(t, d.calls, n)
			clock.advance(time.Second - 1)
			synctest.Wait()
			require.Len(t, d.calls, n)
			clock.advance(1)
		}
		stop()
		<-ended
	})
}

func TestPanicFailsOnlyItsEvaluation(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	for _, id := range []string{"a", "bad", "c"} {
		s.want(id, 1)
	}
	s.submit = func(_ context.Context, n int) error {
		if slices.ContainsFunc(s.plans[n], func(p instances.Placement) bool { return p.InstanceID == "bad" }) {
			panic("bad instance")
		}
		return nil
	}
	s.work((&duty.Runner{Logger: hclog.NewNullLogger()}).ForServer(t.Context(), "scheduler"))
	require.Equal(t, []string{"a", "c"}, s.acked)
	require.Equal(t, []string{"bad"}, s.nacked)
}

package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// sim simulates a leader with the real state machine, and workers with random faults. It runs in a
// synctest bubble.
type sim struct {
	t      *testing.T
	store  *state.Store
	broker *Broker
	plans  PlanQueue
	calm   atomic.Bool // disables the faults

	logMu sync.Mutex // held while an entry is applied
	index uint64

	mu       sync.Mutex
	rng      *rand.Rand
	moments  []state.Reader
	ended    map[structs.EvaluationID]int
	capacity map[structs.HostID]instances.Resources
	faults   faults

	termMu   sync.Mutex // one change of leadership at a time
	stopRun  context.CancelFunc
	runEnded chan struct{}
}

// faults are the probabilities, in thousandths, that a call fails in the given way.
type faults struct {
	die, lose, refuse, depose, fail, remove int
}

func newSim(t *testing.T, seed uint64, hosts int, f faults, limit int) *sim {
	s := &sim{t: t, store: state.NewStore(), rng: rand.New(rand.NewPCG(seed, seed)),
		ended:    map[structs.EvaluationID]int{},
		capacity: map[structs.HostID]instances.Resources{}, faults: f}
	s.broker = New(Config{DeliveryLimit: limit, Fail: s.giveUp})
	s.store.OnCommit(s.committed)
	chosen := settings.DefaultClusterSettings()
	chosen.DefaultQuota = settings.QuotaLimits{Instances: -1, Cores: -1, MemoryMiB: -1}
	chosen.CPURatio = 1
	mustPropose(s, settings.ClusterSettingsSet, &settings.ClusterSettingsRequest{Settings: chosen})
	for i := range hosts {
		h := instances.Host{ID: structs.HostID(fmt.Sprintf("host-%02d", i)), Name: fmt.Sprintf("host-%02d", i),
			Session: "s", DriverHealthy: true,
			Architectures: []string{"x86_64"}, HypervisorType: "fake", Total: instances.Resources{
				VCPUs: int64(4 + i%3), MemoryMiB: 8192, DiskGiB: 100}}
		h.Class = scheduler.ClassOf(&h)
		s.mu.Lock()
		s.capacity[h.ID] = h.Capacity(&chosen)
		s.mu.Unlock()
		mustPropose(s, commands.HostRegister, &instances.HostRegisterRequest{Host: h, Now: 1})
	}
	return s
}

// Propose applies a log entry with one command.
func (s *sim) Propose(_ context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	s.logMu.Lock()
	defer s.logMu.Unlock()
	s.index++
	tx := s.store.Begin(s.index)
	r := fsm.Apply(tx, s.index, fsm.EncodeEntry([]fsm.Item{{Type: typ, Body: body}}))
	tx.Commit()
	return s.index, r[0].Value, r[0].Err
}

func mustPropose[Req, Resp any](s *sim, c fsm.Command[Req, Resp], req *Req) Resp {
	r, err := c.Propose(context.Background(), s, req)
	if err != nil {
		panic(err)
	}
	return r
}

// committed checks the changes of a commit and enqueues new pending evaluations.
func (s *sim) committed(_ uint64, changes []state.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range changes {
		if u, ok := c.After.(*instances.HostUsage); ok && !u.Used.Fits(s.capacity[u.HostID]) {
			panic(fmt.Sprintf("overcommitted: %+v", u))
		}
		before, _ := c.Before.(*instances.Evaluation)
		after, _ := c.After.(*instances.Evaluation)
		was, is := before != nil && before.Status == instances.EvalPending,
			after != nil && after.Status == instances.EvalPending
		if was && !is {
			s.ended[before.ID]++
		}
		if is {
			if s.ended[after.ID] > 0 {
				panic("an evaluation came back: " + after.ID)
			}
			s.broker.Enqueue(after)
		}
	}
}

func (s *sim) giveUp(f Failure) {
	mustPropose(s, commands.PlanApply, &instances.PlanApplyRequest{
		Placements: []instances.Placement{f.Placement(len(s.capacity))}, Now: 2})
}

// lead starts or ends this server's leadership.
func (s *sim) lead(on bool) {
	if !on {
		s.broker.SetEnabled(false)
		s.stopRun()
		<-s.runEnded
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	s.stopRun, s.runEnded = stop, make(chan struct{})
	ended := s.runEnded
	go func() {
		defer close(ended)
		_ = s.plans.Run(ctx, s.apply)
	}()
	s.broker.SetEnabled(true)
	var pending []*instances.Evaluation
	for e := range instances.PendingEvaluations(s.store.Snapshot()) {
		pending = append(pending, e)
	}
	s.broker.Enqueue(pending...)
}

func (s *sim) apply(ctx context.Context, ps []instances.Placement) (PlanResult, error) {
	results, index, err := commands.PlanApply.ProposeIndex(ctx, s, &instances.PlanApplyRequest{Placements: ps, Now: 2})
	return PlanResult{index, results}, err
}

// chance returns true with a probability of n thousandths, and never after calm is set.
func (s *sim) chance(n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rng.IntN(1000) < n && !s.calm.Load()
}

func (s *sim) intN(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rng.IntN(n)
}

// disturb makes a random change elsewhere in the cluster.
func (s *sim) disturb() {
	if s.chance(s.faults.depose) && s.termMu.TryLock() {
		go func() {
			defer s.termMu.Unlock()
			s.lead(false)
			s.lead(true)
		}()
	}
	if s.chance(s.faults.remove) {
		var all []structs.InstanceID
		for ins := range instances.AllInstances(s.store.Snapshot()) {
			all = append(all, ins.ID)
		}
		if len(all) > 0 {
			id := all[s.intN(len(all))]
			op := instances.Operation{ID: structs.OperationID("delete-" + id), InstanceID: id, Kind: instances.OpDelete}
			_, _ = commands.OperationCreate.Propose(context.Background(), s, &instances.OperationCreateRequest{
				Operation: op, Now: 3})
		}
	}
	if s.chance(s.faults.fail) {
		s.hostsReport()
	}
}

// hostsReport reports the end of all running host steps. Some builds fail.
func (s *sim) hostsReport() {
	var report instances.OperationReportRequest
	for op := range instances.ActiveOperations(s.store.Snapshot()) {
		if step, ok := operation.Lookup(op); ok && step.On == operation.OnHost {
			o := instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt,
				Undo: op.Status == instances.OpUndoing, Generation: op.Generation}
			if op.Step == instances.StepSpawn && s.chance(s.faults.fail) {
				o.Error = "no"
			}
			report.Outcomes = append(report.Outcomes, o)
		}
	}
	report.Now = 4
	mustPropose(s, commands.OperationReport, &report)
}

// create creates n instances with 1 to 3 VCPUs.
func (s *sim) create(prefix string, n int) {
	var r instances.InstanceCreateRequest
	for i := range n {
		id := fmt.Sprintf("%s-%d", prefix, i)
		r.Instances = append(r.Instances, instances.Instance{ID: structs.InstanceID(id), ProjectID: "p",
			Flavor: instances.Flavor{VCPUs: 1 + s.intN(3), MemoryMiB: 512, RootGiB: 1}})
		r.Operations = append(r.Operations, instances.Operation{
			ID: structs.OperationID("op-" + id), InstanceID: structs.InstanceID(id), Kind: instances.OpBuild})
		r.Evaluations = append(r.Evaluations, instances.Evaluation{
			ID: structs.EvaluationID("eval-" + id), InstanceID: structs.InstanceID(id),
			OperationID: structs.OperationID("op-" + id), Status: instances.EvalPending})
	}
	r.Now = 1
	mustPropose(s, commands.InstanceCreate, &r)
}

// flaky is a worker's unreliable connection to the leader. Calls of a dead worker have no effect.
type flaky struct {
	*sim
	dead context.Context
	kill context.CancelFunc
}

var errNet = errors.New("connection lost")

func (f *flaky) call() error {
	f.disturb()
	if f.chance(f.faults.die) {
		f.kill()
	}
	if f.dead.Err() != nil || f.chance(f.faults.refuse) {
		return errNet
	}
	return nil
}

func (f *flaky) Dequeue(ctx context.Context, most int) ([]Lease, error) {
	if err := f.call(); err != nil {
		return nil, err
	}
	l, err := f.broker.Dequeue(ctx, most)
	if f.chance(f.faults.lose) {
		return nil, errNet
	}
	return l, err
}

func (f *flaky) Ack(_ context.Context, tokens []string) error {
	if err := f.call(); err != nil {
		return err
	}
	return f.broker.Ack(tokens...)
}

func (f *flaky) Nack(_ context.Context, reason string, tokens []string) error {
	if err := f.call(); err != nil {
		return err
	}
	return f.broker.Nack(reason, tokens...)
}

// Snapshot returns a random one of the recent states that is new enough.
func (f *flaky) Snapshot(ctx context.Context, min uint64) (state.Reader, error) {
	if err := f.call(); err != nil {
		return nil, err
	}
	if err := f.store.Wait(ctx, min); err != nil {
		return nil, err
	}
	r := f.store.Snapshot()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.moments = append(f.moments, r)
	if len(f.moments) > 16 {
		f.moments = f.moments[1:]
	}
	if old := f.moments[f.rng.IntN(len(f.moments))]; old.Index() >= min {
		return old, nil
	}
	return r, nil
}

func (f *flaky) SubmitPlan(ctx context.Context, ps []instances.Placement) (PlanResult, error) {
	if err := f.call(); err != nil {
		return PlanResult{}, err
	}
	r, err := f.plans.Submit(ctx, ps)
	if f.chance(f.faults.lose) {
		return PlanResult{}, errNet
	}
	return r, err
}

// run simulates the cluster until no operation is running, and returns the final state.
func (s *sim) run(workers int, busy func()) state.Reader {
	ctx, stop := context.WithCancel(context.Background())
	s.lead(true)
	var wg sync.WaitGroup
	for i := range workers {
		wg.Go(func() {
			for life := 0; ctx.Err() == nil; life++ {
				alive, kill := context.WithCancel(ctx)
				cfg := WorkerConfig{Batch: 1 + s.intN(16), Rand: rand.New(rand.NewPCG(uint64(i), uint64(life)))}
				RunWorker(alive, &flaky{s, alive, kill}, cfg)
				kill()
			}
		})
	}
	busy()
	for minutes := 0; ; minutes++ {
		synctest.Wait() // all goroutines wait for the time to pass
		s.hostsReport()
		if minutes > 3 {
			s.calm.Store(true)
		}
		active := 0
		for range instances.ActiveOperations(s.store.Snapshot()) {
			active++
		}
		pending := 0
		for range instances.PendingEvaluations(s.store.Snapshot()) {
			pending++
		}
		if active+pending == 0 {
			break
		}
		require.Less(s.t, minutes, 60, "%d operations and %d evaluations did not end; %+v", active, pending,
			s.broker.Stats())
		time.Sleep(time.Minute)
	}
	stop()
	wg.Wait()
	s.termMu.Lock()
	s.lead(false)
	return s.store.Snapshot()
}

// Whatever happens to the workers, their connections and the leader: no host is ever overcommitted,
// every evaluation ends exactly once, and every operation ends.
func TestSimulation(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, seed, 12, faults{die: 30, lose: 30, refuse: 30, depose: 20, fail: 100, remove: 60}, 5)
				r := s.run(6, func() {
					for i := range 20 {
						s.create(fmt.Sprint("i", i), 1+s.intN(12))
						if s.chance(500) {
							synctest.Wait()
						}
					}
				})
				for id, n := range s.ended {
					require.Equal(t, 1, n, id)
				}
				claims := 0
				for range instances.AllClaims(r) {
					claims++
				}
				for ins := range instances.AllInstances(r) {
					require.Contains(t, []instances.VMState{instances.VMActive, instances.VMError}, ins.VM)
					if ins.HostID != "" {
						claims--
					}
				}
				require.Zero(t, claims, "every claim needs an instance, and every instance on a host a claim")
			})
		})
	}
}

// As long as no capacity is freed, an instance may only fail for lack of capacity if it really does
// not fit. So at the end no host has space for a failed instance.
func TestNoFalseCapacityFailure(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, seed, 12, faults{die: 30, lose: 30, refuse: 30, depose: 20}, 1<<30)
				r := s.run(6, func() {
					for i := range 8 {
						s.create(fmt.Sprint("i", i), 1+s.intN(10))
					}
				})
				chosen, failed := settings.GetClusterSettings(r), 0
				for ins := range instances.AllInstances(r) {
					if ins.VM == instances.VMActive {
						continue
					}
					failed++
					for h := range instances.Hosts(r) {
						require.False(t, instances.GetHostUsage(r, h.ID).Used.Add(ins.Flavor.Resources()).Fits(
							h.Capacity(chosen)),
							"%s was refused, but %s has room: %+v", ins.ID, h.Name, ins.Fault)
					}
				}
				t.Logf("%d of %d evaluations found no host", failed, len(s.ended))
			})
		})
	}
}

package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/broker"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// enqueueCommitted passes committed evaluations to the broker, which ignores them while this server
// is not the leader.
func (s *Server) enqueueCommitted(_ uint64, changes []state.Change) {
	var pending []*instances.Evaluation
	for _, c := range changes {
		if e, ok := c.After.(*instances.Evaluation); ok && e.Status == instances.EvalPending {
			pending = append(pending, e)
		}
	}
	if len(pending) > 0 {
		s.broker.Enqueue(pending...)
	}
}

// startBroker enables the broker and fills it from the state. Evaluations that are committed
// meanwhile come from enqueueCommitted; the broker ignores duplicates.
func (s *Server) startBroker(context.Context) (func(), error) {
	s.broker.SetEnabled(true)
	s.broker.Enqueue(slices.Collect(instances.PendingEvaluations(s.store.Snapshot()))...)
	return func() { s.broker.SetEnabled(false) }, nil
}

// startPlanApplier starts the plan applier. Only the leader has one, so that no two plans can use
// the same resources.
func (s *Server) startPlanApplier(ctx context.Context) (func(), error) {
	apply := func(ctx context.Context, placements []instances.Placement) (result broker.PlanResult, err error) {
		err = duty.Do(ctx, "", func() (err error) {
			result, err = s.applyPending(ctx, placements)
			return err
		})
		return result, err
	}
	return duty.Go(ctx, func(ctx context.Context) { duty.Report(ctx, "stopped", s.plans.Run(ctx, apply)) }), nil
}

// applyPending is applyPlan for the first placement of each pending evaluation. The others are stale: they
// come from a slow worker whose lease went to another one. The state machine would take them for a later
// attempt of the operation.
func (s *Server) applyPending(ctx context.Context, placements []instances.Placement) (broker.PlanResult, error) {
	r, taken := s.store.Snapshot(), map[structs.EvaluationID]bool{}
	results := make([]instances.PlacementResult, len(placements))
	var pending []instances.Placement
	for i, p := range placements {
		switch e := instances.GetEvaluation(r, p.EvaluationID); {
		case e == nil || e.Status != instances.EvalPending:
			results[i] = instances.PlacementResult{Stale: true, Reason: "the evaluation has ended"}
		case taken[e.ID]:
			results[i].Reason = "another worker has planned the evaluation"
		default:
			taken[e.ID], pending = true, append(pending, p)
		}
	}
	if len(pending) == 0 {
		return broker.PlanResult{Index: r.Index(), Results: results}, nil
	}
	applied, err := s.applyPlan(ctx, pending)
	for i := range results {
		if results[i].Reason == "" && len(applied.Results) > 0 {
			results[i], applied.Results = applied.Results[0], applied.Results[1:]
		}
	}
	return broker.PlanResult{Index: applied.Index, Results: results}, err
}

func (s *Server) applyPlan(ctx context.Context, placements []instances.Placement) (broker.PlanResult, error) {
	results, index, err := commands.PlanApply.ProposeIndex(ctx, asLeader{s}, &instances.PlanApplyRequest{
		Placements: placements, Now: now()})
	return broker.PlanResult{Index: index, Results: results}, err
}

// evaluationFailed completes an evaluation without a host after all workers have failed to process
// it. If this fails, too, the deadline of the operation ends it.
func (s *Server) evaluationFailed(f broker.Failure) {
	hosts := instances.CountHosts(s.store.Snapshot())
	s.logger.Warn("evaluation failed on all workers", "evaluation_id", f.EvaluationID, "reason", f.Reason)
	ctx, cancel := context.WithTimeout(s.ctx, proposeTimeout)
	defer cancel()
	if _, err := s.applyPlan(ctx, []instances.Placement{f.Placement(hosts)}); err != nil {
		s.logger.Error("cannot record that an evaluation failed", "evaluation_id", f.EvaluationID, "error", err)
	}
}

// reviveEvaluations enqueues all pending evaluations again, in case the broker has lost one. The
// broker ignores duplicates.
func (s *Server) reviveEvaluations(context.Context) error {
	s.broker.Enqueue(slices.Collect(instances.PendingEvaluations(s.store.Snapshot()))...)
	return nil
}

func (s *Server) runWorker(ctx context.Context, n int) {
	broker.RunWorker(ctx, workerDeps{s}, broker.WorkerConfig{
		Logger: s.logger.Named("worker"), Pause: 100 * time.Millisecond,
		Rand: rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), uint64(n)))})
}

// workerDeps connects a worker to the leader's broker, in this process or over RPC.
type workerDeps struct{ s *Server }

// dequeueWait is how long the leader waits for an evaluation before it answers a worker's request
// with none. If there is no answer after another dequeueMargin, the worker assumes that the leader
// is lost.
const (
	dequeueWait   = 5 * time.Second
	dequeueMargin = 2 * time.Second
)

// leader returns the leader's address, or "" if this server is the leader.
func (d workerDeps) leader() (string, error) {
	if d.s.node.IsLeader() {
		return "", nil
	}
	addr, ok := d.s.otherLeader()
	if !ok {
		return "", structs.Errorf(structs.KindNotLeader, "there is no leader now")
	}
	return addr, nil
}

// callLeader calls the leader at addr until the next election, so that a lost leader does not keep a
// worker from the evaluations of the new one.
func callLeader[Resp any](ctx context.Context, s *Server, addr, method string, req any) (*Resp, error) {
	ctx, cancel := s.duringTerm(ctx)
	defer cancel()
	return rpc.Call[Resp](ctx, s.pool, addr, method, req)
}

func (d workerDeps) Dequeue(ctx context.Context, most int) ([]broker.Lease, error) {
	addr, err := d.leader()
	if err != nil {
		return nil, err
	}
	if addr == "" {
		return d.s.broker.Dequeue(ctx, most)
	}
	if d.s.format() < fsm.FormatPrevious { // the plans would not fit an older cluster
		return nil, errOldCluster
	}
	ctx, cancel := context.WithTimeout(ctx, dequeueWait+dequeueMargin)
	defer cancel()
	r, err := callLeader[dequeueResponse](ctx, d.s, addr, "Evaluation.Dequeue", &dequeueRequest{most})
	if err != nil {
		return nil, err
	}
	return r.Leases, nil
}

func (d workerDeps) settle(ctx context.Context, req *settleRequest) error {
	addr, err := d.leader()
	if err != nil {
		return err
	}
	if addr == "" {
		_, err = d.s.rpcSettle(ctx, req)
		return err
	}
	_, err = callLeader[structs.Ack](ctx, d.s, addr, "Evaluation.Settle", req)
	return err
}

func (d workerDeps) Ack(ctx context.Context, tokens []string) error {
	return d.settle(ctx, &settleRequest{Ack: true, Tokens: tokens})
}

func (d workerDeps) Nack(ctx context.Context, reason string, tokens []string) error {
	return d.settle(ctx, &settleRequest{Reason: reason, Tokens: tokens})
}

func (d workerDeps) Snapshot(ctx context.Context, index uint64) (state.Reader, error) {
	if err := d.s.store.Wait(ctx, index); err != nil {
		return nil, err
	}
	return d.s.store.Snapshot(), nil
}

func (d workerDeps) SubmitPlan(ctx context.Context, placements []instances.Placement) (broker.PlanResult, error) {
	addr, err := d.leader()
	if err != nil {
		return broker.PlanResult{}, err
	}
	if addr == "" {
		return d.s.plans.Submit(ctx, placements)
	}
	r, err := callLeader[broker.PlanResult](ctx, d.s, addr, "Plan.Submit", &planRequest{placements})
	if err != nil {
		return broker.PlanResult{}, err
	}
	return *r, nil
}

// The messages between a worker and the leader.
type (
	dequeueRequest struct {
		Most int `codec:"n"`
	}
	dequeueResponse struct {
		Leases []broker.Lease `codec:"l"`
	}
	settleRequest struct {
		Ack    bool     `codec:"a"` // false is a nack
		Reason string   `codec:"r"`
		Tokens []string `codec:"t"`
	}
	planRequest struct {
		Placements []instances.Placement `codec:"p"`
	}
)

// rpcDequeue returns evaluations for a worker on another server. If there are none within
// dequeueWait, it returns an empty list.
func (s *Server) rpcDequeue(ctx context.Context, req *dequeueRequest) (*dequeueResponse, error) {
	wait, cancel := context.WithTimeout(ctx, dequeueWait)
	defer cancel()
	leases, err := s.broker.DequeueRemote(wait, req.Most)
	if err != nil && ctx.Err() == nil && wait.Err() != nil {
		err = nil
	}
	return &dequeueResponse{leases}, err
}

func (s *Server) rpcSettle(_ context.Context, req *settleRequest) (*structs.Ack, error) {
	if req.Ack {
		return &structs.Ack{}, s.broker.Ack(req.Tokens...)
	}
	return &structs.Ack{}, s.broker.Nack(req.Reason, req.Tokens...)
}

func (s *Server) rpcPlanSubmit(ctx context.Context, req *planRequest) (*broker.PlanResult, error) {
	r, err := s.plans.Submit(ctx, req.Placements)
	return &r, err
}

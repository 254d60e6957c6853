package broker

import (
	"context"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MaxPlanBatch is the maximum number of placements that are applied at once, so that their log
// entry stays well below fsm.MaxEntryBytes. An explanation has a few hundred bytes, and less than 4
// KiB in the worst case.
const MaxPlanBatch = 256

// PlanResult is the result of a plan.
type PlanResult struct {
	// Index is that of the log entry. A state of at least this index explains why a placement was
	// refused.
	Index   uint64                      `codec:"i"`
	Results []instances.PlacementResult `codec:"r"` // one for each placement, in their order
}

// PlanQueue collects the plans of many workers for one applier. While one batch is being committed,
// the next one is collected. The zero value is ready for use.
type PlanQueue struct {
	mu      sync.Mutex
	running bool
	pending []*submission
	arrived chan struct{} // capacity 1; signals pending plans to Run
}

// submission is one worker's plan. result and err are set before done is closed.
type submission struct {
	placements []instances.Placement
	done       chan struct{}
	result     PlanResult
	err        error
}

var errNotApplying = structs.Errorf(structs.KindNotLeader, "this server is not the leader, which applies plans")

// Submit queues a plan and waits for its result. After an error the plan may or may not have been
// applied, except that KindNotLeader from this queue means it was not. The caller must not change
// the placements before Submit returns, and never after an error, because the applier may still
// read them.
func (q *PlanQueue) Submit(ctx context.Context, placements []instances.Placement) (PlanResult, error) {
	if len(placements) == 0 {
		return PlanResult{}, nil
	}
	s := &submission{placements: placements, done: make(chan struct{})}
	q.mu.Lock()
	if !q.running {
		q.mu.Unlock()
		return PlanResult{}, errNotApplying
	}
	q.pending = append(q.pending, s)
	q.signal()
	q.mu.Unlock()
	select {
	case <-s.done:
		return s.result, s.err
	case <-ctx.Done():
		q.withdraw(s)
		return PlanResult{}, ctx.Err()
	}
}

// signal wakes Run. mu must be held.
func (q *PlanQueue) signal() {
	select {
	case q.arrived <- struct{}{}:
	default: // a signal is already pending
	}
}

// withdraw removes a plan, unless Run has already taken it.
func (q *PlanQueue) withdraw(s *submission) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.Index(q.pending, s); i >= 0 {
		q.pending = slices.Delete(q.pending, i, i+1)
	}
}

// Run calls apply with the plans, one batch at a time, until ctx ends. Plans that still wait then
// get KindNotLeader. apply must commit all placements in one log entry (commands.PlanApply) and return
// one result for each; its error is returned to all plans of the batch. A plan is never split: one
// with more than MaxPlanBatch placements is applied alone. Only one Run may be active, another
// returns KindConflict.
func (q *PlanQueue) Run(ctx context.Context,
	apply func(context.Context, []instances.Placement) (PlanResult, error)) error {
	q.mu.Lock()
	if q.running {
		q.mu.Unlock()
		return structs.Errorf(structs.KindConflict, "another goroutine already applies plans")
	}
	q.running, q.arrived = true, make(chan struct{}, 1)
	arrived := q.arrived
	q.mu.Unlock()
	defer q.stop()
	for {
		select {
		case <-arrived:
		case <-ctx.Done():
			return ctx.Err()
		}
		for ctx.Err() == nil {
			batch := q.next()
			if len(batch) == 0 {
				break
			}
			applyBatch(ctx, batch, apply)
		}
	}
}

func (q *PlanQueue) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range q.pending {
		s.err = errNotApplying
		close(s.done)
	}
	q.running, q.pending = false, nil
}

// next removes and returns the plans of the next batch.
func (q *PlanQueue) next() []*submission {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, count := 0, 0
	for n < len(q.pending) && (n == 0 || count+len(q.pending[n].placements) <= MaxPlanBatch) {
		count += len(q.pending[n].placements)
		n++
	}
	batch := slices.Clone(q.pending[:n])
	q.pending = slices.Delete(q.pending, 0, n)
	return batch
}

// applyBatch applies the plans of a batch and distributes the results.
func applyBatch(ctx context.Context, batch []*submission,
	apply func(context.Context, []instances.Placement) (PlanResult, error)) {
	var all []instances.Placement
	for _, s := range batch {
		all = append(all, s.placements...)
	}
	result, err := apply(ctx, all)
	if err == nil && len(result.Results) != len(all) {
		err = structs.Errorf(structs.KindInternal, "the applier returned %d results for %d placements",
			len(result.Results),
			len(all))
	}
	for _, s := range batch {
		if s.err = err; err == nil {
			n := len(s.placements)
			s.result = PlanResult{result.Index, result.Results[:n:n]}
			result.Results = result.Results[n:]
		}
		close(s.done)
	}
}

// Waiting returns the number of placements that wait for the applier.
func (q *PlanQueue) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := 0
	for _, s := range q.pending {
		n += len(s.placements)
	}
	return n
}

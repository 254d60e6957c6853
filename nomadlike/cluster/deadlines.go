package cluster

import (
	"context"
	"iter"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// deadlines is the duty that ends attempts which take too long. The times in an operation come from
// the wall clock of any server, so only their differences count. They are measured on the monotonic
// clock from when this leader first saw the attempt.
type deadlines struct {
	s    *Server
	ends map[attemptKey]time.Time
}

// attemptKey identifies an attempt by the number of those before it.
type attemptKey struct {
	op      structs.OperationID
	earlier int
}

// run reports a failure for each late attempt. The host may still be executing the step. Its later
// report is stale, because the next attempt has another number.
func (d *deadlines) run(ctx context.Context) error {
	req := instances.OperationReportRequest{Now: now()}
	for _, op := range d.late(instances.ActiveOperations(d.s.store.Snapshot()), time.Now()) {
		req.Outcomes = append(req.Outcomes, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt,
			Undo: op.Status == instances.OpUndoing, Generation: op.Generation, ErrorKind: structs.KindTimeout,
			Error: "the step took longer than " + op.Deadline.Sub(op.StartedAt).String(), Retryable: true})
		d.s.logger.Warn("step exceeded its deadline", "operation_id", op.ID, "step", op.Step, "host_id", op.HostID)
	}
	if len(req.Outcomes) == 0 {
		return nil
	}
	_, err := commands.OperationReport.Propose(ctx, asLeader{d.s}, &req)
	return err
}

func (d *deadlines) late(active iter.Seq[*instances.Operation], at time.Time) (late []*instances.Operation) {
	ends := make(map[attemptKey]time.Time, len(d.ends))
	for op := range active {
		key := attemptKey{op.ID, len(op.History)}
		end, seen := d.ends[key]
		if !seen {
			end = at.Add(operation.Pause(op) + op.Deadline.Sub(op.StartedAt))
		}
		if ends[key] = end; !at.Before(end) {
			late = append(late, op)
		}
	}
	d.ends = ends
	return late
}

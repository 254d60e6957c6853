package whatif

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Move takes an instance to another host as an administrator would, and frees its source. kind is
// OpLiveMigrate, OpMigrate, which is confirmed, or OpEvacuate. to names the host; "" lets the scheduler
// choose. The error is that with which the cluster refuses the operation. Nothing changes unless the
// decision has a host. Checks that only drivers make are taken to succeed.
func (s *Simulation) Move(ctx context.Context, id structs.InstanceID, kind instances.OperationKind,
	to string) (Decision, error) {
	before := s.State()
	ins := instances.GetInstance(before, id)
	if ins == nil {
		return Decision{}, instances.NotFound(id)
	}
	if kind == instances.OpLiveMigrate {
		if err := commands.CheckMemoryCanMove(before, ins, "live-migration"); err != nil {
			return Decision{}, err
		}
	}
	op := s.operation(ins, kind)
	if to != "" {
		op.Args.Pin = &instances.Pin{Host: to}
	}
	d, err := s.run(ctx, op)
	if err == nil && d.HostID != "" && kind == instances.OpMigrate {
		_, err = s.run(ctx, s.operation(ins, instances.OpConfirmResize))
	}
	if err != nil || d.HostID == "" {
		s.revert(before)
	}
	return d, err
}

// Delete deletes an instance.
func (s *Simulation) Delete(ctx context.Context, ins *instances.Instance) error {
	_, err := s.run(ctx, s.operation(ins, instances.OpDelete))
	return err
}

func (s *Simulation) run(ctx context.Context, op instances.Operation) (Decision, error) {
	_, err := commands.OperationCreate.Propose(ctx, s,
		&instances.OperationCreateRequest{Operation: op, Admin: true, Now: s.now})
	if err != nil {
		return Decision{}, err
	}
	return s.finish(ctx, op.InstanceID)
}

// maxSteps is more than the steps of all operations that can follow each other on one instance.
const maxSteps = 200

// finish lets every step of an instance's operations succeed. It stops early if no host takes the instance.
// The decision is the last one, or empty if there was none.
func (s *Simulation) finish(ctx context.Context, id structs.InstanceID) (d Decision, err error) {
	for range maxSteps {
		r := s.State()
		ins := instances.GetInstance(r, id)
		op := instances.GetOperation(r, ins.OperationID)
		if op == nil || op.Status.Final() {
			return d, nil
		}
		if op.Step == instances.StepPlace {
			req, err := s.request(id)
			if err != nil {
				return d, err
			}
			if d, err = s.place(ctx, *req); err != nil || d.HostID == "" {
				return d, err
			}
			continue
		}
		done := instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt, Generation: op.Generation,
			Undo: op.Status == instances.OpUndoing, Power: ins.Power}
		_, err = commands.OperationReport.Propose(ctx, s,
			&instances.OperationReportRequest{Outcomes: []instances.Outcome{done}, Now: s.now})
		if err != nil {
			return d, err
		}
	}
	return d, structs.Errorf(structs.KindConflict, "the operation of instance %s does not end", id)
}

package whatif

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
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

// Destinations returns the hosts that the scheduler accepts for a move, the best first. It changes nothing.
func (s *Simulation) Destinations(ctx context.Context, ins *instances.Instance,
	kind instances.OperationKind) (hosts []*instances.Host, err error) {
	defer s.revert(s.State())
	_, err = commands.OperationCreate.Propose(ctx, s,
		&instances.OperationCreateRequest{Operation: s.operation(ins, kind), Admin: true, Now: s.now})
	if err != nil {
		return nil, err
	}
	req, err := s.request(ins.ID)
	if err != nil {
		return nil, err
	}
	planner, err := s.scheduler()
	if err != nil {
		return nil, err
	}
	for _, w := range planner.Best(req, instances.CountHosts(s.State())) {
		hosts = append(hosts, w.Host)
	}
	return hosts, nil
}

// Complete ends the running operation of an instance, if it has one. Every step succeeds, but the operation
// fails as in the cluster if no host takes the instance.
func (s *Simulation) Complete(ctx context.Context, id structs.InstanceID) error {
	d, err := s.finish(ctx, id)
	if err != nil || d.HostID != "" || d.Explanation == nil {
		return err
	}
	req, err := s.request(id)
	if err != nil {
		return err
	}
	_, err = commands.PlanApply.Propose(ctx, s, &instances.PlanApplyRequest{Now: s.now,
		Placements: []instances.Placement{{EvaluationID: req.EvaluationID, InstanceID: id,
			OperationID: req.OperationID, Explanation: d.Explanation}}})
	return err
}

// CompleteVolume brings all copies of a volume in sync, which ends its migration.
func (s *Simulation) CompleteVolume(ctx context.Context, id structs.VolumeID) error {
	for _, c := range volumes.GetVolume(s.State(), id).Copies {
		if v := volumes.GetVolume(s.State(), id); c.Stale {
			_, err := volumes.CopiesChange.Propose(ctx, s, &volumes.CopyChangeRequest{HostID: v.Engine, Now: s.now,
				Change: volumes.CopyChange{VolumeID: id, Generation: v.Generation, Rebuilt: c.HostID}})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Delete deletes an instance, and the volumes that go with it.
func (s *Simulation) Delete(ctx context.Context, ins *instances.Instance) error {
	disks := slices.Collect(volumes.InstanceDisks(s.State(), ins.ID))
	if _, err := s.run(ctx, s.operation(ins, instances.OpDelete)); err != nil {
		return err
	}
	for _, o := range slices.Collect(instances.KeptOrphansOf(s.State(), ins.ID)) {
		if instances.GetHost(s.State(), o.HostID).Reachable() {
			s.write(func(tx *state.Txn) { commands.ConfirmKept(tx, ins.ID, o.HostID, s.now) })
		}
	}
	for _, a := range disks {
		v := volumes.GetVolume(s.State(), a.VolumeID)
		if v != nil && len(v.Jobs) > 0 && v.Jobs[0].Kind == volumes.JobDelete {
			done := &volumes.Outcome{VolumeID: v.ID, Job: v.Jobs[0].Number}
			s.write(func(tx *state.Txn) { volumes.Report(tx, v.Engine, done, s.now) })
		}
	}
	return nil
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

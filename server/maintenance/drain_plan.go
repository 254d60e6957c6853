package maintenance

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// DrainPlan is what drains would do.
type DrainPlan struct {
	Index   uint64       // of the state that the simulation began with
	After   state.Reader // has the drains with their items
	Hosts   []structs.HostID
	Partial bool // the time ran out
}

// PlanDrain carries out drains in a simulation, one host after the other. Every step of an operation
// succeeds there, and jobs give their budget at once.
func (s *Service) PlanDrain(ctx context.Context, caller policy.Caller, spec DrainSpec) (plan DrainPlan, err error) {
	if err := caller.Authorize(RulePlanDrain, caller.Own()); err != nil {
		return plan, err
	}
	err = s.compute.Simulate(ctx, func(ctx context.Context, sim *whatif.Simulation) error {
		start, err := s.startRequest(sim.State(), caller, spec)
		if err != nil {
			return err
		}
		plan.Index, plan.Hosts, start.Options.Parallel = sim.State().Index(), start.HostIDs, 1
		if _, err := commands.DrainStart.Propose(ctx, sim, start); err != nil {
			return err
		}
		err = simulateDrains(ctx, sim, start)
		plan.After, plan.Partial = sim.State(), ctx.Err() != nil
		return err
	})
	return plan, err
}

func simulateDrains(ctx context.Context, sim *whatif.Simulation, start *commands.DrainStartRequest) error {
	for op := range state.Until(ctx, instances.ActiveOperations(sim.State())) {
		if operation.Moves(op.Kind) || slices.Contains(start.HostIDs, op.HostID) {
			_ = sim.Complete(ctx, op.InstanceID) // if it cannot end, the plan shows that the drain waits for it
		}
	}
	for again := true; again; { // one drain can wait for another
		again = false
		for _, host := range start.HostIDs {
			for ctx.Err() == nil {
				t := &turn{rd: sim.State(), now: start.Now, overdue: true}
				wrote, err := t.take(ctx, sim, host)
				if err == nil && wrote {
					err = completeMoves(ctx, sim, host)
				}
				if err != nil {
					return err
				}
				if again = again || wrote; !wrote {
					break
				}
			}
		}
	}
	return nil
}

func completeMoves(ctx context.Context, sim *whatif.Simulation, host structs.HostID) (err error) {
	for it := range moves.Items(sim.State(), host) {
		switch {
		case it.State != moves.Moving || err != nil:
		case it.Volume:
			err = sim.CompleteVolume(ctx, structs.VolumeID(it.ID))
		default:
			err = sim.Complete(ctx, structs.InstanceID(it.ID))
		}
	}
	return err
}

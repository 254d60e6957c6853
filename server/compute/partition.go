package compute

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// stopsOnPartition returns the partition policy of a new instance. The first that is set counts:
// scheduler hint, flavor, image, cluster.
func stopsOnPartition(rd state.Reader, ins *instances.Instance, hints map[string]any) (bool, error) {
	hint := hints["on_partition"]
	if list, ok := hint.([]any); ok && len(list) == 1 { // some clients send every hint as a list
		hint = list[0]
	}
	for _, source := range []struct {
		name  string
		value any
	}{
		{"scheduler hint on_partition", hint},
		{"flavor extra spec kilonova:on_partition", ins.Flavor.ExtraSpecs["kilonova:on_partition"]},
		{"image property kilonova_on_partition", ins.ImageProps["kilonova_on_partition"]},
	} {
		switch source.value {
		case nil, "":
		case string(instances.PartitionKeep):
			return false, nil
		case string(instances.PartitionStop):
			return true, nil
		default:
			return false, invalid("Invalid %s: %v (want keep or stop).", source.name, source.value)
		}
	}
	return settings.GetClusterSettings(rd).StopOnPartition, nil
}

// The rules for what becomes of an instance when its host is lost.
var (
	RuleSetPartition = policy.DefineForTarget("kilonova:instances:on_partition", policy.MemberOrAdmin)
	RuleRestarts     = policy.DefineForTarget("kilonova:instances:failover", policy.ReaderOrAdmin)
)

// SetPartitionPolicy changes the partition policy of an instance. A change to stop needs its host.
func (s *Service) SetPartitionPolicy(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	to instances.PartitionPolicy) error {
	rd, ins, err := s.Instance(ctx, caller, RuleSetPartition, id)
	if err != nil {
		return err
	}
	h, stop := instances.GetHost(rd, ins.HostID), to == instances.PartitionStop
	switch {
	case jobs.SlotOf(rd, id) != nil:
		return conflict("Instance %s belongs to a job: change on_partition there.", id)
	case ins.Locked && !caller.Can(RuleRepair, policy.Target{ProjectID: ins.ProjectID}):
		return conflict("Instance %s is locked", id)
	case stop && ins.StopOnPartition:
		return nil
	case stop && h != nil && !h.SelfFences:
		return conflict("The driver of the instance's host cannot stop guests when the lease ends.")
	}
	request := &commands.PartitionRequest{ID: id, Stop: stop, Now: s.Time()}
	if !stop {
		_, err = commands.PartitionSet.Propose(ctx, s.core, request)
		return err
	}
	_, err = commands.PartitionSet.Propose(ctx, s.core, &commands.PartitionRequest{ID: id, Announce: true})
	if err == nil {
		if request.IfClaim, err = s.core.ConfirmStop(ctx, ins); err != nil { // the error would name the host
			err = structs.Errorf(structs.KindUnavailable, "The instance's host does not confirm the change.")
		}
	}
	if err == nil {
		_, err = commands.PartitionSet.Propose(ctx, s.core, request)
	}
	if err != nil {
		// If this fails too, the leader does it.
		_, _ = commands.PartitionSet.Propose(context.WithoutCancel(ctx), s.core,
			&commands.PartitionRequest{ID: id, Withdraw: true})
	}
	return err
}

// FateOf simulates the loss of an instance's host.
func (s *Service) FateOf(ctx context.Context, caller policy.Caller, id structs.InstanceID) (f whatif.Fate, err error) {
	rd, ins, err := s.Instance(ctx, caller, RuleRestarts, id)
	if err != nil {
		return f, err
	}
	f = whatif.NewFate(rd, ins)
	if f.NoRestart != "" { // few simulations can run at once
		return f, nil
	}
	err = s.Simulate(ctx, func(ctx context.Context, sim *whatif.Simulation) (err error) {
		sim.IgnoreIO()
		f, err = sim.FateOf(ctx, cmp.Or(instances.GetInstance(sim.State(), id), ins))
		return err
	})
	return f, err
}

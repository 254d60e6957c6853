package job

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// preflight tries changes of slots on a fork of the state, with the checks and commands of the real ones. A
// change that succeeds stays in the fork, so that two successors cannot count on the same room.
type preflight struct {
	*Service
	caller policy.Caller // unprivileged
	sim    *whatif.Simulation
}

// newPreflight returns a preflight that acts as the owner of a job.
func (s *Service) newPreflight(ctx context.Context, rd state.Reader, j *jobs.Job) (*preflight, error) {
	caller, err := s.actAs(ctx, j)
	if err != nil {
		return nil, err
	}
	sim := whatif.New(rd, s.Compute.Time())
	sim.IgnoreIO() // slots wait for that
	return &preflight{s, caller, sim}, nil
}

// try returns the task that can bring a slot to a version, or why none can. task is TaskUpdate or TaskReplace.
// With orReplace, a resize or rebuild that is not possible becomes a replacement.
func (p *preflight) try(ctx context.Context, slot *jobs.Slot, version uint64, task jobs.Task,
	orReplace bool) (jobs.Task, error) {
	fork := &preflight{p.Service, p.caller, p.sim.Fork()}
	change := fork.replace
	if task == jobs.TaskUpdate {
		change = fork.resizeOrRebuild
	}
	err := change(signature.InAHurry(ctx), slot, version)
	switch {
	case err == nil:
		p.sim = fork.sim
	case task == jobs.TaskUpdate && orReplace && needsReplacement(err):
		return p.try(ctx, slot, version, jobs.TaskReplace, false)
	}
	return task, err
}

// needsReplacement reports whether a new instance might do what a resize or rebuild was refused.
func needsReplacement(err error) bool {
	return slices.Contains([]structs.Kind{structs.KindInvalid, structs.KindNotSupported, structs.KindNoCapacity},
		structs.KindOf(err))
}

// present returns a slot as the fork has it.
func (p *preflight) present(slot *jobs.Slot) *jobs.Slot {
	return jobs.GetSlot(p.sim.State(), slot.Key, slot.Ref())
}

// replace deletes the instance of a slot, if it has one, and creates its successor.
func (p *preflight) replace(ctx context.Context, slot *jobs.Slot, version uint64) error {
	slot = p.present(slot)
	if ins := instances.GetInstance(p.sim.State(), slot.InstanceID); ins != nil && !ins.Deleted() {
		if err := slot.CheckKeptRoots(p.sim.State(), ins); err != nil && !ins.LaunchedAt.IsZero() {
			return err
		}
		if err := p.sim.Delete(ctx, ins); err != nil {
			return withoutHosts(err)
		}
	}
	if !jobs.Gone(p.sim.State(), slot.InstanceID) {
		return conflict("a guest of its instance may run as an orphan, or on a host that is down")
	}
	vacate := []jobs.SlotUpdate{{Slot: p.present(slot).Ref(), Vacate: true}}
	_, err := jobs.SlotsUpdate.Propose(ctx, p.sim, &jobs.SlotsUpdateRequest{Key: slot.Key, Updates: vacate})
	if err != nil {
		return err
	}
	successor := &step{slot: p.present(slot), version: version}
	if successor.slot == nil || !successor.empty() { // its job does not want it any more
		return nil
	}
	rd := p.sim.State()
	if name := missingVolume(rd, slot, successor.group(rd)); name != "" {
		return conflict(volumeIsMissing, name)
	}
	if err := p.checkReferences(ctx, p.caller, rd, successor.group(rd), slot); err != nil {
		return err
	}
	if _, err := p.fit(ctx, p.caller, p.sim, []*step{successor}); err != nil {
		return err
	}
	return p.allocateFloatingIPs(ctx, p.present(slot), slot.Ports)
}

// allocateFloatingIPs gives the new ports of a slot their floating IPs. A port that it has kept is no worse off
// than before, so that a repair does not wait for an address.
func (p *preflight) allocateFloatingIPs(ctx context.Context, slot *jobs.Slot, kept []structs.PortID) error {
	rd, d := p.sim.State(), &difference{}
	d.compareFloatingIPs(rd, jobs.Get(rd, slot.Key), slot, slot.Spec(rd))
	for _, port := range slot.Ports {
		if d.allocate[port] == "" || slices.Contains(kept, port) {
			continue
		}
		f := networks.FloatingIP{Resource: networks.Resource{ProjectID: slot.ProjectID},
			ID: structs.FloatingIPID(nomadlike.NewUUID()), NetworkID: d.allocate[port], PortID: port}
		request := &networks.FloatingIPCreateRequest{FloatingIPs: []networks.FloatingIPSpec{{FloatingIP: f}}}
		if _, err := networks.FloatingIPCreate.Propose(ctx, p.sim, request); err != nil {
			// The id of a simulated port differs in each trial, and a reason must not.
			return conflict("%s", strings.ReplaceAll(err.Error(), string(port), slot.Name()))
		}
	}
	return nil
}

// resizeOrRebuild changes the instance of a slot as situation.update would.
func (p *preflight) resizeOrRebuild(ctx context.Context, slot *jobs.Slot, version uint64) error {
	ctx, id := compute.InSimulation(ctx, p.sim), slot.InstanceID
	if instances.GetInstance(p.sim.State(), id).LaunchedAt.IsZero() {
		return p.replace(ctx, slot, version) // Compute cannot check an instance that has no host yet
	}
	if err := p.sim.Complete(ctx, id); err != nil {
		return withoutHosts(err)
	}
	if err := p.setVersion(ctx, slot, version); err != nil {
		return err
	}
	rd, slot := p.sim.State(), p.present(slot)
	ins := instances.GetInstance(rd, id)
	d := compare(rd, jobs.Get(rd, slot.Key), slot, ins, slot.Spec(rd))
	resizes, rebuilds := d.needs(jobs.Resize), d.needs(jobs.Rebuild)
	switch {
	case !resizes && !rebuilds, resizes && ins.VM == instances.VMResized: // the latter only reverts a resize
		return nil
	case ins.VM == instances.VMError, resizes && (rebuilds || d.shrink):
		return structs.Errorf(structs.KindInvalid, "only a new instance can make this change")
	case rebuilds:
		if err := p.confirm(ctx, id); err != nil {
			return err
		}
		return withoutHosts(p.rebuild(ctx, p.caller, slot.Spec(rd), slot))
	}
	if err := p.Compute.Resize(ctx, p.caller, id, string(slot.Spec(rd).Template.FlavorID), ""); err != nil {
		return withoutHosts(err)
	}
	if err := p.sim.Complete(ctx, id); err != nil {
		return withoutHosts(err)
	}
	if instances.GetInstance(p.sim.State(), id).VM != instances.VMResized {
		return structs.Errorf(structs.KindNoCapacity, "no host takes it with its new flavor")
	}
	return p.confirm(ctx, id)
}

// setVersion makes the scheduler use the rules of a version for a slot.
func (p *preflight) setVersion(ctx context.Context, slot *jobs.Slot, version uint64) error {
	rd, ref := p.sim.State(), p.present(slot).Ref()
	ref.Version = version
	j := jobs.Get(rd, slot.Key)
	_, err := jobs.Advance.Propose(ctx, p.sim, &jobs.AdvanceRequest{Key: j.Key, IfJob: j.ModifyIndex,
		IfDeployment: jobs.CurrentDeployment(rd, j).ModifyIndex, Changes: []jobs.Change{{Slot: ref}}})
	return err
}

// confirm ends the resize of an instance, if it has one.
func (p *preflight) confirm(ctx context.Context, id structs.InstanceID) error {
	if instances.GetInstance(p.sim.State(), id).VM != instances.VMResized {
		return nil
	}
	if err := p.Compute.ConfirmResize(ctx, p.caller, id); err != nil {
		return withoutHosts(err)
	}
	return withoutHosts(p.sim.Complete(ctx, id))
}

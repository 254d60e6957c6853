package job

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// The steps of this file compare the instance with the slot's version, and read its operations since the
// task began. So a new leader continues a task at any point, and repeats nothing.

func (s situation) reboot() step {
	next := s.become(jobs.SlotChanging, "")
	switch {
	case s.busy():
		return next
	case s.ins.VM == instances.VMResized: // by a user, who has yet to confirm it
		return s.become(jobs.SlotHeld, "its instance waits for the confirmation of a resize")
	}
	return next.with(reboot)
}

// update returns the next step of a resize or rebuild. It returns false when the guest only has to run.
func (s situation) update() (next step, goesOn bool) {
	d, next := compare(s.rd, s.job, s.Slot, s.ins, s.spec), s.become(jobs.SlotChanging, "")
	resizes := d.needs(jobs.Resize) && s.tried(instances.OpResize) == nil
	rebuilds := d.needs(jobs.Rebuild) && s.tried(instances.OpRebuild) == nil
	switch {
	case s.ins.VM == instances.VMResized && !s.busy():
		late := s.elapsed(markOf("resized", s.Slot, s.Since), s.spec.Update.HealthyDeadline)
		if d.needs(jobs.Resize) || late && !s.deployment.Active() {
			return next.with(revertResize), true
		}
		return next.with(confirmResize), rebuilds || s.ins.Power != instances.PowerRunning
	case s.busy():
		return next, true
	case d.needs(jobs.Resize) && s.failed(instances.OpResize), s.failed(instances.OpRebuild),
		resizes && (rebuilds || d.shrink), (resizes || rebuilds) && s.ins.VM == instances.VMError:
		return s.replaceInstead()
	case resizes:
		return next.with(resize), true
	case rebuilds && s.ins.VM == instances.VMActive && !s.failed(instances.OpStop):
		return next.with(stop), true
	}
	return next.with(rebuild), rebuilds
}

// replaceInstead follows a resize or rebuild that is not possible.
func (s situation) replaceInstead() (next step, goesOn bool) {
	if s.spec.Update.Allow == jobs.Replace {
		return s.begin(jobs.TaskReplace).with(rehearse), true
	}
	return s.become(jobs.SlotBlocked, "its instance cannot be resized or rebuilt, and `allow` forbids a new one"),
		s.deployment.Active()
}

// finish adds to the step of a running guest what its task has left to do in place, or else ends the task.
func (s situation) finish(next *step) {
	if s.ins.VM == instances.VMResized && s.Task == jobs.TaskUpdate && !s.busy() && s.State == jobs.SlotAvailable {
		next.action, next.aside = confirmResize, true
	}
	if s.busy() || s.ins.VM != instances.VMActive {
		return
	}
	d, floats := &difference{}, slices.ContainsFunc(s.spec.Networks, func(n jobs.Network) bool {
		return n.FloatingFrom != ""
	})
	if floats { // floating IPs have no events
		s.wakeIn(maxRefusal)
	}
	switch {
	case s.Task != jobs.NoTask && !s.failed(instances.OpAttachVolume, instances.OpDetachVolume,
		instances.OpDetachInterface):
		d = compare(s.rd, s.job, s.Slot, s.ins, s.spec)
	case !floats:
	case s.job.ExternalPorts:
		d.note("floating_ip", compare(s.rd, s.job, s.Slot, s.ins, s.spec).has("floating_ip"))
	default:
		d.compareFloatingIPs(s.rd, s.job, s.Slot, s.spec)
	}
	if !d.needs(jobs.InPlace) {
		next.status.Task = jobs.NoTask
	}
	// Only Neutron knows which floating IPs a slot owns, so every task ends with a look there.
	if d.needs(jobs.InPlace) || s.job.ExternalPorts && s.Task != jobs.NoTask {
		next.action, next.change, next.aside = adjust, d, true
	}
}

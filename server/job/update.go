package job

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// The steps of this file compare the instance with the slot's version, and read its operations since the
// task began. So a new leader continues a task at any point, and repeats nothing.

const awaitsConfirmation = "its instance waits for the confirmation of a resize"

func (s situation) reboot() step {
	next := s.become(jobs.SlotChanging, "")
	switch {
	case s.busy():
		return next
	case s.ins.VM == instances.VMResized: // by a user, who has yet to confirm it
		return s.become(jobs.SlotHeld, awaitsConfirmation)
	case s.ins.LaunchedAt.IsZero() || s.host == nil: // it has no guest to reboot, so it needs its repair
		return s.begin(jobs.NoTask)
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
	case d.needs(jobs.Resize) && s.failed(instances.OpResize), s.failed(instances.OpRebuild):
		return s.replaceInstead()
	case !resizes && !rebuilds:
		return next, false
	}
	switch task, err := s.guard.check(s.Slot, s.Version, jobs.TaskUpdate); {
	case err != nil:
		return s.giveUp(err), s.untouched() || s.awaited()
	case task == jobs.TaskReplace:
		return s.begin(task), true
	case resizes:
		return next.with(resize), true
	case s.ins.VM == instances.VMActive && !s.failed(instances.OpStop):
		return next.with(stop), true
	}
	return next.with(rebuild), true
}

// awaited reports whether a deployment must fail if the slot does not get all of its version.
func (s situation) awaited() bool {
	return s.deployment.Active() && s.Version == s.version.Number && !s.sparesDisks(s.Slot)
}

// replaceInstead follows a resize or rebuild that has failed.
func (s situation) replaceInstead() (next step, goesOn bool) {
	if s.deployment.Gates(s.spec) && s.failed(instances.OpResize) {
		return s.block("its resize has failed, and a canary is not replaced for that"), s.awaited()
	}
	if !s.mayReplace(s.Slot, s.Version) {
		return s.block("its instance cannot be resized or rebuilt, and `allow` forbids a new one"), s.awaited()
	}
	if _, err := s.guard.check(s.Slot, s.Version, jobs.TaskReplace); err != nil {
		return s.block("its instance cannot be resized or rebuilt, and a new one would fail: " + reasonOf(err)),
			s.awaited()
	}
	return s.begin(jobs.TaskReplace), true
}

// untouched reports whether the slot's task can be withdrawn, because it has at most stopped the guest.
func (s situation) untouched() bool {
	if s.Prior == nil || s.Repairs > 0 || s.ins.VM == instances.VMSoftDeleted || s.tried(instances.OpDelete) != nil {
		return false
	}
	if s.Task == jobs.TaskReplace { // a user may resize or rebuild meanwhile, which is no reason to go on
		return s.ins.VM != instances.VMError || !s.failed(instances.OpRebuild)
	}
	resized := s.tried(instances.OpResize) != nil && !s.failed(instances.OpResize)
	return !resized && s.tried(instances.OpRebuild, instances.OpRevertResize) == nil
}

// superseded reports whether the slot was to lose its guest for a version that has failed or has a successor.
func (s situation) superseded() bool {
	return s.untouched() && s.Prior.Version != s.Version &&
		(s.Version != s.version.Number || s.deployment.Status == jobs.DeploymentFailed)
}

// giveUp follows a task that has begun, and that the guard refuses to continue.
func (s situation) giveUp(err error) step {
	switch {
	case s.untouched():
		return s.withdraw()
	case s.busy():
		return s.become(jobs.SlotChanging, "")
	case s.Repairs > 0 && s.Task == jobs.TaskReplace:
		return s.begin(jobs.TaskAdjust) // which starts a guest that the repair has stopped
	}
	next := s.block("")
	next.keepGuest(err)
	return next
}

// withdraw takes the slot back into service as it was before its task.
func (s situation) withdraw() step {
	next := s.become(jobs.SlotChanging, "")
	next.withdraws = !s.busy()
	return next
}

// block records that the slot's task cannot go on. A guest that the task has stopped is started meanwhile.
func (s situation) block(reason string) step {
	next := s.become(jobs.SlotBlocked, reason)
	if s.ins.VM == instances.VMStopped && s.stoppedByUser() {
		next.action = start
	}
	return next
}

// finish adds to the step of a running guest what its task has left to do in place, or else ends the task.
func (s situation) finish(next *step) {
	if s.ins.VM == instances.VMResized && s.Task == jobs.TaskUpdate && !s.busy() && s.State == jobs.SlotAvailable {
		next.action, next.aside = confirmResize, true
	}
	if s.ins.VM == instances.VMResized && s.Task == jobs.TaskAdjust && !s.busy() {
		next.status.Reason = awaitsConfirmation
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
	if len(d.release) > 0 && s.KeepsFloatingIPs(s.rd) {
		d.release = nil
		d.drop("floating_ip", len(d.allocate) == 0)
	}
	if s.reverting() || !s.MayDetach(s.rd) {
		d.extraPorts, d.extraVolumes = nil, nil
		d.drop("attachments", len(d.attach) == 0)
	}
	if !d.needs(jobs.InPlace) {
		next.status.Task = jobs.NoTask
	}
	// Only Neutron knows which floating IPs a slot owns, so every task ends with a look there.
	if d.needs(jobs.InPlace) || s.job.ExternalPorts && s.Task != jobs.NoTask {
		next.action, next.change, next.aside = adjust, d, true
	}
}

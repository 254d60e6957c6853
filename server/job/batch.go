package job

import (
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// execute lets the slots of a run begin, in the order of their groups and not too many at a time. idle says
// that no slot of the job has an instance, whose end would make room.
func (v *view) execute(run *jobs.Run, idle bool, slotsOf func(group string) []*step) {
	if run.Status != jobs.RunRunning || run.Cancelled {
		return
	}
	version := jobs.GetVersion(v.rd, run.Key, run.Version)
	for _, g := range version.Groups {
		var waits, failed string
		for _, name := range earlierGroups(version, &g) {
			if slices.ContainsFunc(slotsOf(name), func(st *step) bool { return st.slot.State == jobs.SlotFailed }) {
				failed = name
			} else if slices.ContainsFunc(slotsOf(name), func(st *step) bool { return !st.slot.Ended() }) {
				waits = waitsFor(name)
			}
		}
		room, blocked := g.Batch.Parallel, ""
		if idle {
			blocked = v.blockedTooLong(slotsOf(g.Name), g.Batch.Timeout)
		}
		for _, st := range slotsOf(g.Name) {
			if st.slot.InstanceID != "" {
				room--
			}
		}
		for _, st := range slotsOf(g.Name) {
			switch {
			case !st.empty():
			case failed != "":
				st.status.End, st.status.Failure = jobs.SlotFailed,
					"it did not run, because group "+failed+" has failed"
			case blocked != "":
				st.status.End = jobs.SlotFailed
				st.status.Failure = clip.Middle(blocked, maxReason)
			case waits == "" && room > 0:
				v.fill(st, run.Version)
				room--
			default:
				st.status.State, st.status.Reason = jobs.SlotPending, waits
			}
		}
	}
}

// blockedTooLong returns the failure of the slots of a group if one has been blocked for its timeout, or "".
func (v *view) blockedTooLong(steps []*step, timeout time.Duration) string {
	for _, st := range steps {
		if st.empty() && st.slot.State == jobs.SlotBlocked && v.elapsed(markOf("blocked", st.slot, 0), timeout) {
			return "it could not start within " + brief(timeout) + why(st.slot)
		}
	}
	return ""
}

// waitsFor returns the reason of a slot that gets its first instance after those of another group.
func waitsFor(group string) string { return "it waits for group " + group }

// await follows the guest of a slot in a run until it has ended, and then keeps its logs.
func (s situation) await() step {
	failure, ended := s.result()
	if !ended {
		return s.working()
	}
	next := s.begin(jobs.TaskRetire).with(collect)
	// The deletion would take the output with it, so that waits a while for an agent that restarts.
	next.needsLog = s.spec.Program != nil && (s.ExitCode != nil || s.hostIs(instances.HostUp)) &&
		!s.elapsed(markOf("ended", s.Slot, s.Since), logPatience)
	switch {
	case failure == "":
		next.status.End = jobs.SlotComplete
	case s.Repairs < s.spec.Batch.Retries:
		next.status.Task, next.status.Repairs = jobs.TaskReplace, s.Repairs+1
	default:
		next.status.End, next.status.Failure = jobs.SlotFailed, clip.Middle(failure, maxReason)
	}
	return next
}

// result reports whether the guest of a slot in a run has ended, and why it has failed.
func (s situation) result() (failure string, ended bool) {
	ins := s.ins
	switch {
	case s.spec.Program != nil && s.ExitCode != nil && *s.ExitCode == 0: // whatever has become of its guest
		return "", true
	case s.spec.Program != nil && s.ExitCode != nil:
		return fmt.Sprint("its command has exited with code ", *s.ExitCode), true
	case ins == nil || !ins.Counts() || ins.Task == instances.TaskDeleting || ins.Task == instances.TaskSoftDeleting:
		return "its instance was deleted", true
	case s.Health.Failure != "":
		return s.Health.Failure, true
	case ins.VM == instances.VMError:
		return s.fault(), true
	case ins.VM == instances.VMBuilding:
		return "", false
	case ins.VM != instances.VMStopped || s.busy():
		if s.hostIs(instances.HostDown) && s.host.ProvesOff(ins) {
			return "its host was lost", true
		}
		if s.spec.Program != nil && s.Health.Verdict == networks.Unchecked && !ins.FromBackup(s.rd) {
			return jobs.RunnerIsSilent,
				s.elapsed(markOf("working", s.Slot, ins.CreateIndex), min(runnerDeadline, s.spec.Batch.Timeout))
		}
		return "it did not end within " + brief(s.spec.Batch.Timeout),
			s.elapsed(markOf("working", s.Slot, ins.CreateIndex), s.spec.Batch.Timeout)
	case s.stoppedByUser():
		return wasStopped, true
	case ins.Power != instances.PowerShutdown:
		return "its guest has crashed, or is missing", true
	case s.ExitCode != nil && *s.ExitCode != 0:
		return fmt.Sprintf("its guest has reported the exit code %d", *s.ExitCode), true
	case s.ExitCode == nil && (s.spec.Batch.RequireResult || s.spec.Program != nil):
		return "its guest has reported no exit code", true
	}
	return "", true
}

func (s situation) working() step {
	switch {
	case s.ins.VM == instances.VMBuilding:
		return s.building()
	case s.hostIs(instances.HostDown):
		return s.lose("its host is down and not fenced")
	case s.heldBy() != "":
		return s.become(jobs.SlotHeld, s.heldBy())
	}
	next := s.become(jobs.SlotAvailable, "")
	s.finish(&next)
	return next
}

package job

import (
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// healthyFor is the time after which the earlier repairs of an available slot are forgotten.
const healthyFor = 10 * time.Minute

// action is a call of the Compute service for a slot, or the end of its instance.
type action int

const (
	noAction action = iota
	create
	start
	remove
	vacate
)

// step is what follows for a slot.
type step struct {
	action action
	status jobs.Status   // to record; with start or remove, after its success
	wait   time.Duration // if not 0, the time after which the step is another one
	// placing says that its instance waits for a host, so the state does not show how much room is left.
	placing bool
}

// situation is a slot with what the state says about it.
type situation struct {
	*jobs.Slot
	rd     state.Reader
	repair jobs.Repair
	ins    *instances.Instance
	// age returns the time since the slot has last changed, by the leader's monotonic clock.
	age func() time.Duration
}

// reconcile returns the next step of a slot. It is a pure function. For a settled slot it returns the
// slot's own status, and no action. resting is set while a host may have a newer guest of any slot.
func reconcile(rd state.Reader, v *jobs.Version, slot *jobs.Slot, resting bool, age func() time.Duration) step {
	s := situation{Slot: slot, rd: rd, age: age, repair: jobs.Repair{Delay: time.Minute, MaxDelay: time.Minute}}
	if g := v.Group(slot.Group); g != nil {
		s.repair = g.Repair
	}
	switch {
	case s.State == jobs.SlotStopped || resting && s.State == jobs.SlotAvailable:
		return step{status: s.Status}
	case resting:
		return s.become(jobs.SlotBlocked, "the cluster was restored, and waits for hosts to list their guests")
	case s.InstanceID == "":
		return step{action: create, status: s.Status}
	}
	s.ins = instances.GetInstance(rd, s.InstanceID)
	switch {
	case (s.ins == nil || s.ins.Deleted()) && jobs.Gone(rd, s.InstanceID):
		return step{action: vacate}
	case s.ins == nil || s.ins.Deleted():
		return s.become(jobs.SlotLost, "a guest of its deleted instance may still run: as an orphan, or on a host "+
			"that is down and not fenced")
	case s.ins.Task == instances.TaskDeleting || s.ins.Task == instances.TaskSoftDeleting:
		return s.become(jobs.SlotChanging, "")
	case s.ins.Locked:
		return s.become(jobs.SlotHeld, "its instance is locked")
	case s.Retiring || s.ins.VM == instances.VMSoftDeleted:
		return s.retire()
	}
	return s.keep()
}

func (s situation) become(state jobs.SlotState, reason string) step {
	next := s.Status
	next.State, next.Reason = state, shorten(reason)
	return step{status: next}
}

// maxReason limits the bytes of a reason, so that the updates of a turn fit into a log entry.
const maxReason = 500

func shorten(reason string) string {
	return strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")
}

// retire deletes the instance.
func (s situation) retire() step {
	next := s.become(jobs.SlotChanging, "")
	next.action = remove
	if op := s.newest(instances.OpDelete); op != nil && op.Status == instances.OpFailed {
		return s.mend("its instance could not be deleted", next)
	}
	return next
}

// keep follows an instance that is to run.
func (s situation) keep() step {
	ins := s.ins
	host := instances.GetHost(s.rd, ins.HostID)
	switch busy := ins.OperationID != ""; {
	case ins.VM == instances.VMBuilding:
		next := s.become(jobs.SlotStarting, "")
		next.placing = ins.HostID == ""
		return next
	case ins.VM == instances.VMStopped && s.stoppedByUser(),
		ins.VM == instances.VMResized && ins.Power != instances.PowerRunning:
		return s.become(jobs.SlotHeld, "its instance was stopped")
	case (ins.VM == instances.VMStopped || ins.VM == instances.VMError) && !busy && s.inDoubt():
		return s.become(jobs.SlotHeld, "its guest may be intact elsewhere: have an administrator look for an orphan, "+
			"or delete the instance")
	case ins.VM != instances.VMActive && ins.VM != instances.VMResized && ins.VM != instances.VMStopped &&
		ins.VM != instances.VMError:
		return s.become(jobs.SlotHeld, "its instance is "+strings.TrimSuffix(string(ins.VM), "_offloaded"))
	case host != nil && host.Status == instances.HostDown:
		return s.lost(host)
	case ins.VM == instances.VMActive || ins.VM == instances.VMResized:
		return s.available()
	case busy:
		return s.become(jobs.SlotStarting, "")
	case ins.VM == instances.VMError && ins.Fault != nil:
		return s.mend("its instance has failed: "+ins.Fault.For(false), s.replace())
	case ins.VM == instances.VMError:
		return s.mend("its instance has failed", s.replace())
	case s.Restarts >= s.repair.Restarts:
		return s.mend("its guest is off, and will be replaced", s.replace())
	}
	next := s.become(jobs.SlotStarting, "")
	next.action = start
	next.status.Restarts++
	return s.mend("its guest is off, and will be started", next)
}

// lost waits for the host, or for the leader's evacuation, which takes only active instances.
func (s situation) lost(host *instances.Host) step {
	switch {
	case !host.ProvesOff(s.ins):
		return s.become(jobs.SlotLost, "its host is down and not fenced")
	case host.Fence != nil && s.ins.VM != instances.VMActive && s.ins.OperationID == "":
		return s.mend("its host is fenced, and its instance will be replaced", s.replace())
	}
	return s.become(jobs.SlotLost, "its host is down")
}

func (s situation) available() step {
	for _, id := range s.Ports {
		if p := networks.GetPort(s.rd, id); p == nil || p.Deleted || p.DeviceID != string(s.InstanceID) {
			return s.become(jobs.SlotHeld, "its port "+string(id)+" was detached or deleted: attach it again, or "+
				"delete the instance")
		}
	}
	next := s.become(jobs.SlotAvailable, "")
	if s.State == jobs.SlotAvailable && s.Repairs > 0 {
		if next.wait = healthyFor - s.age(); next.wait <= 0 {
			return step{status: jobs.Status{State: jobs.SlotAvailable}}
		}
	}
	return next
}

// replace records the decision to delete the instance. The slot gets a new one when that is gone.
func (s situation) replace() step {
	next := s.become(jobs.SlotChanging, "")
	next.status.Retiring = true
	return next
}

// mend records that the slot is unhealthy, and takes a step after the delay of a repair.
func (s situation) mend(reason string, repair step) step {
	repair.status.Repairs++
	if s.State == jobs.SlotBlocked && repair.action != noAction { // the delay is over
		return repair
	}
	delay := s.repair.Delay
	for i := 0; i < s.Repairs && delay < s.repair.MaxDelay; i++ {
		delay *= 2
	}
	next := s.become(jobs.SlotUnhealthy, reason)
	if next.status == s.Status {
		if next.wait = min(delay, s.repair.MaxDelay) - s.age(); next.wait <= 0 {
			return repair
		}
	}
	return next
}

// inDoubt reports whether a repair could destroy or double a guest that the state does not account for.
func (s situation) inDoubt() bool {
	for range instances.OrphansOf(s.rd, s.InstanceID) {
		return true
	}
	if !s.ins.FromBackup(s.rd) {
		return false
	}
	last := s.newest()
	return last != nil && last.Error == instances.EndedByRestore ||
		s.ins.VM == instances.VMStopped && s.ins.Power == instances.PowerNoState
}

// stoppedByUser reports whether the guest is off because of a request, and not by itself.
func (s situation) stoppedByUser() bool {
	op := s.newest(instances.OpStop, instances.OpStart, instances.OpSoftReboot, instances.OpHardReboot,
		instances.OpUnshelve, instances.OpUnshelveHere, instances.OpUnrescue, instances.OpRestore)
	return op != nil && op.Kind == instances.OpStop && op.Status != instances.OpFailed
}

// newest returns the newest operation of the instance that has one of the kinds, if any are given, or nil.
func (s situation) newest(kinds ...instances.OperationKind) *instances.Operation {
	for op := range instances.OperationsOfInstance(s.rd, s.InstanceID) {
		if len(kinds) == 0 || slices.Contains(kinds, op.Kind) {
			return op
		}
	}
	return nil
}

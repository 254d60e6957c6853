package job

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const (
	// healthyFor is the time after which the earlier repairs of an available slot are forgotten.
	healthyFor = 10 * time.Minute
	// lingerFor is the least time between a slot's leaving DNS and the stop of its guest.
	lingerFor = 10 * time.Second
	// maxReason limits the bytes of a reason, so that the updates of a turn fit into a log entry.
	maxReason = 500

	wasStopped      = "its instance was stopped"
	failsEverywhere = "; all slots of its group fail that check, so none is replaced"
)

// situation is a slot with what the state says about it.
type situation struct {
	*view
	*jobs.Slot
	spec *jobs.Group // in the slot's version
	ins  *instances.Instance
	host *instances.Host // nil if the instance has none
}

// next returns the next step of a slot. Its group decides about a slot that needs an instance.
func (s situation) next() step {
	switch {
	case s.resting && s.State == jobs.SlotAvailable:
		return s.stay()
	case s.resting:
		return s.become(jobs.SlotBlocked, "the cluster was restored, and waits for hosts to list their guests")
	case s.InstanceID == "" && s.Task == jobs.TaskRetire:
		return s.release()
	case s.InstanceID == "":
		return s.stay()
	}
	s.spec, s.ins = s.Spec(s.rd), instances.GetInstance(s.rd, s.InstanceID)
	if s.ins != nil {
		s.host = instances.GetHost(s.rd, s.ins.HostID)
	}
	switch deleted := s.ins == nil || s.ins.Deleted(); {
	case s.Run > 0 && s.Task < jobs.TaskReplace:
		return s.await()
	case deleted && jobs.Gone(s.rd, s.InstanceID):
		return s.vacate()
	case deleted && s.hostIs(instances.HostUp) && s.awaitsKeeping():
		return s.become(jobs.SlotChanging, "")
	case deleted:
		return s.lose("a guest of its deleted instance may still run: as an orphan, or on a host that is down and " +
			"not fenced")
	case s.ins.Task == instances.TaskDeleting || s.ins.Task == instances.TaskSoftDeleting:
		return s.become(jobs.SlotChanging, "")
	case s.ins.Locked:
		next := s.become(jobs.SlotHeld, "its instance is locked")
		if s.Task == jobs.TaskRetire {
			next.status.Reason += ", and is deleted after `kilonova instance unlock " + string(s.InstanceID) + "`"
		}
		if s.ins.Power == instances.PowerRunning {
			next.status.Guest = jobs.GuestRunning
		}
		return next
	case s.superseded():
		next := s.withdraw()
		next.superseded = true
		return next
	case s.Linger:
		next := s.become(jobs.SlotChanging, "")
		next.status.Linger = !s.elapsed(markOf("linger", s.Slot, 0), max(lingerFor, s.GuestSpec(s.rd).Drain()))
		return next
	case s.Task >= jobs.TaskReplace || s.ins.VM == instances.VMSoftDeleted:
		return s.retire()
	}
	return s.keep()
}

// awaitsKeeping reports whether the host has yet to confirm that the kept guest of the deleted instance is off.
func (s situation) awaitsKeeping() bool {
	o := instances.GetOrphan(s.rd, s.InstanceID, s.host.ID)
	return o != nil && o.Kept != nil && !o.Kept.Off
}

func (s situation) stay() step { return step{slot: s.Slot, status: s.Status} }

// become records a state in which the guest is off, or out of service.
func (s situation) become(state jobs.SlotState, reason string) step {
	next := s.stay()
	next.status.State, next.status.Reason, next.status.Guest = state, clip.Middle(reason, maxReason), jobs.GuestOff
	return next
}

// begin records a task, or with NoTask its end. The next step follows from that.
func (s situation) begin(task jobs.Task) step {
	next := s.become(jobs.SlotChanging, "")
	next.status.Task = task
	return next
}

func (st step) with(a action) step {
	st.action = a
	return st
}

func (s situation) busy() bool { return s.ins.Occupied(s.rd) }

func (s situation) hostIs(status instances.HostStatus) bool {
	return s.host != nil && s.host.Status == status
}

// release deletes what goes with a slot that has no instance any more, and that the state cannot delete itself.
func (s situation) release() step {
	next := s.become(jobs.SlotChanging, "").with(vacate)
	if s.job.ExternalPorts && !s.Released {
		next.action = release
	}
	for i := 0; s.job.DeletesVolumes() && i < len(s.Volumes); i++ {
		switch v := s.OwnVolume(s.rd, s.Volumes[i].ID); {
		case v == nil && !s.Volumes[i].External:
		case v != nil && v.Status == volumes.Deleting:
			s.wakeIn(retryPause / 4)
			return next.with(noAction)
		case v != nil && v.Status == volumes.ErrorDeleting:
			return s.become(jobs.SlotBlocked, "its volume "+string(v.ID)+" could not be deleted: stop the job "+
				"without -volumes to leave it")
		default:
			next.action = release
		}
	}
	return next
}

// vacate takes a deleted instance from the slot, when external services have taken its ports and volumes from it.
func (s situation) vacate() step {
	waits := networks.GetExternalDevice(s.rd, string(s.InstanceID)) != nil
	for d := range volumes.InstanceExternalDisks(s.rd, s.InstanceID) {
		waits = waits || !d.Settled
	}
	if waits {
		s.wakeIn(retryPause / 4)
		return s.become(jobs.SlotChanging, "")
	}
	return s.stay().with(vacate)
}

// retire deletes the instance. A guest that runs may shut down first, so that its programs can finish.
func (s situation) retire() step {
	next := s.become(jobs.SlotChanging, "")
	op := s.newest(instances.OpDelete)
	undeletable := op != nil && op.Status == instances.OpFailed
	if undeletable && instances.GetOrphan(s.rd, s.InstanceID, s.ins.HostID) != nil { // the host refuses every attempt
		return s.become(jobs.SlotHeld, "its instance could not be deleted, because its guest is newer: have an "+
			"administrator adopt the orphan")
	}
	if s.Run == 0 && s.Task != jobs.TaskRetire {
		if _, err := s.guard.check(s.Slot, s.Version, jobs.TaskReplace); err != nil {
			return s.giveUp(err)
		}
	}
	if undeletable {
		return s.mend("its instance could not be deleted", next.with(remove))
	}
	finished := s.Run > 0 && s.ExitCode != nil && len(s.Volumes) == 0
	runs := s.ins.VM == instances.VMActive || (s.ins.VM == instances.VMError && s.ins.Power == instances.PowerRunning)
	switch {
	case finished || !runs || !s.hostIs(instances.HostUp) || s.failed(instances.OpStop):
		return next.with(remove)
	case s.busy():
		return next
	}
	return next.with(stop)
}

// keep follows an instance that is to run.
func (s situation) keep() step {
	ins := s.ins
	switch runs := ins.VM == instances.VMActive || ins.VM == instances.VMResized; {
	case ins.VM == instances.VMBuilding:
		return s.building()
	case s.Task == jobs.TaskMove && s.moving():
		return s.become(jobs.SlotChanging, "a drain moves its instance")
	case s.Task == jobs.TaskMove:
		return s.begin(jobs.NoTask)
	case s.heldBy() != "":
		return s.become(jobs.SlotHeld, s.heldBy())
	case s.hostIs(instances.HostDown):
		return s.lost()
	case s.busy() && (!runs || s.booting()) && s.Task > jobs.TaskAdjust:
		return s.become(jobs.SlotChanging, "")
	case s.busy() && (!runs || s.booting()):
		return s.become(jobs.SlotStarting, "")
	case s.Task == jobs.TaskReboot:
		return s.reboot()
	case s.Task == jobs.TaskUpdate && s.State != jobs.SlotAvailable:
		if next, goesOn := s.update(); goesOn {
			return next
		}
	}
	return s.run()
}

func (s situation) building() step {
	next := s.become(jobs.SlotStarting, "")
	next.placing = s.ins.HostID == ""
	return next
}

// heldBy returns why only a person can continue the slot, or "".
func (s situation) heldBy() string {
	ins, own := s.ins, s.Task == jobs.TaskAdjust || s.Task == jobs.TaskUpdate
	switch {
	case !own && (ins.Task == instances.TaskPoweringOff || ins.VM == instances.VMStopped && s.stoppedByUser()),
		!own && ins.VM == instances.VMResized && ins.Power != instances.PowerRunning:
		return wasStopped
	case ins.Incomplete != nil && !s.busy():
		return "the restore of its backup has broken off: complete that, or delete the instance"
	case ins.Power != instances.PowerRunning && !s.busy() && s.Rival(s.rd) != nil:
		return jobs.RivalReason(s.Rival(s.rd))
	case (ins.VM == instances.VMStopped || ins.VM == instances.VMError) && !s.busy() && s.inDoubt():
		return "its guest may be intact elsewhere: have an administrator look for an orphan, or delete the instance"
	case ins.VM != instances.VMActive && ins.VM != instances.VMResized && ins.VM != instances.VMStopped &&
		ins.VM != instances.VMError:
		return "its instance is " + strings.TrimSuffix(string(ins.VM), "_offloaded")
	}
	return ""
}

// booting reports whether the instance's operation takes its guest out of service.
func (s situation) booting() bool {
	op := instances.GetOperation(s.rd, s.ins.OperationID)
	return op != nil && (commands.Boots(op) || op.Kind == instances.OpStop)
}

// leaving reports whether a drain still wants to take the instance of a slot from its host.
func (v *view) leaving(slot *jobs.Slot) bool {
	h := instances.GetHost(v.rd, slot.Leave)
	if h == nil || !h.Disabled {
		return false
	}
	ins := instances.GetInstance(v.rd, slot.InstanceID)
	return ins != nil && ins.HostID == h.ID
}

func (s situation) moving() bool {
	return s.leaving(s.Slot) && !s.hostIs(instances.HostDown) || s.booting()
}

// run follows an instance that no operation boots or stops.
func (s situation) run() step {
	switch ins := s.ins; {
	case ins.VM == instances.VMError:
		return s.mendError()
	case ins.VM != instances.VMStopped:
		return s.serve()
	case (s.Task == jobs.TaskAdjust || s.Task == jobs.TaskUpdate) && s.stoppedByUser():
		return s.become(jobs.SlotStarting, "").with(start)
	case s.Restarts >= s.spec.Repair.Restarts:
		if last := s.newest(); last != nil && last.Kind == instances.OpStart && last.Status == instances.OpFailed {
			return s.mendByReplacement("its guest does not start")
		}
		if _, err := s.guard.check(s.Slot, s.Version, jobs.TaskReplace); err != nil {
			return s.mendByStart("its guest is off, and will be started; a replacement would fail: " + reasonOf(err))
		}
		return s.mendByReplacement("its guest is off, and will be replaced")
	}
	return s.mendByStart("its guest is off, and will be started")
}

// mendError reboots an instance in ERROR before it replaces it, because most causes of that state leave the disks
// intact.
func (s situation) mendError() step {
	hasGuest := !s.ins.LaunchedAt.IsZero() && s.host != nil
	if !hasGuest || s.Restarts >= s.spec.Repair.Restarts {
		return s.mendByReplacement(s.fault())
	}
	next := s.begin(jobs.TaskReboot)
	next.status.Restarts++
	return s.mend(s.fault(), next)
}

func (s situation) mendByStart(reason string) step {
	next := s.become(jobs.SlotStarting, "").with(start)
	next.status.Restarts++
	return s.mend(reason, next)
}

func (s situation) mendByReplacement(reason string) step {
	next := s.mend(reason, s.begin(jobs.TaskReplace))
	if next.status.Task != jobs.TaskReplace {
		return next
	}
	if _, err := s.guard.check(s.Slot, s.Version, jobs.TaskReplace); err != nil {
		next = s.become(jobs.SlotUnhealthy, reason)
		next.keepGuest(err)
	}
	return next
}

func (s situation) fault() string {
	return "its instance has failed: " + cmp.Or(s.ins.Fault, &instances.Fault{Message: "it is in ERROR"}).For(false)
}

// lost waits for the host, or for the leader's evacuation, which takes only active instances.
func (s situation) lost() step {
	switch {
	case !s.host.ProvesOff(s.ins):
		return s.lose("its host is down and not fenced")
	case s.host.Fence != nil && !s.busy() && (s.ins.VM != instances.VMActive || s.strandedByKeptDisks()):
		return s.mendByReplacement("its host is fenced, and its instance is to be replaced")
	}
	return s.lose("its host is down")
}

// strandedByKeptDisks reports whether an evacuation has failed while other hosts keep earlier disks of the instance.
// Those hosts cannot take the instance again, but they can take its successor.
func (s situation) strandedByKeptDisks() bool {
	last := s.newest()
	if last == nil || last.Kind != instances.OpEvacuate || last.Status != instances.OpFailed {
		return false
	}
	return len(slices.Collect(instances.KeptOrphansOf(s.rd, s.InstanceID))) > 0
}

func (s situation) lose(reason string) step {
	next := s.become(jobs.SlotLost, reason)
	next.status.Covered = s.Covered || s.Run == 0 && s.elapsed(markOf("lost", s.Slot, 0), s.spec.Repair.LostAfter)
	return next
}

// serve follows a guest that runs.
func (s situation) serve() step {
	for _, id := range s.Ports {
		if p := networks.GetPort(s.rd, id); p == nil || p.Deleted || p.DeviceID != string(s.InstanceID) {
			next := s.become(jobs.SlotUnhealthy, "its port "+string(id)+" was detached or deleted: attach it again, "+
				"or run the job for a new instance")
			next.status.Task = jobs.NoTask
			return next
		}
	}
	next := s.judge()
	if next.rationed {
		return next
	}
	if s.finish(&next); next.status.State != jobs.SlotAvailable {
		return next
	}
	next.status.Covered = false
	s.noteVolumes(&next)
	if s.Trial && next.status.Task == jobs.NoTask && next.action == noAction && s.proven() {
		next.status.Trial = false
	}
	if s.Repairs > 0 && s.elapsed(markOf("well", s.Slot, 0), healthyFor) {
		next.status.Restarts, next.status.Repairs = 0, 0
	}
	return next
}

// noteVolumes gives an available slot a reason if its guest lacks a volume that no correction can bring back.
func (s situation) noteVolumes(next *step) {
	if len(s.Volumes) > 0 { // changes of volumes do not wake a job
		s.wakeIn(maxRefusal)
	}
	if name := missingVolume(s.rd, s.Slot, s.spec); name != "" {
		next.status.Reason = fmt.Sprintf(volumeIsMissing, name)
	}
}

// proven reports whether an available guest has shown that it works with its version. One that was changed
// while it stayed in service must pass its checks anew.
func (s situation) proven() bool {
	return s.State != jobs.SlotAvailable || len(s.spec.Checks) == 0 || s.Task == jobs.NoTask && s.Passes(s.spec) &&
		s.elapsed(markOf("proving", s.Slot, s.Health.Boot), s.spec.Update.MinHealthyTime)
}

// judge returns the state that the checks give to a guest that runs, or its repair.
func (s situation) judge() step {
	next, u, r := s.become(jobs.SlotStarting, ""), &s.spec.Update, &s.spec.Repair
	if s.State == jobs.SlotAvailable || s.Passes(s.spec) { // a failure ends that state at once
		next.status.Guest = jobs.GuestHealthy
		if s.State == jobs.SlotAvailable || s.elapsed(markOf("healthy", s.Slot, s.Revision), u.MinHealthyTime) {
			next.status.State = jobs.SlotAvailable
		}
		return next
	}
	next.status.Guest, next.status.Reason = jobs.GuestRunning, s.Health.Failure
	if s.State != jobs.SlotUnhealthy || s.Guest == jobs.GuestOff {
		if !s.elapsed(markOf("booting", s.Slot, s.Health.Boot), u.HealthyDeadline) {
			return next
		}
	}
	next.status.State = jobs.SlotUnhealthy
	next.status.Reason = cmp.Or(s.Health.Failure, silence(s.spec))
	if s.Health.Failure == jobs.RunnerIsSilent { // the cause may be the host's, and the command may work
		return next
	}
	replaces := s.Restarts >= r.Restarts
	if replaces && s.wholeGroupFails() {
		replaces = false
		next.status.Reason = clip.Middle(next.status.Reason+failsEverywhere, maxReason)
	}
	if r.UnhealthyAfter == 0 || !s.elapsed(markOf("unhealthy", s.Slot, s.Health.Boot), r.UnhealthyAfter) ||
		s.Health.Verdict != networks.Failing || s.Trial && s.deployment.Active() || s.busy() ||
		s.ins.VM != instances.VMActive || !s.hostIs(instances.HostUp) {
		return next
	}
	if next = s.begin(jobs.TaskReboot); replaces {
		next = s.begin(jobs.TaskReplace)
	}
	next.status.Restarts, next.status.Repairs, next.rationed = s.Restarts+1, s.Repairs+1, true
	return next
}

// wholeGroupFails reports whether the other slots of the group fail the same check as this slot. The cause is then
// outside of the guests, such as a database that is down, and new disks would not help. A slot that is being rebooted
// has no verdict, and counts as failing.
func (s situation) wholeGroupFails() bool {
	others := 0
	for other := range jobs.GroupSlots(s.rd, s.Key, s.Run, s.Group) {
		switch {
		case other.Index == s.Index || other.InstanceID == "":
		case other.Health.Verdict == networks.Passing:
			return false
		case other.Health.Verdict == networks.Failing && failedCheck(other) != failedCheck(s.Slot):
			return false
		case other.Health.Verdict == networks.Failing || other.Repairs > 0:
			others++
		}
	}
	return others > 0
}

// failedCheck returns the part of a slot's failure that names the check.
func failedCheck(slot *jobs.Slot) string {
	name, _, _ := strings.Cut(slot.Health.Failure, ": ")
	return name
}

// mend records that the slot is unhealthy, and takes a step after the delay of a repair.
func (s situation) mend(reason string, repair step) step {
	repair.status.Repairs++
	if s.State == jobs.SlotBlocked && repair.action != noAction { // the delay is over
		return repair
	}
	r := &s.spec.Repair
	delay := r.Delay
	for i := 0; i < s.Repairs && delay < r.MaxDelay; i++ {
		delay *= 2
	}
	next := s.become(jobs.SlotUnhealthy, reason)
	recorded := s.State == jobs.SlotUnhealthy && s.Guest == jobs.GuestOff
	if recorded && s.elapsed(markOf("broken", s.Slot, uint64(s.Repairs)), min(delay, r.MaxDelay)) &&
		!s.hostIs(instances.HostSuspect) {
		return repair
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
	if op == nil { // later operations, such as backups, have pushed the stop out of the history
		return s.Reason == wasStopped
	}
	return op.Kind == instances.OpStop && op.Status != instances.OpFailed
}

// newest returns the newest operation of the instance that has one of the kinds, or nil. Without kinds it
// skips only backups.
func (s situation) newest(kinds ...instances.OperationKind) *instances.Operation {
	for op := range instances.OperationsOfInstance(s.rd, s.InstanceID) {
		if (len(kinds) == 0 && !op.Kind.Yields()) || slices.Contains(kinds, op.Kind) {
			return op
		}
	}
	return nil
}

// tried is newest among the operations since the slot's task began.
func (s situation) tried(kinds ...instances.OperationKind) *instances.Operation {
	if op := s.newest(kinds...); op != nil && op.CreateIndex > s.Since {
		return op
	}
	return nil
}

func (s situation) failed(kinds ...instances.OperationKind) bool {
	op := s.tried(kinds...)
	return op != nil && op.Status == instances.OpFailed
}

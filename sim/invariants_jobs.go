package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/job"
)

// The invariants of jobs. The first is checked at each change of a guest, the last at the end, and the
// others at each log entry.
const (
	// The instances of a slot have at most one running or paused guest anywhere. Left out are hosts that
	// an operator wrongly declares off.
	oneGuestInSlot invariant = "one-guest-in-slot"
	// The keeper does not take the available slots of a group below count - max_unavailable.
	budgetKept invariant = "budget-kept"
	// No slot gets an instance beyond count + max_surge, plus one for each lost slot.
	surgeKept invariant = "surge-kept"
	// A slot keeps a volume that a guest has used, until a user purges the job with its volumes.
	volumesKept invariant = "volumes-kept"
	// Each new instance, port and volume goes to a slot that lacks it, and no task reboots, resizes or
	// rebuilds an instance twice.
	noActionTwice invariant = "no-action-twice"
	// After the faults, each slot becomes available or shows a reason, and then the log stands still.
	jobsSettle invariant = "jobs-settle"
)

// checkJobs checks the states before and after a log entry.
func (w *world) checkJobs(before, after state.Reader) {
	if !w.Jobs || state.IndexOffset(before) != state.IndexOffset(after) { // a restore
		w.losses.reset()
		return
	}
	w.verify(successorPossible, atIndex(after.Index(), w.losses.checkSuccessors(before, after)))
	w.verify(noActionTwice, atIndex(after.Index(), checkOwners(before, after)))
	for j := range jobs.All(before) {
		w.verify(revertKeeps, atIndex(after.Index(), w.losses.checkRevert(before, after, j)))
		w.verify(budgetKept, atIndex(after.Index(), checkBudget(before, after, j)))
		w.verify(surgeKept, atIndex(after.Index(), checkSurge(before, after, j)))
		w.verify(volumesKept, atIndex(after.Index(), w.losses.checkVolumes(before, after, j)))
		w.verify(noActionTwice, atIndex(after.Index(), checkRepeats(before, after, j)))
	}
}

// The operations that take a guest out of service: for a time, and for good.
var (
	restarts = []instances.OperationKind{instances.OpSoftReboot, instances.OpHardReboot, instances.OpResize,
		instances.OpRebuild}
	disruptions = append([]instances.OperationKind{instances.OpStop, instances.OpDelete}, restarts...)
)

// begun returns the operation of one of the kinds that the keeper has begun between two states, or nil.
func begun(before, after state.Reader, s *jobs.Slot, kinds []instances.OperationKind) *instances.Operation {
	for op := range instances.OperationsOfInstance(after, s.InstanceID) {
		if op.CreateIndex > before.Index() && op.UserID == jobOwner.UserID && slices.Contains(kinds, op.Kind) {
			return op
		}
	}
	return nil
}

func checkBudget(before, after state.Reader, j *jobs.Job) error {
	v := jobs.CurrentVersion(before, j)
	if now := jobs.Get(after, j.Key); v.Batch || now == nil || now.CheckIndex != j.CheckIndex {
		return nil // a stop, a scaling or a revert may lower the count
	}
	// An entry can have several commands. A slot that another one takes out of service is still counted.
	g, left, taken := &v.Groups[0], 0, ""
	for s := range jobs.Slots(after, j.Key) {
		old := jobs.GetSlot(before, j.Key, s.Ref())
		switch served := old != nil && old.Serves(before); {
		case s.Task == jobs.TaskRetire && jobs.Get(after, j.Key).Counts[0].Slots < j.Counts[0].Slots: // by its file
		case served && s.State == jobs.SlotChanging && s.Task >= jobs.TaskMove,
			served && begun(before, after, s, disruptions) != nil:
			taken = s.Name()
		case served || s.Serves(after):
			left++
		}
	}
	if count := j.Count(g.Name).Target(); taken != "" && left < count-g.Budget.MaxUnavailable.Of(count) {
		return fmt.Errorf("%s was taken out of service, which leaves %d of %d slots", taken, left, count)
	}
	return nil
}

func checkSurge(before, after state.Reader, j *jobs.Job) error {
	v := jobs.CurrentVersion(before, j)
	g := &v.Groups[0]
	count := g.Count
	if now := jobs.Get(after, j.Key); !v.Batch && now != nil {
		count = max(j.Count(g.Name).Slots, now.Count(g.Name).Slots)
	}
	most := count + g.Budget.MaxSurge.Of(count)
	for s := range jobs.Slots(before, j.Key) {
		if s.Covered {
			most++
		}
	}
	for s := range jobs.Slots(after, j.Key) {
		if s.Index >= most && s.InstanceID != "" && instances.GetInstance(before, s.InstanceID) == nil {
			return fmt.Errorf("%s has got an instance, but its group may have %d", s.Name(), most)
		}
	}
	return nil
}

func (l *losses) checkVolumes(before, after state.Reader, j *jobs.Job) error {
	if now := jobs.Get(after, j.Key); j.DeletesVolumes() || now == nil || now.DeletesVolumes() {
		return nil
	}
	exists := func(r state.Reader, v jobs.SlotVolume) bool {
		found := volumes.GetVolume(r, v.ID)
		return found != nil && found.Status != volumes.Deleting
	}
	for old := range jobs.Slots(before, j.Key) {
		s, ins := jobs.GetSlot(after, j.Key, old.Ref()), instances.GetInstance(before, old.InstanceID)
		for _, v := range old.Volumes {
			switch used := v.Used || ins != nil && !ins.LaunchedAt.IsZero(); {
			case used && exists(before, v) && !exists(after, v) && !l.isTaken(string(v.ID)):
				return fmt.Errorf("the volume %s of %s was deleted", v.ID, old.Name())
			case used && j.Goal != jobs.Purged && (s == nil || s.Volume(v.Name) != v.ID):
				return fmt.Errorf("%s has lost its volume %s", old.Name(), v.ID)
			}
		}
	}
	return nil
}

// checkOwners finds the instances, ports and volumes of a repeated creation.
func checkOwners(before, after state.Reader) error {
	owned := map[string]bool{}
	for j := range jobs.All(after) {
		for s := range jobs.Slots(after, j.Key) {
			owned[string(s.InstanceID)] = true
			for _, id := range s.Ports {
				owned[string(id)] = true
			}
			for _, v := range s.Volumes {
				owned[string(v.ID)] = true
			}
		}
	}
	for ins := range instances.Instances(after, jobProject) {
		if !owned[string(ins.ID)] {
			return fmt.Errorf("the instance %s of %s has no slot", ins.ID, ins.Name)
		}
	}
	for p := range networks.Ports(after) {
		if p.ProjectID == jobProject && !p.Managed() && !p.Deleted && !owned[string(p.ID)] {
			return fmt.Errorf("the port %s has no slot", p.ID)
		}
	}
	for v := range volumes.Volumes(after) { // a purge may leave older ones
		if v.CreateIndex > before.Index() && !owned[string(v.ID)] {
			return fmt.Errorf("the new volume %s has no slot", v.ID)
		}
	}
	return nil
}

func checkRepeats(before, after state.Reader, j *jobs.Job) error {
	for s := range jobs.Slots(before, j.Key) {
		op := begun(before, after, s, restarts)
		if op == nil {
			continue
		}
		began := s.Since
		// The reboot of an instance in ERROR needs no budget, and so begins with a change of the slot's status alone.
		if s.Task == jobs.TaskReboot && instances.GetInstance(before, s.InstanceID).VM == instances.VMError {
			began = s.Revision
		}
		for old := range instances.OperationsOfInstance(before, s.InstanceID) {
			if old.Kind == op.Kind && old.UserID == op.UserID && old.CreateIndex > began {
				return fmt.Errorf("%s has a second %s since its task began at #%d", s.Name(), op.Kind, began)
			}
		}
	}
	return nil
}

// quietPeriod is the time without log entries after which jobs count as settled.
const quietPeriod = maxRepairDelay + time.Second

// settled returns a check that fails until the jobs have settled.
func (w *world) settled() func(state.Reader) error {
	var index uint64
	var since time.Time
	return func(r state.Reader) error {
		if r.Index() != index {
			index, since = r.Index(), time.Now()
		}
		for j := range jobs.All(r) {
			for s := range jobs.Slots(r, j.Key) {
				done := s.Ended() || s.State == jobs.SlotStopped || s.Run == 0 && s.Serves(r)
				if !done && s.Reason == "" {
					return fmt.Errorf("%s, without a reason", describe(s))
				}
			}
			if job.Status(r, j) == api.JobChanging {
				return fmt.Errorf("%s is still changing", j.Job)
			}
		}
		if time.Since(since) < quietPeriod {
			return fmt.Errorf("the log still grows at #%d, by %v", index,
				w.history.commands(w.leader().disk.Load().lastEntry()))
		}
		return nil
	}
}

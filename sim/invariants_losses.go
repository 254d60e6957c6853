package sim

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The invariants about what jobs take away, which are checked at each log entry.
const (
	// The keeper stops, rebuilds or deletes no guest for a successor that every state since its slot's last change
	// has made impossible. The keeper has decided on one of those states.
	successorPossible invariant = "successor-possible"
	// Until a deployment succeeds, its job keeps its slots and their floating IPs. A revert erases no disk from
	// before the failed deployment.
	revertKeeps invariant = "revert-keeps"
)

// losses has what these invariants remember of the log. They share no code with the checks of the keeper.
type losses struct {
	taken sync.Map // the ids of what the administrator has deleted

	obstructed map[string]uint64             // the index since which a slot has an obstacle, by name and obstacle
	written    map[structs.InstanceID]uint64 // the index of the keeper's last build or rebuild
	settled    map[string]uint64             // the last index at which a job had no deployment that goes on
	counts     map[string]int                // of each job then, or after a later scaling
}

func (l *losses) take(id string) { l.taken.Store(id, true) }

func (l *losses) isTaken(id string) bool {
	_, taken := l.taken.Load(id)
	return taken
}

// reset forgets the log, at its beginning and after a restore.
func (l *losses) reset() {
	l.obstructed, l.settled = map[string]uint64{}, map[string]uint64{}
	l.written, l.counts = map[structs.InstanceID]uint64{}, map[string]int{}
}

// obstacles returns what makes the replacement or rebuild of a slot impossible.
func obstacles(r state.Reader, s *jobs.Slot) (all []string) {
	g := s.Spec(r)
	if img := images.GetImage(r, g.Template.ImageID); img == nil || img.Status != images.ImageActive {
		all = append(all, "its image is gone")
	}
	if s.Task != jobs.TaskReplace {
		return all
	}
	if instances.GetFlavor(r, g.Template.FlavorID) == nil {
		all = append(all, "its flavor is gone")
	}
	if len(g.Placement.Constraints) > 0 {
		all = append(all, "no host is in its zone")
	}
	if limits, used := instances.QuotaRoom(r, jobProject, ""); used.Instances > limits.Instances {
		all = append(all, "the quota is exceeded")
	}
	if id := s.Volume("data"); id != "" {
		if v := volumes.GetVolume(r, id); v == nil || v.ProjectID != jobProject {
			all = append(all, "its volume is gone")
		}
	}
	return all
}

var erasures = []instances.OperationKind{instances.OpRebuild, instances.OpDelete}

func (l *losses) checkSuccessors(before, after state.Reader) error {
	earlier := l.obstructed
	l.obstructed = map[string]uint64{}
	for ins := range instances.Instances(before, jobProject) {
		s := jobs.SlotOf(before, ins.ID)
		if s == nil || s.Run > 0 || s.Task == jobs.TaskRetire || ins.LaunchedAt.IsZero() {
			continue
		}
		op := begun(before, after, s, append(erasures, instances.OpStop))
		for _, obstacle := range obstacles(before, s) {
			key := s.Name() + obstacle
			l.obstructed[key] = cmp.Or(earlier[key], before.Index())
			if op != nil && l.obstructed[key] <= min(s.Revision, s.ModifyIndex) {
				return fmt.Errorf("%s has a %s, although %s", s.Name(), op.Kind, obstacle)
			}
		}
	}
	return nil
}

func (l *losses) checkRevert(before, after state.Reader, j *jobs.Job) error {
	d, now := jobs.CurrentDeployment(before, j), jobs.Get(after, j.Key)
	if d == nil || now == nil {
		delete(l.counts, j.Job)
		return nil
	}
	if !d.Active() {
		l.counts[j.Job] = j.Counts[0].Slots
	}
	// A stop that cancels a deployment asks for the deletion of its disks. If the job runs again before they are gone,
	// they still belong to that deployment.
	if !d.Active() && (d.Status != jobs.DeploymentCancelled || d.Stable) {
		l.settled[j.Job] = before.Index()
	}
	scaled := now.Version == j.Version && now.CheckIndex != j.CheckIndex
	if scaled || j.Goal != jobs.Running || jobs.StableVersion(before, j.Key) == nil {
		l.counts[j.Job] = min(l.counts[j.Job], now.Counts[0].Slots)
	}
	goesOn := jobs.CurrentDeployment(after, now).Active()
	if goesOn && now.Counts[0].Slots < l.counts[j.Job] {
		return fmt.Errorf("%s has %d of its %d slots left", j.Job, now.Counts[0].Slots, l.counts[j.Job])
	}
	for s := range jobs.Slots(before, j.Key) {
		ins := instances.GetInstance(before, s.InstanceID)
		if ins == nil {
			continue
		}
		if op := begun(before, after, s, erasures); op != nil {
			reverted := d.Reverts && s.Version == j.Version && s.Prior != nil && s.Prior.Version != s.Version &&
				s.Prior.Wish == jobs.NoWish && s.Repairs == 0
			if reverted && d.Active() && max(ins.CreateIndex, l.written[ins.ID]) < l.settled[j.Job] {
				return fmt.Errorf("the revert has begun a %s of %s, whose disk is older", op.Kind, s.Name())
			}
			l.written[ins.ID] = after.Index()
		}
		if err := l.checkAddresses(before, after, s); err != nil {
			return err
		}
	}
	return nil
}

// checkAddresses finds a floating IP that a slot loses for a version that has not succeeded.
func (l *losses) checkAddresses(before, after state.Reader, s *jobs.Slot) error {
	for _, port := range s.Ports {
		for f := range networks.PortFloatingIPs(before, port) {
			lost := networks.GetFloatingIP(after, f.ID) == nil && !l.isTaken(string(f.ID))
			kept := networks.GetPort(after, port) != nil // otherwise the slot has gone
			stable := jobs.StableVersion(before, s.Key).Group(s.Group)
			if lost && kept && stable != nil && stable.Networks[0].FloatingFrom != "" {
				return fmt.Errorf("%s has lost %s, which its stable version needs", s.Name(), f.Address)
			}
		}
	}
	return nil
}

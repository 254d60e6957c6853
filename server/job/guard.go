package job

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxRefused is how many slots of a group a turn tries in vain. The others get the last one's reason.
const maxRefused = 32

// guard decides in one turn whether guests may be stopped or deleted for their successors. It is asked before a
// slot leaves its service, and again before each stop, deletion, resize and rebuild.
type guard struct {
	ctx  context.Context // of the turn
	view *view
	open func() (*preflight, error) // returns the same for each call
	// before has the refusals of the last turn, and pauses gets those of this one.
	before, pauses map[mark]*pause

	counted bool               // the preflight has the changes that are under way
	allowed map[mark]jobs.Task // by slot
	refused map[mark][]error   // by group
}

func (s *Service) newGuard(ctx context.Context, v *view, before, pauses map[mark]*pause) *guard {
	ctx = nomadlike.WithReadScope(ctx)
	open := sync.OnceValues(func() (*preflight, error) { return s.newPreflight(ctx, v.rd, v.job) })
	return &guard{ctx: ctx, view: v, open: open, before: before, pauses: pauses, allowed: map[mark]jobs.Task{},
		refused: map[mark][]error{}}
}

// check is preflight.try for any task. A refusal holds for a pause, after which the job gets another turn.
func (g *guard) check(slot *jobs.Slot, version uint64, task jobs.Task) (jobs.Task, error) {
	ins := instances.GetInstance(g.view.rd, slot.InstanceID)
	failedBuild := ins != nil && ins.LaunchedAt.IsZero() && ins.VM == instances.VMError
	switch {
	case task < jobs.TaskReboot, oldfault.On(oldfault.DestroysFirst):
		return task, nil
	case failedBuild && task >= jobs.TaskUpdate: // it has nothing to lose
		return jobs.TaskReplace, nil
	}
	key := markOf(fmt.Sprint("task ", task), slot, version)
	if p := g.before[key]; p != nil && p.until.After(g.view.now) {
		g.pauses[key] = p
	} else {
		g.countChanges() // which may check this slot
	}
	if g.pauses[key] == nil && g.allowed[key] == jobs.NoTask {
		possible, err := g.try(slot, version, task)
		g.allowed[key] = possible
		if err != nil {
			g.pauses[key] = g.before[key].longer(err, g.view.now)
		}
	}
	if p := g.pauses[key]; p != nil {
		g.view.wakeIn(p.until.Sub(g.view.now))
		return task, p.err
	}
	return g.allowed[key], nil
}

func (g *guard) try(slot *jobs.Slot, version uint64, task jobs.Task) (jobs.Task, error) {
	p, err := g.open()
	if err != nil || task == jobs.TaskReboot { // a reboot only needs the job's owner
		return task, err
	}
	group := mark{group: slot.Group, index: int(task), n: version}
	if errs := g.refused[group]; len(errs) == maxRefused {
		return task, errs[maxRefused-1]
	}
	task, err = p.try(g.ctx, slot, version, task, task == jobs.TaskUpdate && g.view.mayReplace(slot, version))
	if err != nil {
		g.refused[group] = append(g.refused[group], err)
	}
	return task, err
}

// countChanges takes the room that earlier changes count on, once. The slots of all jobs whose guests are gone
// come first, and then this job's others in the order in which they began.
func (g *guard) countChanges() {
	p, err := g.open()
	if g.counted || err != nil {
		return
	}
	g.counted = true
	rd, key := g.view.rd, g.view.job.Key
	owners := map[jobs.Key]policy.Caller{key: p.caller}
	var begun []*jobs.Slot
	// A change that fails here takes no room, and its slot gets the reason from its own step.
	for slot := range jobs.Changing(rd, "") {
		switch ins := instances.GetInstance(rd, slot.InstanceID); {
		case awaitsSuccessor(rd, slot):
			if _, known := owners[slot.Key]; !known {
				owners[slot.Key], _ = p.actAs(g.ctx, jobs.Get(rd, slot.Key))
			}
			other := &preflight{p.Service, owners[slot.Key], p.sim}
			_, _ = other.try(g.ctx, slot, slot.Version, jobs.TaskReplace, false)
			p.sim = other.sim
		case ins.HostID == "":
			_ = p.sim.Complete(g.ctx, ins.ID)
		case slot.Key != key:
		case slot.Task == jobs.TaskReplace,
			slot.Task == jobs.TaskUpdate && ins.Flavor.ID != slot.Spec(rd).Template.FlavorID:
			begun = append(begun, slot)
		}
	}
	slices.SortStableFunc(begun, func(a, b *jobs.Slot) int {
		return cmp.Or(cmp.Compare(a.Since, b.Since), b.Index-a.Index)
	})
	for _, slot := range begun {
		_, _ = g.check(slot, slot.Version, slot.Task)
	}
}

// awaitsSuccessor reports whether one of the jobs.Changing slots is between two instances.
func awaitsSuccessor(rd state.Reader, slot *jobs.Slot) bool {
	ins := instances.GetInstance(rd, slot.InstanceID)
	return ins == nil || ins.Deleted() || ins.Task == instances.TaskDeleting
}

// keepGuest adds to the reason of a slot why it is not changed.
func (st *step) keepGuest(err error) {
	reason := st.status.Reason
	if strings.Contains(reason, jobs.GuestStays) {
		return
	}
	if reason != "" {
		reason = clip.Middle(reason, maxReason/4) + "; "
	}
	st.status.Reason = clip.Middle(reason+jobs.GuestStays+"its change would fail: "+reasonOf(err), maxReason)
}

// reasonOf returns the text of an error for the users of a job.
func reasonOf(err error) string {
	switch {
	case refusal(err):
		return clip.Middle(strings.TrimSuffix(err.Error(), "."), maxReason)
	case structs.IsKind(err, structs.KindInternal):
		return "an internal error; the leader's log has it"
	}
	return "a service does not answer; the leader's log has more"
}

package jobs

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Change gives a slot a task, a version, or both. It is skipped if the slot has changed, or if the budget
// has no room for it.
type Change struct {
	Slot  instances.SlotRef `codec:"s"` // with the version that it gets
	Task  Task              `codec:"t,omitempty"`
	Trial bool              `codec:"trial,omitempty"`
	Wish  Wish              `codec:"w,omitempty"` // that it fulfils
	// Reloads says that the guest gets another program, and is out of service until it runs that.
	Reloads bool `codec:"rl,omitempty"`
	// Drains only takes the slot out of its balancers, ahead of a change with Reloads.
	Drains bool `codec:"dr,omitempty"`
}

// Disrupts reports whether the change takes its slot out of service, and so needs room in the budget.
func (c *Change) Disrupts() bool { return c.Task >= TaskMove || c.Reloads || c.Drains }

// AdvanceRequest has the leader's decisions about the groups of a service. It has no effect unless the job
// and its deployment still have these ModifyIndexes.
type AdvanceRequest struct {
	Key
	IfJob        uint64       `codec:"ifj"`
	IfDeployment uint64       `codec:"ifd"`
	Changes      []Change     `codec:"c,omitempty"`
	Extras       []Count      `codec:"x,omitempty"` // fewer extra slots need room in the budget, too
	Verdict      *Verdict     `codec:"v,omitempty"`
	Now          structs.Time `codec:"now"`
}

// Advance is the only command by which updates and drains take slots out of service. It checks and takes
// their budget.
var Advance = fsm.Register(383, "job-advance", func(tx *state.Txn, r *AdvanceRequest) (fsm.None, error) {
	j := Get(tx, r.Key)
	if j == nil || j.ModifyIndex != r.IfJob || CurrentVersion(tx, j).Batch ||
		CurrentDeployment(tx, j).ModifyIndex != r.IfDeployment {
		return fsm.None{}, nil
	}
	b := BudgetsOf(tx, j)
	for _, c := range r.Changes {
		s := unchanged(tx, r.ProjectID, c.Slot)
		if s == nil || s.Key != r.Key || s.InstanceID == "" ||
			GetVersion(tx, s.Key, c.Slot.Version).Group(s.Group) == nil {
			continue
		}
		if !c.Disrupts() || b.Take(s) {
			s.change(tx, func(s *Slot) { c.apply(tx, s) })
		}
	}
	if len(r.Extras) > 0 {
		next := *j
		next.Counts = slices.Clone(j.Counts)
		for i, c := range next.Counts {
			if n := slices.IndexFunc(r.Extras, func(x Count) bool { return x.Group == c.Group }); n >= 0 {
				next.Counts[i].Extra = b.Extra(c, min(max(r.Extras[n].Extra, 0), maxExtra))
			}
		}
		if !slices.Equal(next.Counts, j.Counts) {
			putJob(tx, &next)
		}
	}
	if r.Verdict != nil && CurrentDeployment(tx, j).Active() {
		decide(tx, Get(tx, r.Key), r.Verdict, r.Now)
	}
	return fsm.None{}, nil
})

func (c *Change) apply(tx *state.Txn, s *Slot) {
	before := s.Spec(tx)
	switch {
	case !keepsGuests(tx) || s.Task == TaskReplace: // a replacement that goes on keeps its Prior
	case c.Task >= TaskUpdate:
		s.Prior = &Prior{Version: s.Version, Task: s.Task, Since: s.Since, Wish: s.Wish, Trial: s.Trial}
	default:
		s.Prior = nil
	}
	s.Corrects = s.Wish == WishCorrection && keepsGuests(tx)
	s.Version, s.Task, s.Trial = c.Slot.Version, max(s.Task, c.Task), s.Trial || c.Trial
	if !slices.Equal(before.Checks, s.Spec(tx).Checks) { // it keeps its state until the first verdict
		s.Health = Health{Boot: s.Health.Boot + 1}
	}
	if c.Task != NoTask {
		s.Since = tx.Index()
	}
	if s.Wish <= c.Wish {
		s.Wish = NoWish
	}
	if c.Task >= TaskMove || c.Drains {
		s.Linger = s.lingers()
		s.State, s.Reason, s.Guest = SlotChanging, "", GuestOff
	} else if c.Reloads && s.Guest != GuestOff {
		s.State, s.Reason = SlotStarting, ""
		s.Guest = GuestRunning
	} else if c.Reloads && s.Task < TaskMove {
		s.Linger = false // it was drained
	}
	if c.Task >= TaskUpdate {
		s.Restarts, s.Repairs = 0, 0
	}
}

// withdraw undoes the Change of a slot that has a Prior. TaskAdjust starts a guest that was stopped for it.
func (s *Slot) withdraw(r state.Reader) {
	checks, prior := s.Spec(r).Checks, s.Prior
	s.Prior, s.Corrects = nil, false
	s.Version, s.Since = prior.Version, prior.Since
	s.Wish = max(s.Wish, prior.Wish)
	s.Status = Status{State: SlotStarting, Task: max(prior.Task, TaskAdjust), Trial: prior.Trial, Covered: s.Covered}
	if !slices.Equal(checks, s.Spec(r).Checks) {
		s.Health = Health{Boot: s.Health.Boot + 1}
	}
}

// MayDetach reports whether the slot's task may detach the ports and volumes that users have added. It may if the
// submission has found them, so that its plan has named them.
func (s *Slot) MayDetach(r state.Reader) bool { return s.Corrects || !keepsGuests(r) }

// wishIsRefused reports whether the slot waits for a replacement that is not possible. A smaller wish then
// takes its place, instead of waiting with it.
func (s *Slot) wishIsRefused(r state.Reader) bool {
	return s.Wish == WishReplacement && s.Task == NoTask && strings.Contains(s.Reason, GuestStays) && keepsGuests(r)
}

// GuestStays is in the reason of a slot whose change is not possible.
const GuestStays = "its guest stays, because "

// Serves reports whether a slot counts as available. It also reads what the leader has not noticed yet.
func (s *Slot) Serves(r state.Reader) bool {
	if s.State != SlotAvailable {
		return false
	}
	ins := instances.GetInstance(r, s.InstanceID)
	if ins == nil || ins.Power != instances.PowerRunning ||
		ins.Task == instances.TaskDeleting || ins.Task == instances.TaskPoweringOff {
		return false
	}
	h := instances.GetHost(r, ins.HostID)
	return h != nil && h.Status != instances.HostDown
}

// Budgets knows how many more slots of each group of a job may go out of service.
type Budgets struct {
	r     state.Reader
	job   *Job
	spare map[string]int
}

// BudgetsOf returns the budgets of a job.
func BudgetsOf(r state.Reader, j *Job) Budgets { return Budgets{r, j, map[string]int{}} }

// Take reports whether a slot may go out of service, and counts it.
func (b Budgets) Take(s *Slot) bool {
	if s == nil || !s.Serves(b.r) {
		return true
	}
	spare, known := b.spare[s.Group]
	if !known { // the version of a slot with an instance is kept
		count := b.job.Count(s.Group)
		spare = -NewestWith(b.r, s.Key, s.Group).Group(s.Group).Budget.Floor(count.Target())
		for other := range GroupSlots(b.r, s.Key, 0, s.Group) {
			// A surplus slot is not missed if it is broken, but it takes its turn like the others.
			switch surplus := count.IsSurplus(other.Index); {
			case !surplus && other.Serves(b.r):
				spare++
			case surplus && (other.State == SlotChanging || other.State == SlotStarting):
				spare--
			}
		}
	}
	b.spare[s.Group] = spare - 1
	return spare > 0
}

// Return undoes Take.
func (b Budgets) Return(s *Slot) {
	if s.Serves(b.r) {
		b.spare[s.Group]++
	}
}

// Extra returns the number of extra slots that is nearest to want, and counts those that go.
func (b Budgets) Extra(c Count, want int) int {
	for c.Extra > want && b.Take(GetSlot(b.r, b.job.Key,
		instances.SlotRef{Group: c.Group, Index: c.Slots + c.Extra - 1})) {
		c.Extra--
	}
	return max(c.Extra, want)
}

// RestartRequest asks for a restart of one slot of a service, or for "" of all.
type RestartRequest struct {
	Key
	Slot string `codec:"s,omitempty"`
	Wish Wish   `codec:"w,omitempty"`
	// Missing has volumes that their slots are to forget. Those slots get new instances.
	Missing []structs.VolumeID `codec:"miss,omitempty"`
}

// Restart records the wish for restarts, which the leader carries out within the budget.
var Restart = fsm.RegisterOnce(384, "job-restart", func(tx *state.Txn, r *RestartRequest) (fsm.None, error) {
	for s := range Slots(tx, r.Key) {
		missing := func(v SlotVolume) bool { return slices.Contains(r.Missing, v.ID) }
		switch {
		case r.Slot != "" && r.Slot != s.Name():
		case slices.ContainsFunc(s.Volumes, missing):
			s.change(tx, func(s *Slot) {
				if s.Volumes = slices.DeleteFunc(slices.Clone(s.Volumes), missing); s.InstanceID != "" {
					s.Wish = WishReplacement
				} else if s.State == SlotBlocked {
					s.State, s.Reason = SlotPending, ""
				}
			})
		case s.InstanceID != "" && s.Wish < r.Wish, r.Wish != NoWish && s.wishIsRefused(tx):
			s.change(tx, func(s *Slot) { s.Wish = r.Wish })
		}
	}
	return fsm.None{}, nil
})

// SetLeave records that a drain wants to move an instance off a host with its guest off, or for "" that it
// does not. It is part of the commands of drains, and does nothing for an instance without a slot.
func SetLeave(tx *state.Txn, id structs.InstanceID, host structs.HostID) {
	if s := SlotOf(tx, id); s != nil && s.Leave != host {
		s.change(tx, func(s *Slot) { s.Leave = host })
	}
}

// MayMove reports whether the budget allows a cold move of the slot's instance, after SetLeave. That
// never happens in a run.
func (s *Slot) MayMove() bool { return s.Task == TaskMove && !s.Linger }

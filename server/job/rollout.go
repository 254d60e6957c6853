package job

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// tasks has the task that makes a change of each class.
var tasks = [...]jobs.Task{jobs.InPlace: jobs.TaskAdjust, jobs.Resize: jobs.TaskUpdate, jobs.Rebuild: jobs.TaskUpdate,
	jobs.Replace: jobs.TaskReplace}

// rollout decides about one group of a service: its extra slots, and which slots change next.
type rollout struct {
	*view
	newest  *jobs.Version // that has the group
	group   *jobs.Group   // in that version
	count   jobs.Count
	waits   string // why its slots do not get the job's version, or ""
	budgets jobs.Budgets
	request *jobs.AdvanceRequest // gets the decisions

	members []member
	broken  map[int]bool // nil until misplaced is called
	// gated says that only canaries may get the version, and room how many more slots may.
	gated bool
	room  int
	acted bool
	// forbidden says why a slot cannot follow a revert, or has drifted too far since the submission.
	forbidden string
}

// member is a slot that the group wants, with what is due for it.
type member struct {
	*step
	outdated bool
	update   *jobs.Change // to the job's version; nil if it has that, or no instance
	errand   *jobs.Change // for a wish or a drain, or nil
}

// empty reports whether the slot needs an instance.
func (st *step) empty() bool {
	s := st.slot
	return s.InstanceID == "" && s.State != jobs.SlotStopped && !s.Ended() && s.Task != jobs.TaskRetire
}

// stuck reports whether only a person or a host can continue the slot.
func (st *step) stuck() bool {
	return st.status.State == jobs.SlotHeld || st.status.State == jobs.SlotLost
}

// underway reports whether the slot is on its way back into service.
func (st *step) underway() bool {
	return st.status.State == jobs.SlotPending || st.status.State == jobs.SlotStarting ||
		st.status.State == jobs.SlotChanging
}

// ration lets a rationed repair begin, or else only records that the slot is unhealthy.
func (st *step) ration(allowed bool) {
	if st.rationed && !allowed {
		st.status = st.slot.Status
		st.status.State = jobs.SlotUnhealthy
	}
}

// fill lets a slot without an instance get one of a version, unless one of its volumes is missing.
func (v *view) fill(st *step, version uint64) {
	for _, spec := range jobs.GetVersion(v.rd, v.job.Key, version).Group(st.slot.Group).Volumes {
		if st.slot.Volume(spec.Name) != "" && volumeOf(v.rd, st.slot, spec.Name) == nil {
			st.status.State = jobs.SlotBlocked
			st.status.Reason = fmt.Sprintf("its volume %s is missing: `kilonova job restart -new-volumes` makes an "+
				"empty one", spec.Name)
			return
		}
	}
	st.action, st.version = create, version
}

// follows reports whether the slots are to get the job's version. That outlasts a success, because a larger
// count can bring back a slot that the deployment has left out.
func (o *rollout) follows() bool {
	return o.waits == "" && (o.deployment.Active() || o.deployment.Status == jobs.DeploymentSuccessful)
}

// deploying reports whether they may get it at present.
func (o *rollout) deploying() bool {
	return o.follows() && o.deployment.Status != jobs.DeploymentPaused
}

func (o *rollout) regular(m member) bool { return m.slot.Index < o.count.Slots }

func (o *rollout) decide(steps []*step) progress {
	o.survey(steps)
	want := o.extras()
	if extra := o.budgets.Extra(o.count, want); extra != o.count.Extra {
		o.request.Extras, o.acted = append(o.request.Extras, jobs.Count{Group: o.group.Name, Extra: extra}), true
	}
	o.members = slices.DeleteFunc(o.members, func(m member) bool { return m.slot.Index >= o.count.Slots+want })
	o.room = math.MaxInt
	if o.gated {
		o.room = o.group.Update.Canary - max(0, want-o.count.Extra)
	}
	repairs := max(1, o.group.Budget.MaxUnavailable.Of(o.count.Slots))
	for _, m := range o.members {
		if !m.outdated {
			o.room--
		}
		if m.slot.Repairs > 0 && m.underway() && !m.rationed {
			repairs--
		}
	}
	slices.SortStableFunc(o.members, o.order)
	for _, m := range o.members {
		if m.ration(repairs > 0); m.rationed {
			repairs--
		}
		switch {
		case m.empty():
			o.fillSlot(m)
		case m.status.State != m.slot.State && m.slot.State != jobs.SlotBlocked: // the next turn knows more
		case !o.change(m, m.update):
			o.change(m, m.errand)
		}
	}
	return o.progress()
}

// order puts those slots first that change first: extra ones, unavailable ones, and then the highest index.
// Slots without an instance get one in the order of their indexes.
func (o *rollout) order(a, b member) int {
	rank := func(m member) (int, int) {
		switch {
		case !o.regular(m):
			return 0, m.slot.Index
		case m.empty():
			return 1, m.slot.Index
		case m.slot.State != jobs.SlotAvailable:
			return 2, -m.slot.Index
		}
		return 3, -m.slot.Index
	}
	a1, a2 := rank(a)
	b1, b2 := rank(b)
	return cmp.Or(a1-b1, a2-b2)
}

// survey finds the members, and what is due for each.
func (o *rollout) survey(steps []*step) {
	changes := false
	for _, st := range steps {
		slot := st.slot
		if slot.Index >= o.count.Slots+o.count.Extra || slot.State == jobs.SlotStopped {
			continue
		}
		m := member{step: st, outdated: slot.Version != o.version.Number, errand: o.errand(slot)}
		if m.outdated && slot.InstanceID != "" && o.follows() {
			if d := changeOf(o.rd, o.job, slot, o.group, o.misplaced()); d != nil && d.class() > o.group.Update.Allow {
				o.forbidden = fmt.Sprintf("%s needs a %s, and allow is %q", slot.Name(), d.class(),
					o.group.Update.Allow)
			} else if d != nil {
				m.update = o.changeFor(slot, o.version.Number, d.class())
				m.update.Trial = m.update.Task != jobs.NoTask || slot.Task == jobs.TaskReplace ||
					!slices.Equal(slot.Spec(o.rd).Checks, o.group.Checks)
				changes = changes || m.update.Task != jobs.NoTask && o.regular(m)
			}
		}
		o.members = append(o.members, m)
	}
	d := o.deployment
	o.gated = changes && o.group.Update.Canary > 0 && !d.Reverts && !d.Stable &&
		!slices.Contains(d.Promoted, o.group.Name)
}

func (o *rollout) misplaced() map[int]bool {
	if o.broken == nil {
		o.broken = misplaced(o.rd, o.job.Key, o.group)
	}
	return o.broken
}

func (o *rollout) changeFor(slot *jobs.Slot, version uint64, class jobs.Class) *jobs.Change {
	c := &jobs.Change{Slot: slot.Ref(), Task: tasks[class], Wish: jobs.WishCorrection}
	if c.Slot.Version = version; class >= jobs.Resize {
		c.Wish = jobs.WishReboot
	}
	return c
}

// errand returns the change that a user or a drain wants for a slot, or nil.
func (o *rollout) errand(slot *jobs.Slot) *jobs.Change {
	if slot.InstanceID == "" || slot.Task != jobs.NoTask || slot.Wish == jobs.NoWish && slot.Leave == "" {
		return nil
	}
	c := o.changeFor(slot, slot.Version, jobs.NoChange)
	var broken map[int]bool
	if slot.Wish == jobs.WishCorrection && slot.Version == o.version.Number {
		broken = o.misplaced()
	}
	d := changeOf(o.rd, o.job, slot, slot.Spec(o.rd), broken)
	switch {
	case d == nil:
		return nil
	case slot.Wish == jobs.WishReplacement:
		c.Task, c.Wish = jobs.TaskReplace, slot.Wish
	case slot.Wish == jobs.WishReboot:
		c.Task, c.Wish = jobs.TaskReboot, slot.Wish
	case slot.Wish == jobs.WishCorrection && d.class() <= o.group.Update.Allow:
		return o.changeFor(slot, slot.Version, d.class())
	case slot.Wish == jobs.WishCorrection: // it has drifted further since the submission
	case o.leaving(slot):
		c.Task, c.Wish = jobs.TaskMove, jobs.NoWish
	default:
		return nil
	}
	return c
}

// extras returns the number of extra slots that the group needs: for surge, canaries, and cover.
func (o *rollout) extras() int {
	if len(o.group.Volumes) > 0 {
		return 0
	}
	var updates, errands, moves, available, covered, coveredExtras int
	underway := false
	for _, m := range o.members {
		if m.slot.Covered && o.regular(m) {
			covered++
		} else if m.slot.Covered {
			coveredExtras++
		}
		if !o.regular(m) || m.stuck() {
			continue
		}
		if m.slot.State == jobs.SlotAvailable {
			available++
		}
		disrupts := m.update != nil && m.update.Task >= jobs.TaskMove
		underway = underway || m.underway() || disrupts || m.slot.Trial && o.deployment.Active()
		switch {
		case disrupts && o.deploying():
			updates++
		case m.errand != nil && m.errand.Task == jobs.TaskMove:
			moves++
		case m.errand != nil && m.errand.Task > jobs.TaskMove:
			errands++
		}
	}
	if o.gated && updates > 0 {
		updates = o.group.Update.Canary
	}
	if available > o.group.Budget.Floor(o.count.Slots) {
		moves = 0
	}
	if covered > o.count.Extra && o.mostHostsLost() {
		covered = o.count.Extra
	}
	most := o.group.Budget.MaxSurge.Of(o.count.Slots)
	surge := min(most, max(updates, errands, moves))
	if underway { // they go last
		surge = max(surge, min(most, o.count.Extra-covered-coveredExtras))
	}
	if surge+covered == 0 {
		return 0
	}
	return surge + covered + coveredExtras
}

// fillSlot gives an empty slot the job's version if it may have that, or else its own or the stable one.
// While its group waits, a new slot waits too, unless it is an extra one or the deployment has failed.
func (o *rollout) fillSlot(m member) {
	stable := jobs.StableVersion(o.rd, o.job.Key)
	fallsBack := stable.Group(o.group.Name) != nil && stable.Number != o.version.Number
	switch {
	case m.slot.Version == 0 && o.waits != "" && o.regular(m) && (o.deployment.Active() || !fallsBack):
		m.status.State, m.status.Reason = jobs.SlotPending, o.waits
	case !m.outdated:
		o.fill(m.step, o.version.Number)
	case o.deploying() && o.room > 0:
		o.room--
		o.fill(m.step, o.version.Number)
	case m.slot.Version > 0:
		o.fill(m.step, m.slot.Version)
	case fallsBack:
		o.fill(m.step, stable.Number)
	default:
		o.fill(m.step, o.newest.Number)
	}
}

// change adds a change of a slot to the request if it may be made now. c may be nil.
func (o *rollout) change(m member, c *jobs.Change) bool {
	if c == nil || len(o.request.Changes) >= maxSteps || c.Task != jobs.NoTask && m.stuck() {
		return false
	}
	if c == m.update && (!o.deploying() || o.room <= 0 ||
		m.slot.Task == jobs.TaskMove || m.slot.Task == jobs.TaskReboot) {
		return false
	}
	if c.Task >= jobs.TaskMove && !o.budgets.Take(m.slot) {
		return false
	}
	if c == m.update {
		o.room, c.Trial = o.room-1, c.Trial || o.gated // a canary of an earlier version may need no change
	}
	m.action, m.status = noAction, m.slot.Status // they were meant for the slot as it is
	o.request.Changes, o.acted = append(o.request.Changes, *c), true
	return true
}

// progress returns how far the deployment is in the group.
func (o *rollout) progress() (p progress) {
	var left, unproven uint64
	var stuck, slow *jobs.Slot
	moving, u := o.acted, &o.group.Update
	for _, m := range o.members {
		slot := m.slot
		if m.stuck() {
			stuck = slot
		}
		if !m.outdated && (slot.Trial || slot.State != jobs.SlotAvailable) {
			unproven++
		}
		if slot.State == jobs.SlotBlocked || slow == nil && slot.Reason != "" {
			slow = slot
		}
		if m.outdated && o.regular(m) || slot.Trial && !m.outdated {
			left++
		}
		moving = moving || !m.stuck() && (m.underway() || m.empty() || slot.Trial && !m.outdated)
		begun := slot.Repairs > 0 || slot.Guest != jobs.GuestOff || slot.State == jobs.SlotUnhealthy ||
			slot.State == jobs.SlotBlocked && slot.InstanceID != ""
		if o.deploying() && slot.Trial && !m.outdated && begun && !m.stuck() && slot.State != jobs.SlotAvailable &&
			o.elapsed(markOf("trial", slot, slot.Version), u.HealthyDeadline) {
			p.failure = fmt.Sprintf("%s was not available after %s", slot.Name(), brief(u.HealthyDeadline)) + why(slot)
		}
	}
	switch {
	case left == 0:
		p.done = true
	case o.waits != "":
		p.after = true
	case o.gated && o.room <= 0 && unproven == 0 && !o.acted && !slices.ContainsFunc(o.members, member.begins):
		p.canaries = true
	case o.forbidden != "" && !moving:
		p.stuck = o.forbidden
	case stuck != nil && !moving:
		p.stuck = fmt.Sprintf("%s is %s", stuck.Name(), stuck.State) + why(stuck)
	case o.deploying() && o.elapsed(mark{what: "progress", group: o.group.Name, run: o.version.Number, n: left},
		u.ProgressDeadline):
		p.failure = fmt.Sprintf("group %s made no progress for %s", o.group.Name, brief(u.ProgressDeadline))
		if slow != nil {
			p.failure += fmt.Sprintf("; %s is %s", slow.Name(), slow.State) + why(slow)
		}
	}
	return p
}

// begins reports whether the slot is about to get its first instance of another version.
func (m member) begins() bool { return m.empty() && m.version != m.slot.Version }

func why(slot *jobs.Slot) string {
	if slot.Reason == "" {
		return ""
	}
	return ": " + slot.Reason
}

package job

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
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
	// trials is how many more available slots may be changed in service before these have passed their checks.
	trials int
	// forbidden says why a slot cannot follow a revert, or has drifted too far since the submission.
	forbidden string
}

// member is a slot that the group wants, with what is due for it.
type member struct {
	*step
	outdated bool
	update   *jobs.Change // to the job's version; nil if it has that, or no instance
	errand   *jobs.Change // for a wish, or nil
	move     *jobs.Change // for a drain, or nil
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
func (st *step) underway() bool { return isUnderway(st.status.State) }

func isUnderway(s jobs.SlotState) bool {
	return s == jobs.SlotPending || s == jobs.SlotStarting || s == jobs.SlotChanging
}

// ration lets a rationed repair begin if it is allowed and possible, and reports that. Otherwise it only records
// that the slot is unhealthy.
func (v *view) ration(st *step, allowed bool) bool {
	var err error
	if allowed {
		if _, err = v.guard.check(st.slot, st.slot.Version, st.status.Task); err == nil {
			return true
		}
	}
	st.status = st.slot.Status
	st.status.State, st.status.Reason = jobs.SlotUnhealthy, st.slot.Health.Failure
	if err != nil {
		st.keepGuest(err)
	}
	return false
}

// fill lets a slot without an instance get one of a version, unless one of its volumes is missing, or it may
// have a guest already.
func (v *view) fill(st *step, version uint64) {
	g := jobs.GetVersion(v.rd, v.job.Key, version).Group(st.slot.Group)
	if name := missingVolume(v.rd, st.slot, g); name != "" {
		st.status.State, st.status.Reason = jobs.SlotBlocked, fmt.Sprintf(volumeIsMissing, name)
	} else if o := st.slot.Rival(v.rd); o != nil {
		st.status.State, st.status.Reason = jobs.SlotBlocked, jobs.RivalReason(o)
	} else {
		st.action, st.version = create, version
	}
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

// surplus reports whether a slot goes when the deployment succeeds. It keeps its version until then.
func (o *rollout) surplus(m member) bool { return o.count.IsSurplus(m.slot.Index) }

func (o *rollout) frozen() bool { return slices.Contains(o.deployment.Frozen, o.group.Name) }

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
	if o.gated && o.frozen() {
		o.room = 0
	}
	repairs := max(1, o.group.Budget.MaxUnavailable.Of(o.count.Target()))
	o.trials = repairs
	for _, m := range o.members {
		if !m.outdated {
			o.room--
		}
		if !m.outdated && m.slot.Trial && !m.stuck() {
			o.trials--
		}
		if m.slot.Repairs > 0 && m.underway() && !m.rationed {
			repairs--
		}
	}
	slices.SortStableFunc(o.members, o.order)
	for _, m := range o.members {
		if m.rationed && o.ration(m.step, repairs > 0) {
			repairs--
		}
		switch {
		case m.empty():
			o.fillSlot(m)
		case m.status.State != m.slot.State && m.slot.State != jobs.SlotBlocked: // the next turn knows more
		case m.superseded || m.withdraws:
		case m.placing: // only its host shows whether it breaks the rules of another version
		case o.change(m, m.update):
		case o.change(m, m.errand):
		default:
			o.change(m, m.move)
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
		if slot.Task == jobs.NoTask && o.leaving(slot) {
			m.move = o.changeFor(slot, slot.Version, jobs.NoChange)
			m.move.Task, m.move.Wish = jobs.TaskMove, jobs.NoWish
		}
		if m.outdated && slot.Version > 0 && o.follows() {
			if !o.surplus(m) {
				m.update = o.updateFor(slot)
			}
			changes = changes || (o.regular(m) && o.changes(m))
		}
		o.members = append(o.members, m)
	}
	o.gated = (changes || o.frozen()) && o.deployment.Gates(o.group)
}

// updateFor returns the change that gives a slot the job's version, or nil if it has no instance or may not change.
func (o *rollout) updateFor(slot *jobs.Slot) *jobs.Change {
	d := changeOf(o.rd, o.job, slot, o.group, o.misplaced())
	if d == nil {
		return nil
	}
	class := d.class()
	switch {
	case o.deployment.Reverts:
		class = o.revertClass(slot, d)
	case class < jobs.Rebuild || slot.Wish == jobs.WishCorrection:
	case slot.Found != nil || sameGuest(slot.Spec(o.rd), o.group):
		class = d.inPlace() // it has drifted since the submission, so no plan has named the loss of its disks
	}
	if d.has("runner") && class < jobs.Replace { // its guest would not be what its version says
		o.forbidden = slot.Name() + " needs a new instance to gain or lose its command and files: run the job"
		return nil
	}
	if class > o.group.Update.Allow {
		o.forbidden = fmt.Sprintf("%s needs a %s, and allow is %q", slot.Name(), class, o.group.Update.Allow)
		return nil
	}
	c := o.changeFor(slot, o.version.Number, class)
	c.Reloads = d.has("program")
	c.Trial = c.Task != jobs.NoTask || slot.Task == jobs.TaskReplace ||
		!slices.Equal(slot.Spec(o.rd).Checks, o.group.Checks)
	return c
}

// changes reports whether the job's version gives a slot another guest than its own version does. A slot between
// two instances counts too, or a repair would take the place of a promotion.
func (o *rollout) changes(m member) bool {
	if m.update != nil && m.slot.Task != jobs.TaskReplace {
		return m.update.Task != jobs.NoTask
	}
	was := m.slot.Spec(o.rd)
	return !reflect.DeepEqual(was.Template, o.group.Template) || !reflect.DeepEqual(was.Networks, o.group.Networks) ||
		!slices.Equal(was.Volumes, o.group.Volumes) || was.ProgramDigest() != o.group.ProgramDigest()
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

// errand returns the change that a user wants for a slot, or nil.
func (o *rollout) errand(slot *jobs.Slot) *jobs.Change {
	if slot.InstanceID == "" || slot.Task != jobs.NoTask || slot.Wish == jobs.NoWish {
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
	case slot.Version != o.version.Number: // its update is the correction
		return nil
	case d.class() <= o.group.Update.Allow:
		return o.changeFor(slot, slot.Version, d.class())
	}
	return c // without a task if it has drifted further since the submission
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
		if m.slot.State == jobs.SlotAvailable && !o.surplus(m) {
			available++
		}
		disrupts := m.update != nil && m.update.Disrupts()
		underway = underway || m.underway() || disrupts || m.slot.Trial && o.deployment.Active()
		switch {
		case disrupts && o.deploying():
			updates++
		case m.errand != nil && m.errand.Task > jobs.TaskMove:
			errands++
		case m.move != nil:
			moves++
		}
	}
	if o.gated && updates > 0 {
		updates = o.group.Update.Canary
	}
	if available > o.group.Budget.Floor(o.count.Target()) {
		moves = 0
	}
	if covered > o.count.Extra && o.mostHostsLost() {
		covered = o.count.Extra
	}
	most := o.group.Budget.MaxSurge.Of(o.count.Target())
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
	case m.slot.Version == 0 && o.surplus(m) && o.deployment.Active():
		m.status.State, m.status.Reason = jobs.SlotPending, "it goes when the deployment has succeeded"
	case !m.outdated:
		o.fill(m.step, o.version.Number)
	case o.deploying() && o.room > 0 && !o.surplus(m) && o.takesVersion(m.slot):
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

// takesVersion reports whether an empty slot can get the job's version. If it cannot, it must not wait for that:
// its guest may have been deleted for a successor of its own version.
func (o *rollout) takesVersion(slot *jobs.Slot) bool {
	if slot.Version == 0 {
		return true
	}
	_, err := o.guard.check(slot, o.version.Number, jobs.TaskReplace)
	return err == nil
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
	if m.slot.Task == jobs.TaskReplace && m.slot.State != jobs.SlotBlocked { // fillSlot chooses its next version
		return false
	}
	onlyReloads := c.Reloads && c.Task < jobs.TaskMove
	if onlyReloads && m.status.Linger && m.slot.Task < jobs.TaskMove { // its balancers still drain it
		o.room--
		return true
	}
	// A change in service takes no budget, but its guest may fail its checks.
	risky := c.Trial && !c.Disrupts() && len(o.group.Checks) > 0 && m.slot.State == jobs.SlotAvailable
	if (risky && o.trials <= 0) || (c.Disrupts() && !o.budgets.Take(m.slot)) {
		return false
	}
	if err := o.check(m.slot, c); err != nil {
		if c.Disrupts() {
			o.budgets.Return(m.slot)
		}
		m.keepGuest(err)
		return false
	}
	if risky {
		o.trials--
	}
	if c == m.update {
		o.room, c.Trial = o.room-1, c.Trial || o.gated // a canary of an earlier version may need no change
	}
	if onlyReloads && m.slot.State == jobs.SlotAvailable && m.slot.Spec(o.rd).Drain() > 0 {
		c = &jobs.Change{Slot: m.slot.Ref(), Drains: true}
		c.Slot.Version = m.slot.Version
	}
	m.action, m.status = noAction, m.slot.Status // they were meant for the slot as it is
	o.request.Changes, o.acted = append(o.request.Changes, *c), true
	return true
}

// check returns why a slot cannot have a change. It gives the change the task that is possible.
func (o *rollout) check(slot *jobs.Slot, c *jobs.Change) error {
	task, err := o.guard.check(slot, c.Slot.Version, c.Task)
	if err != nil && c.Slot.Version != slot.Version && o.sparesDisks(slot) {
		task, err = jobs.TaskAdjust, nil // it keeps its flavor, and the rest is reverted
	}
	if err != nil {
		return err
	}
	c.Task = task
	return nil
}

package job

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// mark names a condition whose duration matters.
type mark struct {
	what  string
	run   uint64
	group string
	index int
	n     uint64 // a new value begins the duration again
}

func markOf(what string, s *jobs.Slot, n uint64) mark { return mark{what, s.Run, s.Group, s.Index, n} }

// view is a job at one moment. Its methods decide what follows from the state and from the ages of
// conditions, and ask the guard before a guest is taken away. They read no clock, and change nothing but the ages.
type view struct {
	rd         state.Reader
	job        *jobs.Job
	version    *jobs.Version
	deployment *jobs.Deployment // nil for a batch job
	resting    bool             // after a restore, a host may have a newer guest of any slot
	guard      *guard

	now, wall time.Time // by the leader's monotonic clock, and by that of users
	// before and since have the beginnings of the conditions that the last turn and this one have found.
	before, since map[mark]time.Time
	wake          time.Duration // until a decision is another one; 0 is never
}

// elapsed reports whether a condition has lasted for a time. It has ended if a turn does not ask for it.
func (v *view) elapsed(m mark, d time.Duration) bool {
	if d <= 0 {
		return true
	}
	begun, ok := v.before[m]
	if !ok {
		begun = v.now
	}
	v.since[m] = begun
	left := d - v.now.Sub(begun)
	v.wakeIn(left)
	return left <= 0
}

// isNew reports whether the last turn has not asked for a condition.
func (v *view) isNew(m mark) bool {
	_, known := v.before[m]
	v.since[m] = v.now
	return !known
}

func (v *view) wakeIn(d time.Duration) {
	if d > 0 && (v.wake == 0 || d < v.wake) {
		v.wake = d
	}
}

// action is a call of a service for a slot, or the end of its instance.
type action int

const (
	noAction action = iota
	vacate
	create
	start
	stop
	reboot
	rebuild
	resize
	confirmResize
	revertResize
	adjust  // makes the changes in place
	collect // keeps the logs
	remove
	release // deletes volumes and external ports
)

// step is what follows for a slot.
type step struct {
	slot   *jobs.Slot
	action action
	status jobs.Status // to record; with an action, after its success
	// version is that of a new instance, and change what adjust removes.
	version uint64
	change  *difference
	// aside marks an action whose refusal leaves the slot in service.
	aside bool
	// needsLog makes collect fail unless it has kept the logs.
	needsLog bool
	// rationed marks a repair of which a group has only a few at a time.
	rationed bool
	// withdraws says that the slot goes back to its Prior, instead of getting the status.
	withdraws bool
	// superseded says that the slot takes no further change until its present one is withdrawn.
	superseded bool
	// placing says that its instance waits for a host, so the state does not show how much room is left.
	placing bool

	err    error  // of the action
	log    []byte // the end of a console that collect could not keep
	logErr error  // why it could not
}

// decisions are all that follows for a job.
type decisions struct {
	steps   []*step              // of all slots that have not ended
	advance *jobs.AdvanceRequest // nil if the groups need nothing
	launch  *jobs.Run
}

// reconcile returns the decisions about a job. A settled slot gets its own status, and no action.
func (v *view) reconcile() (d decisions) {
	type groupKey struct {
		run  uint64
		name string
	}
	groups := map[groupKey][]*step{}
	for slot := range jobs.Slots(v.rd, v.job.Key) {
		next := &step{slot: slot, status: slot.Status}
		if !slot.Ended() && slot.State != jobs.SlotStopped {
			*next = situation{view: v, Slot: slot}.next()
			d.steps = append(d.steps, next)
		}
		groups[groupKey{slot.Run, slot.Group}] = append(groups[groupKey{slot.Run, slot.Group}], next)
	}
	switch {
	case v.resting:
		v.wakeIn(retryPause)
	case v.job.Goal != jobs.Running:
	case v.version.Batch:
		idle := !slices.ContainsFunc(d.steps, func(st *step) bool { return st.slot.InstanceID != "" })
		for run := range jobs.Runs(v.rd, v.job.Key) {
			v.execute(run, idle, func(group string) []*step { return groups[groupKey{run.Number, group}] })
		}
		d.launch = v.launch()
	default:
		d.advance = v.deploy(func(group string) []*step { return groups[groupKey{0, group}] })
	}
	return d
}

// mostHostsLost reports whether more hosts are down than up. They are likely to return then.
func (v *view) mostHostsLost() bool {
	lead := 0
	for h := range instances.Hosts(v.rd) {
		if h.Status == instances.HostUp {
			lead++
		} else if h.Status == instances.HostDown && !h.Left && h.Fence == nil {
			lead--
		}
	}
	return lead < 0
}

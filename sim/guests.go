package sim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// guests has the truth about all hypervisors, which no server or client has.
type guests struct {
	mu   sync.Mutex
	byID map[structs.InstanceID]*copies

	backup atomic.Uint64 // index of the backup that was sent for a restore, or 0
	// declaredOff has the hosts that lost their lease while they were forced down. The cluster then
	// takes the operator's word that they are off, which is wrong in this simulation.
	declaredOff sync.Map
}

// copies are the guests of one instance.
type copies struct {
	power    map[structs.HostID]driver.PowerState
	slot     string   // the name that a driver got for a guest of a job, or ""
	built    bool     // a user has seen the instance after its build
	givenUp  bool     // a user has asked for an operation that discards the disks
	moves    []uint64 // indexes of the steps of operations that create or remove guests
	inFlight bool     // a live migration runs, or ran until a restore
}

// restoreGap is the least number of indexes that a restore skips.
const restoreGap = 1_000_000_000

// rewound reports whether a restore has made the cluster forget where the guests are. An operator must
// adopt them then.
func (g *guests) rewound(c *copies) bool {
	backup := g.backup.Load()
	return backup != 0 && slices.ContainsFunc(c.moves, func(i uint64) bool { return backup < i && i < restoreGap })
}

// forgotten reports whether a restore may have left a guest that no slot can wait for: its instance was
// created after the backup, or it arrives from a live migration after its host has listed its guests.
func (g *guests) forgotten(c *copies) bool {
	return g.rewound(c) && (c.inFlight || slices.Min(c.moves) > g.backup.Load())
}

// note records the changes of the state that limit the invariants of guests.
func (g *guests) note(batch []event.Event) {
	for _, e := range batch {
		if h, ok := e.Entity.(*instances.Host); ok && h.ForcedDown && h.Status == instances.HostDown {
			g.declaredOff.Store(h.ID, true)
		}
		if ins, ok := e.Entity.(*instances.Instance); ok && ins.ProjectID == jobProject && !ins.LaunchedAt.IsZero() {
			g.update(ins.ID, func(c *copies) { c.built = true })
		}
		op, ok := e.Entity.(*instances.Operation)
		if ok && (op.SourceID != "" || op.Kind == instances.OpBuild || op.Kind == instances.OpDelete) {
			g.update(op.InstanceID, func(c *copies) { c.moves = append(c.moves, op.ModifyIndex) })
		}
		if ok && op.Kind == instances.OpLiveMigrate && op.ModifyIndex < restoreGap {
			g.update(op.InstanceID, func(c *copies) { c.inFlight = !op.Status.Final() })
		}
	}
}

// update calls f with the copies of an instance.
func (g *guests) update(id structs.InstanceID, f func(*copies)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byID == nil {
		g.byID = map[structs.InstanceID]*copies{}
	}
	if g.byID[id] == nil {
		g.byID[id] = &copies{power: map[structs.HostID]driver.PowerState{}}
	}
	f(g.byID[id])
}

var powerNames = map[driver.PowerState]string{driver.PowerNoState: "missing", driver.PowerRunning: "running",
	driver.PowerPaused: "paused", driver.PowerShutdown: "off", driver.PowerCrashed: "crashed"}

// runs counts a paused guest, because it has its disks open.
func runs(p driver.PowerState) bool { return p == driver.PowerRunning || p == driver.PowerPaused }

// guestChanged checks the invariants of guests at the moment of each change. st is nil after a removal.
func (w *world) guestChanged(host structs.HostID, id structs.InstanceID, st *driver.InstanceStatus) {
	w.guests.update(id, func(c *copies) {
		before, existed := c.power[host]
		switch {
		case st == nil && existed:
			delete(c.power, host)
			w.trace.printf(string(host), "guest %s is gone", id)
			if len(c.power) == 0 && c.built && !c.givenUp {
				w.verify(noGuestLost, fmt.Errorf("%s has destroyed the only guest of %s", host, id))
			}
		case st != nil && (!existed || before != st.Power):
			c.power[host] = st.Power
			w.trace.printf(string(host), "guest %s is %v, generation %d", id, powerNames[st.Power], st.Generation)
			for other, power := range c.power {
				_, declaredOff := w.guests.declaredOff.Load(other)
				if other != host && runs(power) && runs(st.Power) && !declaredOff {
					w.verify(oneRunningGuest, fmt.Errorf("%s runs on %s and on %s", id, other, host))
				}
			}
			if c.slot != "" && runs(st.Power) {
				w.verify(oneGuestInSlot, w.guests.aloneLocked(id, host))
			}
		}
	})
}

// aloneLocked returns an error if another instance in the slot of a running guest has one, too.
func (g *guests) aloneLocked(id structs.InstanceID, host structs.HostID) error {
	c := g.byID[id]
	for otherID, other := range g.byID {
		if otherID == id || other.slot != c.slot || g.forgotten(c) || g.forgotten(other) {
			continue
		}
		for otherHost, power := range other.power {
			if _, declaredOff := g.declaredOff.Load(otherHost); runs(power) && !declaredOff {
				return fmt.Errorf("%s runs as %s on %s, and as %s on %s", c.slot, otherID, otherHost, id, host)
			}
		}
	}
	return nil
}

// match returns an error if the hypervisors differ from the state of an idle cluster.
func (g *guests) match(r state.Reader) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for id, c := range g.byID {
		ins := instances.GetInstance(r, id)
		if ins == nil || g.rewound(c) {
			continue
		}
		for host, power := range c.power {
			if runs(power) && (ins.Deleted() || host != ins.HostID) && instances.GetOrphan(r, id, host) == nil {
				return fmt.Errorf("%s, but its guest runs on %s", describe(ins), host)
			}
		}
		if on := runs(c.power[ins.HostID]); ins.VM == instances.VMActive && !on || ins.VM == instances.VMStopped && on {
			return fmt.Errorf("%s, but its guest is %v", describe(ins), powerNames[c.power[ins.HostID]])
		}
	}
	return nil
}

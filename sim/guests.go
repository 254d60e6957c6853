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
	mu        sync.Mutex
	byID      map[structs.InstanceID]*copies
	hostIndex map[structs.HostID]uint64 // of the last change that noteHost has seen

	backup atomic.Uint64 // index of the backup that was sent for a restore, or 0
}

// copies are the guests of one instance.
type copies struct {
	power map[structs.HostID]driver.PowerState
	// content has the data of each guest. It is set before a guest appears, and stays after its removal.
	content map[structs.HostID]content
	leaving content  // of the guest that a migration has last read
	slot    string   // the name that a driver got for a guest of a job, or ""
	built   bool     // a user has seen the instance after its build
	givenUp bool     // a user has asked for an operation that discards the disks
	moves   []uint64 // indexes of the steps of operations that create or remove guests
	// declaredOff has the hosts that lost their lease while they were forced down, until their guest of the
	// instance is gone, or the state gives it back to them. The cluster takes the operator's word that such a host is
	// off, which is wrong in this simulation.
	declaredOff map[structs.HostID]bool
}

// restoreGap is the least number of indexes that a restore skips.
const restoreGap = 1_000_000_000

// rewound reports whether a restore has made the cluster forget where the guests are. An operator must
// adopt them then.
func (g *guests) rewound(c *copies) bool {
	backup := g.backup.Load()
	return backup != 0 && slices.ContainsFunc(c.moves, func(i uint64) bool { return backup < i && i < restoreGap })
}

// note records the changes of the state that limit the invariants of guests.
func (g *guests) note(r state.Reader, batch []event.Event) {
	for _, e := range batch {
		if h, ok := e.Entity.(*instances.Host); ok {
			g.noteHost(r, h)
		}
		if ins, ok := e.Entity.(*instances.Instance); ok && ins.ProjectID == jobProject && !ins.LaunchedAt.IsZero() {
			g.update(ins.ID, func(c *copies) { c.built = true })
		}
		op, ok := e.Entity.(*instances.Operation)
		if ok && (op.SourceID != "" || op.Kind == instances.OpBuild || op.Kind == instances.OpDelete) {
			g.update(op.InstanceID, func(c *copies) { c.moves = append(c.moves, op.ModifyIndex) })
		}
	}
}

// noteHost begins or ends the excuse for the guests of a host that is wrongly declared off.
func (g *guests) noteHost(r state.Reader, h *instances.Host) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if h.ModifyIndex <= g.hostIndex[h.ID] { // another server has had this change
		return
	}
	g.hostIndex[h.ID] = h.ModifyIndex
	for id, c := range g.byID {
		ins := instances.GetInstance(r, id)
		_, has := c.power[h.ID]
		switch placed := ins != nil && !ins.Deleted() && ins.HostID == h.ID; {
		case h.ForcedDown && h.Status == instances.HostDown:
			c.declaredOff[h.ID] = c.declaredOff[h.ID] || has || placed
		case h.Status == instances.HostUp && placed && ins.OperationID == "":
			delete(c.declaredOff, h.ID)
		}
	}
}

// update calls f with the copies of an instance.
func (g *guests) update(id structs.InstanceID, f func(*copies)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byID[id] == nil {
		g.byID[id] = &copies{power: map[structs.HostID]driver.PowerState{}, declaredOff: map[structs.HostID]bool{},
			content: map[structs.HostID]content{}}
	}
	f(g.byID[id])
}

// expect sets the content of the next guest of an instance on a host. A guest that exists keeps its content, because
// the driver refuses to replace it.
func (c *copies) expect(host structs.HostID, data content) {
	if _, exists := c.power[host]; !exists {
		c.content[host] = data
	}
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
			delete(c.declaredOff, host)
			w.trace.printf(string(host), "guest %s is gone", id)
			if len(c.power) == 0 && c.built && !c.givenUp {
				w.verify(noGuestLost, fmt.Errorf("%s has destroyed the only guest of %s", host, id))
			}
		case st != nil && (!existed || before != st.Power):
			c.power[host] = st.Power
			w.trace.printf(string(host), "guest %s is %v, generation %d", id, powerNames[st.Power], st.Generation)
			if runs(st.Power) {
				w.verifyAloneLocked(id, host)
			}
		}
	})
}

// verifyAloneLocked checks that neither the instance of a running guest nor its slot has another.
func (w *world) verifyAloneLocked(id structs.InstanceID, host structs.HostID) {
	slot := w.guests.byID[id].slot
	for otherID, other := range w.guests.byID {
		if otherID != id && (slot == "" || other.slot != slot) {
			continue
		}
		for otherHost, power := range other.power {
			switch {
			case !runs(power), otherID == id && otherHost == host:
			case other.declaredOff[otherHost]:
				w.trace.printf("EXCUSED", "%s runs on %s, which an operator has declared off", otherID, otherHost)
			case otherID == id:
				w.verify(oneRunningGuest, fmt.Errorf("%s runs on %s and on %s", id, otherHost, host))
			default:
				w.verify(oneGuestInSlot,
					fmt.Errorf("%s runs as %s on %s, and as %s on %s", slot, otherID, otherHost, id, host))
			}
		}
	}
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

package volumes

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Remnant is the data or the processes that a host may still have of a volume in which it is no
// longer involved. The record stays until the host reports their removal.
type Remnant struct {
	structs.Meta
	HostID     structs.HostID   `codec:"h"`
	VolumeID   structs.VolumeID `codec:"v"`
	Store      string           `codec:"st"`
	Generation uint64           `codec:"g"`
	// Shared is that of a deleted volume in a shared store, for the one host that removes its data.
	Shared string `codec:"sh,omitempty"`
}

var remnantTable = state.NewTable("volume_remnants", func(v *Remnant) []string {
	return []string{string(v.HostID), string(v.VolumeID)}
})

// Remnants iterates over the remnants of a host.
func Remnants(r state.Reader, h structs.HostID) iter.Seq[*Remnant] {
	return remnantTable.Scan(r, "id", string(h))
}

// leaveRemnants records the hosts that leave the layout of a volume, and forgets the remnants of
// those that join it. Either state of the volume may be nil.
func leaveRemnants(tx *state.Txn, before, after *Volume) {
	var old, involved []structs.HostID
	var generation uint64
	if before != nil {
		old, generation = before.Involved(), before.Generation
	}
	if after != nil {
		involved, generation = after.Involved(), after.Generation
	}
	for _, h := range old {
		if !slices.Contains(involved, h) && GetStore(tx, h, before.Store) != nil {
			m := &Remnant{HostID: h, VolumeID: before.ID, Store: before.Store, Generation: generation}
			if after == nil && h == before.Engine {
				m.Shared = before.Shared
			}
			remnantTable.Put(tx, m)
		}
	}
	for _, h := range involved {
		if before != nil && !slices.Contains(old, h) {
			remnantTable.Delete(tx, string(h), string(after.ID))
		}
	}
}

// layout returns the layout with which the host removes the remnant.
func (m *Remnant) layout() Layout {
	l := Layout{ID: m.VolumeID, Store: m.Store, Generation: m.Generation}
	if m.Shared != "" {
		l.Shared, l.Engine = m.Shared, m.HostID
	}
	return l
}

// forgetRemnants deletes the remnants of a host that has no stores any more. Another host removes the
// data that is left in a shared store.
func forgetRemnants(tx *state.Txn, host structs.HostID) {
	for _, old := range slices.Collect(Remnants(tx, host)) {
		remnantTable.Delete(tx, string(host), string(old.VolumeID))
		if s := sharedWorker(tx, old.Store); s != nil && old.Shared == s.Shared {
			m := *old
			m.HostID = s.HostID
			remnantTable.Put(tx, &m)
		}
	}
}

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
			remnantTable.Put(tx, &Remnant{HostID: h, VolumeID: before.ID, Store: before.Store, Generation: generation})
		}
	}
	for _, h := range involved {
		if before != nil && !slices.Contains(old, h) {
			remnantTable.Delete(tx, string(h), string(after.ID))
		}
	}
}

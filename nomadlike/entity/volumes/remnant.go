package volumes

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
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
	// Shared is that of a volume that has left a shared store, for the one host that removes its data.
	Shared string `codec:"sh,omitempty"`
	// Further says that the host had a remnant of the volume in another store when this one was made.
	Further bool `codec:"f,omitempty"`
	// Renewed is Layout.Renewed. The host sets an older copy aside instead of deleting it.
	Renewed uint64 `codec:"rn,omitempty" since:"19"`
}

var remnantTable = state.NewTable("volume_remnants", func(v *Remnant) []string {
	return []string{string(v.HostID), v.name()}
})

// name tells the remnants of a host apart.
func (m *Remnant) name() string {
	if m.Further {
		return string(m.VolumeID) + "/" + m.Store
	}
	return string(m.VolumeID)
}

// getRemnant returns the remnant of a volume in a store of a host, or nil. The store "" is that of the
// first one.
func getRemnant(r state.Reader, h structs.HostID, id structs.VolumeID, store string) *Remnant {
	if m := remnantTable.Get(r, string(h), string(id)); store == "" || m != nil && m.Store == store {
		return m
	}
	return remnantTable.Get(r, string(h), (&Remnant{VolumeID: id, Store: store, Further: true}).name())
}

// volumeRemnants returns the remnants of a volume in all stores of a host.
func volumeRemnants(r state.Reader, h structs.HostID, id structs.VolumeID) (all []*Remnant) {
	for m := range state.ScanWithin(remnantTable, r, "id", []string{string(h)}, string(id)) {
		if !strings.HasPrefix(m.name(), string(id)) {
			break
		} else if m.VolumeID == id {
			all = append(all, m)
		}
	}
	return all
}

func putRemnant(tx *state.Txn, m *Remnant) {
	m.Further = getRemnant(tx, m.HostID, m.VolumeID, "") != nil
	if old := getRemnant(tx, m.HostID, m.VolumeID, m.Store); old != nil {
		m.Further = old.Further
	}
	remnantTable.Put(tx, m)
}

func deleteRemnant(tx *state.Txn, h structs.HostID, id structs.VolumeID, store string) {
	if m := getRemnant(tx, h, id, store); m != nil {
		remnantTable.Delete(tx, string(h), m.name())
	}
}

// Remnants iterates over the remnants of a host.
func Remnants(r state.Reader, h structs.HostID) iter.Seq[*Remnant] {
	return remnantTable.Scan(r, "id", string(h))
}

// leaveRemnants records the hosts that leave the layout of a volume, and forgets the remnants of
// those that join it. Either state of the volume may be nil.
func leaveRemnants(tx *state.Txn, before, after *Volume) {
	var old, involved []structs.HostID
	var generation, renewed uint64
	if before != nil {
		old, generation = before.Involved(), before.Generation
	}
	if after != nil {
		involved = after.Involved()
		generation, renewed = after.Generation, after.Renewed
	}
	for _, h := range old {
		if !slices.Contains(involved, h) && GetStore(tx, h, before.Store) != nil {
			m := &Remnant{HostID: h, VolumeID: before.ID, Store: before.Store, Generation: generation,
				Renewed: renewed}
			if after == nil && h == before.Engine {
				m.Shared = before.Shared
			}
			putRemnant(tx, m)
		}
	}
	for _, h := range involved {
		if before != nil && !slices.Contains(old, h) {
			deleteRemnant(tx, h, after.ID, after.Store)
		}
	}
}

// waits reports whether the host must not remove the remnant yet, because that could destroy data.
func (m *Remnant) waits(r state.Reader) bool {
	if m.Shared != "" {
		return backups.AwaitsTakeOver(r)
	}
	s := GetStore(r, m.HostID, m.Store)
	return m.Renewed != 0 && s != nil && s.Outdated
}

// layout returns the layout with which the host removes the remnant.
func (m *Remnant) layout() Layout {
	l := Layout{ID: m.VolumeID, Store: m.Store, Generation: m.Generation, Renewed: m.Renewed}
	if m.Shared != "" {
		l.Shared, l.Engine = m.Shared, m.HostID
	}
	return l
}

// passRemnants must be called when a host has gained or lost access to a shared store. It gives the
// removal of data to hosts that reach the storage. If no host does, the remnant waits with an empty
// HostID.
func passRemnants(tx *state.Txn, host structs.HostID) {
	for _, old := range slices.AppendSeq(slices.Collect(Remnants(tx, "")), Remnants(tx, host)) {
		if old.Shared == "" || reachesStorage(tx, old.HostID, old.Store) {
			continue
		}
		left, passed := *old, *old
		left.Shared, passed.HostID = "", ""
		if s := sharedWorker(tx, old.Store); s != nil && s.Shared == old.Shared {
			passed.HostID = s.HostID
		}
		if GetStore(tx, old.HostID, old.Store) != nil { // the host may have a process of the volume
			remnantTable.Put(tx, &left)
		} else {
			deleteRemnant(tx, old.HostID, old.VolumeID, old.Store)
		}
		putRemnant(tx, &passed)
	}
}

package backups

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Kinds of unknown data.
const (
	UnknownImages  = "images" // also Cinder's backups, and the disks of shelved instances
	UnknownObjects = "objects"
	UnknownVolume  = "volume"
)

// Unknown is data that a server, bucket or host has and the state does not name, as after the restore of an older
// state. That state may be the wrong one, so the data stays until an operator deletes it.
type Unknown struct {
	structs.Meta
	ID   string `codec:"id"`
	Kind string `codec:"k"`
	// Place names the server, the image store or the host's volume store.
	Place string `codec:"p"`
	Files int    `codec:"n"`
	Bytes int64  `codec:"b"`
	// Volume is nil for the other kinds.
	Volume *UnknownCopy `codec:"v,omitempty"`
	// Delete says that an operator has asked for the deletion.
	Delete bool `codec:"d,omitempty"`
}

// UnknownCopy is the data of a volume in a store of a host.
type UnknownCopy struct {
	HostID     structs.HostID   `codec:"h"`
	Store      string           `codec:"st"`
	VolumeID   structs.VolumeID `codec:"v"`
	Generation uint64           `codec:"g"`
	SizeGiB    int64            `codec:"sz"`
}

var unknownTable = state.NewTable("unknown_data", func(v *Unknown) []string { return []string{v.ID} })

// GetUnknown returns a record of unknown data, or nil.
func GetUnknown(r state.Reader, id string) *Unknown { return unknownTable.Get(r, id) }

// AllUnknown iterates over the records of unknown data, by id. Some may be outdated: see volumes.UnknownData.
func AllUnknown(r state.Reader) iter.Seq[*Unknown] { return unknownTable.All(r) }

// PutUnknown writes a record, or removes it if it has no files.
func PutUnknown(tx *state.Txn, v *Unknown) {
	if v.Files == 0 {
		unknownTable.Delete(tx, v.ID)
		return
	}
	unknownTable.Put(tx, v)
}

// forgetUnknown removes all records. Those in a restored state, and its deletions, were about other data.
func forgetUnknown(tx *state.Txn) {
	for _, v := range slices.Collect(AllUnknown(tx)) {
		unknownTable.Delete(tx, v.ID)
	}
}

// ReportUnknown records how much unknown data of images or objects a place has.
var ReportUnknown = fsm.RegisterOnce(1103, "unknown-data-report", func(tx *state.Txn, v *Unknown) (fsm.None, error) {
	old := GetUnknown(tx, v.ID)
	v.Delete = old != nil && old.Delete
	PutUnknown(tx, v)
	return fsm.None{}, nil
}).Since(fsm.FormatKeeping)

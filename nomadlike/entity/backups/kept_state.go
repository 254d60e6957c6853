package backups

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// KeptState is a state that a restore has replaced. It is a snapshot file among the blobs of the servers, and stays
// until an operator deletes it.
type KeptState struct {
	structs.Meta
	ID         string       `codec:"id"`
	SHA512     string       `codec:"sha"`
	Size       int64        `codec:"sz"` // bytes
	Passphrase string       `codec:"pw" json:"-"`
	SavedAt    structs.Time `codec:"at"`
	Instances  int          `codec:"n"`
}

var keptStateTable = state.NewTable("kept_states", func(v *KeptState) []string { return []string{v.ID} })

// GetKeptState returns a kept state, or KindNotFound.
func GetKeptState(r state.Reader, id string) (*KeptState, error) {
	if v := keptStateTable.Get(r, id); v != nil {
		return v, nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "the servers keep no state %.80q: see `kilonova operator "+
		"snapshot list`", id)
}

// KeptStates iterates over the kept states, by id.
func KeptStates(r state.Reader) iter.Seq[*KeptState] { return keptStateTable.All(r) }

// SetKeptStates replaces all kept states. They belong to the servers, so a restore carries them over.
func SetKeptStates(tx *state.Txn, all []*KeptState) {
	for _, v := range slices.Collect(KeptStates(tx)) {
		keptStateTable.Delete(tx, v.ID)
	}
	for _, v := range all {
		keptStateTable.Put(tx, new(*v))
	}
}

// KeepState adds a kept state.
var KeepState = fsm.RegisterOnce(1101, "kept-state-add", func(tx *state.Txn, v *KeptState) (fsm.None, error) {
	keptStateTable.Put(tx, v)
	return fsm.None{}, nil
}).Since(fsm.FormatKeeping)

// IDRequest names a record.
type IDRequest struct {
	ID string `codec:"id"`
}

// DeleteKeptState removes a kept state. The servers then remove its file.
var DeleteKeptState = fsm.RegisterOnce(1102, "kept-state-delete", func(tx *state.Txn, r *IDRequest) (fsm.None, error) {
	_, err := GetKeptState(tx, r.ID)
	if err == nil {
		keptStateTable.Delete(tx, r.ID)
	}
	return fsm.None{}, err
}).Since(fsm.FormatKeeping)

package backups

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Saved is the last backup of the state. There is at most one record.
type Saved struct {
	structs.Meta
	At structs.Time `codec:"at"`
}

const lastKey = "last"

var savedTable = state.NewTable("state_backups", func(*Saved) []string { return []string{lastKey} })

// Last returns the time of the last backup, or 0.
func Last(r state.Reader) structs.Time {
	if s := savedTable.Get(r, lastKey); s != nil {
		return s.At
	}
	return 0
}

// Record replaces the record of the last backup.
var Record = fsm.RegisterOnce(900, "state-backup-record", func(tx *state.Txn, s *Saved) (fsm.None, error) {
	savedTable.Put(tx, s)
	return fsm.None{}, nil
}).Since(fsm.FormatOwners)

package backups

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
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

// Last returns when the state was last saved, to a file or with a backup of the cloud, or 0. It ignores dates after
// notAfter, which a wrong clock has written.
func Last(r state.Reader, notAfter structs.Time) (at structs.Time) {
	if s := savedTable.Get(r, lastKey); s != nil && s.At <= notAfter {
		at = s.At
	}
	for b := range OfSource(r, settings.GetClusterSettings(r).ClusterID) {
		if b.Status == Available && b.CreatedAt <= notAfter {
			return max(at, b.CreatedAt)
		}
	}
	return at
}

// Record replaces the record of the last backup.
var Record = fsm.RegisterOnce(900, "state-backup-record", func(tx *state.Txn, s *Saved) (fsm.None, error) {
	savedTable.Put(tx, s)
	return fsm.None{}, nil
})

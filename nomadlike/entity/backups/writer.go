package backups

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Writer dates the history that began with a restore of the state. Of two clouds with the same id, the one
// with the later date writes to the targets. There is at most one record.
type Writer struct {
	structs.Meta
	Offset uint64       `codec:"o"` // state.IndexOffset of the history; the state sets it
	Since  structs.Time `codec:"s"`
}

var writerTable = state.NewTable("backup_writers", func(*Writer) []string { return []string{lastKey} })

// RestoredAt returns the date of the state's history, which is 0 if the state was never restored. It returns
// false if DateHistory has yet to set it.
func RestoredAt(r state.Reader) (structs.Time, bool) {
	w := writerTable.Get(r, lastKey)
	if w == nil {
		return 0, state.IndexOffset(r) == 0
	}
	return w.Since, w.Offset == state.IndexOffset(r)
}

// DateHistory dates a history that has no date, and returns the date.
var DateHistory = fsm.Register(989, "backup-date-history", func(tx *state.Txn, w *Writer) (structs.Time, error) {
	prior, dated := RestoredAt(tx)
	if dated {
		return prior, nil
	}
	w.Offset, w.Since = state.IndexOffset(tx), max(w.Since, prior+1) // the clock may be behind
	writerTable.Put(tx, w)
	return w.Since, nil
}).Since(fsm.FormatOwners)

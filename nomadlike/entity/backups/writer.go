package backups

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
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
	// Waiting is set from a restore of the state until TakeOver.
	Waiting bool `codec:"w,omitempty" since:"19"`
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

// DateHistory dates a history that has no date, and returns the date. Only restores before fsm.FormatKeeping leave
// such a history without waiting for TakeOver.
var DateHistory = fsm.Register(989, "backup-date-history", func(tx *state.Txn, w *Writer) (structs.Time, error) {
	prior, dated := RestoredAt(tx)
	if dated || AwaitsTakeOver(tx) {
		return prior, nil
	}
	w.Offset, w.Since = state.IndexOffset(tx), max(w.Since, prior+1) // the clock may be behind
	writerTable.Put(tx, w)
	return w.Since, nil
})

// AwaitsTakeOver reports whether the state was restored, and no operator has said since that this is the real
// cloud. It may be a copy for practice, so it only reads its targets and external services, pushes no names, and
// deletes nothing in image buckets and shared stores.
func AwaitsTakeOver(r state.Reader) bool {
	w := writerTable.Get(r, lastKey)
	return w != nil && w.Waiting
}

// ErrAwaitsTakeOver is the answer of a restored cloud to a change of a backup target or an external service.
var ErrAwaitsTakeOver = structs.Errorf(structs.KindConflict, "this cloud was restored, and only reads its backup "+
	"targets and external services: if it is the real cloud, an administrator runs `kilonova operator take-over`")

// Restored makes a restored state wait for TakeOver, and for new reports of unknown data.
func Restored(tx *state.Txn) {
	if !settings.Reached(tx, fsm.FormatKeeping) {
		return
	}
	forgetUnknown(tx)
	since, _ := RestoredAt(tx)
	writerTable.Put(tx, &Writer{Since: since, Waiting: true})
}

// TakeOver ends AwaitsTakeOver, and gives the history a date that is not before since.
func TakeOver(tx *state.Txn, since structs.Time) {
	prior, _ := RestoredAt(tx)
	writerTable.Put(tx, &Writer{Offset: state.IndexOffset(tx), Since: max(since, prior+1)})
}

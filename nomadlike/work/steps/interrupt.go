package steps

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Interrupt fails the present step of running work without a retry or another placement. It also
// undoes the later steps of the same run, because their host begins them without waiting.
func (w Work) Interrupt(o Outcome, now structs.Time) Decision {
	last := w.position() + max(0, len(w.Run())-1)
	w.record(o, now)
	w.Signal, w.Error, w.ErrorKind = Abort, o.Error, o.ErrorKind
	return w.undoFrom(last, now)
}

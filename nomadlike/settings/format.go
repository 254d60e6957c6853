package settings

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Reached reports whether the cluster uses format f or a newer one. A command whose rule changed
// with f applies the old rule until then, also when the log is replayed.
func Reached(r state.Reader, f fsm.Format) bool { return GetClusterSettings(r).Format >= f }

// FormatRaiseRequest makes the cluster use a newer format. The leader proposes it when every server
// can apply that format.
type FormatRaiseRequest struct {
	Format fsm.Format `codec:"f"`
}

// FormatRaise raises the cluster's format, and never lowers it.
var FormatRaise = fsm.Register(170, "format-raise", func(tx *state.Txn, r *FormatRaiseRequest) (fsm.None, error) {
	if s := *GetClusterSettings(tx); s.Format < r.Format {
		s.Format = r.Format
		PutClusterSettings(tx, &s)
	}
	return fsm.None{}, nil
}).Since(fsm.FormatTrust)

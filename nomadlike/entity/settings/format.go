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

// conversion brings the records of a domain to a format.
type conversion struct {
	format  fsm.Format
	convert func(*state.Txn)
}

var conversions []conversion

// OnFormat registers a function that the state machine calls once, when the cluster reaches format f.
// It must be called from init.
func OnFormat(f fsm.Format, convert func(*state.Txn)) {
	conversions = append(conversions, conversion{f, convert})
}

// Convert brings records of the format old to the format of the cluster.
func Convert(tx *state.Txn, old fsm.Format) {
	for _, c := range conversions {
		if old < c.format && Reached(tx, c.format) {
			c.convert(tx)
		}
	}
}

// FormatRaise raises the cluster's format, and never lowers it.
var FormatRaise = fsm.Register(170, "format-raise", func(tx *state.Txn, r *FormatRaiseRequest) (fsm.None, error) {
	if s := *GetClusterSettings(tx); s.Format < r.Format {
		old := s.Format
		s.Format = r.Format
		PutClusterSettings(tx, &s)
		Convert(tx, old)
	}
	return fsm.None{}, nil
})

package regions

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Hold says that this region keeps its copy of the shared tables, because the original went back. It ends with the
// next Replicate or Promote.
type Hold struct {
	structs.Meta
	RestoreID string `codec:"restore"` // LastRestore of the original
	Epoch     uint64 `codec:"epoch"`   // of the original, which a promotion of this region must pass
	Reason    string `codec:"reason"`  // names what this region would lose
	Accepted  bool   `codec:"ok,omitempty"`
}

var holdTable = state.NewTable("identity_hold", func(*Hold) []string { return []string{only} })

// GetHold returns the hold of this region, or nil.
func GetHold(r state.Reader) *Hold { return holdTable.Get(r, only) }

// MustHold reports whether this region needs an operator's consent to copy the tables that have the record source.
// losesProject says that they lack a project of this region.
func MustHold(r state.Reader, source *Federation, losesProject bool) bool {
	own := GetFederation(r)
	claim := source.Version.Compare(own.Version)
	if Followed(r) == "" || own.Version.Pending() || claim < 0 { // Replicate refuses a weaker claim
		return false
	}
	hold := GetHold(r)
	if hold != nil && hold.Accepted && hold.RestoreID == source.LastRestore() {
		return false
	}
	for _, restore := range source.Restores {
		switch {
		case slices.Contains(own.Restores, restore) || restore.To.Includes(own.Version):
		case restore.Cause == byStart && len(own.Restores) == 0: // an older log format has dropped them
		case restore.Cause != byPromotion || losesProject:
			return true
		}
	}
	// The source is from before the last record of this copy, or has dropped records that this region never saw.
	unrelated := len(own.Restores) > 0 && !slices.Contains(source.Restores, own.Restores[len(own.Restores)-1])
	if claim > 0 {
		return unrelated && losesProject
	}
	return unrelated || hold != nil || source.Version.Serial < own.Version.Serial
}

// HoldPut stores a hold. The error is structs.IsChanged unless its ModifyIndex is that of the stored one, or 0 for
// none, and in a region that was promoted meanwhile.
var HoldPut = fsm.RegisterOnce(881, "identity-hold", func(tx *state.Txn, h *Hold) (fsm.None, error) {
	old := cmp.Or(GetHold(tx), &Hold{})
	if old.ModifyIndex != h.ModifyIndex || Followed(tx) == "" {
		return fsm.None{}, structs.Changedf("the hold of region %s has changed meanwhile", Own(tx))
	}
	holdTable.Put(tx, h)
	return fsm.None{}, nil
}).Since(fsm.FormatOwners)

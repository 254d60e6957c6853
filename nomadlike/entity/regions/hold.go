package regions

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// keptRestores limits Federation.Restores.
const keptRestores = 64

// Restore records that the authoritative region went back to a version. Version.Serial alone cannot show that: it
// may have passed its old value when another region next compares it.
type Restore struct {
	ID string  `codec:"id"`
	To Version `codec:"to"`
}

// Restored adds a Restore to a state that has just been restored, if it is that of the authoritative region. id
// must differ between two restores of one snapshot.
func Restored(tx *state.Txn, id string) {
	if GetFederation(tx) == nil || Followed(tx) != "" || !settings.Reached(tx, fsm.FormatOwners) {
		return
	}
	f := *GetFederation(tx)
	all := append(slices.Clone(f.Restores), Restore{ID: id, To: f.Version})
	f.Restores = all[max(0, len(all)-keptRestores):]
	federationTable.Put(tx, &f)
}

// LastRestore returns the id of the newest Restore, or "".
func (f *Federation) LastRestore() string {
	if len(f.Restores) == 0 {
		return ""
	}
	return f.Restores[len(f.Restores)-1].ID
}

// Hold says that this region keeps its copy of the shared tables, because the original went back. It ends with the
// next Replicate or Promote.
type Hold struct {
	structs.Meta
	RestoreID string `codec:"restore"` // LastRestore of the original
	Reason    string `codec:"reason"`  // names what this region would lose
	Accepted  bool   `codec:"ok,omitempty"`
}

var holdTable = state.NewTable("identity_hold", func(*Hold) []string { return []string{only} })

// GetHold returns the hold of this region, or nil.
func GetHold(r state.Reader) *Hold { return holdTable.Get(r, only) }

// MustHold reports whether this region needs an operator's consent to copy the tables that have the record source.
func MustHold(r state.Reader, source *Federation) bool {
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
		if !slices.Contains(own.Restores, restore) && !restore.To.Includes(own.Version) {
			return true
		}
	}
	// Servers that start from old disks record no restore, and their serial soon catches up.
	return claim == 0 && (hold != nil || source.Version.Serial < own.Version.Serial)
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

package regions

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Revocations is the shared table to which every region adds, and from which each removes its expired rows itself.
const Revocations = "revocations"

var identityTables = sync.OnceValue(state.TablesOf[identities.User])

// Shared returns the names of the tables that all regions have in common.
func (f *Federation) Shared() []string {
	own := []string{"federated_regions", "federation"}
	if f.Keystone {
		return own
	}
	return append(own, identityTables()...)
}

// copyAge has the last time at which the copy was known to be complete.
type copyAge struct {
	structs.Meta
	At structs.Time `codec:"at"`
}

// stagedPart has rows that wait for the last part of their change.
type stagedPart struct {
	structs.Meta
	Number int         `codec:"n"`
	Change string      `codec:"change"`
	Rows   []state.Row `codec:"rows" json:"-"`
}

// ReplicateRequest is a part of a change of the shared tables. The last part applies all, in one transaction. It
// is KindConflict if a part is missing, or if the result would have a weaker claim than this copy.
type ReplicateRequest struct {
	Change string      `codec:"change"` // the same random id in all parts
	Number int         `codec:"n"`      // from 0
	Rows   []state.Row `codec:"rows"`
	// At is set in the last part: the time at which the result was the original.
	At structs.Time `codec:"at"`
}

var (
	ageTable    = state.NewTable("identity_age", func(*copyAge) []string { return []string{only} })
	stagedTable = state.NewTable("staged_identities",
		func(p *stagedPart) []string { return []string{fmt.Sprintf("%08d", p.Number)} })
)

// CopiedAt returns the last time at which the shared tables were known to equal those of the authoritative
// region, or 0.
func CopiedAt(r state.Reader) structs.Time {
	if a := ageTable.Get(r, only); a != nil {
		return a.At
	}
	return 0
}

// Replicate changes this region's copy of the shared tables.
var Replicate = fsm.RegisterOnce(706, "identity-replicate", applyReplicate)

func applyReplicate(tx *state.Txn, r *ReplicateRequest) (fsm.None, error) {
	if r.Number == 0 {
		takeStaged(tx)
	} else if first := stagedTable.First(tx, "id"); state.Len(stagedTable, tx) != r.Number || first.Change != r.Change {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "a part of the identities is missing")
	}
	if r.At == 0 {
		stagedTable.Put(tx, &stagedPart{Number: r.Number, Change: r.Change, Rows: r.Rows})
		return fsm.None{}, nil
	}
	old := GetFederation(tx)
	if old == nil {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "this cluster has joined no regions")
	}
	if err := writeRows(tx, old.Shared(), slices.Concat(append(takeStaged(tx), r.Rows)...)); err != nil {
		return fsm.None{}, err
	}
	// The second case is a change that was on its way while this region was promoted.
	if f := GetFederation(tx); f == nil || f.ID != old.ID || f.Version.Compare(old.Version) < 0 ||
		(old.Version.Authority == Own(tx) && f.Version.Compare(old.Version) == 0) {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "the identities are older than those of epoch %d",
			old.Version.Epoch)
	}
	if s := *settings.GetClusterSettings(tx); !old.Keystone && !s.Bootstrapped {
		s.Bootstrapped, s.RolesImply = true, true
		settings.PutClusterSettings(tx, &s)
	}
	ageTable.Put(tx, &copyAge{At: r.At})
	holdTable.Delete(tx, only)
	putOffer(tx) // after a handover, other regions have this version from the former authority
	return fsm.None{}, nil
}

func takeStaged(tx *state.Txn) (parts [][]state.Row) {
	for _, p := range slices.Collect(stagedTable.All(tx)) {
		parts = append(parts, p.Rows)
		stagedTable.Delete(tx, fmt.Sprintf("%08d", p.Number))
	}
	return parts
}

func writeRows(tx *state.Txn, shared []string, rows []state.Row) error {
	var deleted []structs.ProjectID
	for _, row := range rows {
		if !slices.Contains(shared, row.Table) || len(row.ID) == 0 {
			return structs.Errorf(structs.KindInvalid, "regions do not share this row of %.64q", row.Table)
		}
		if bytes.Equal(row.In(tx), row.Value) { // an index that moves would end tokens and codes
			continue
		}
		if err := row.Write(tx); err != nil {
			return err
		}
		if row.Table == "projects" && len(row.Value) == 0 {
			deleted = append(deleted, structs.ProjectID(row.ID[0]))
		}
	}
	for _, id := range deleted {
		identities.ProjectDeleted(tx, id)
	}
	return nil
}

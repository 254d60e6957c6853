package regions

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Hold says that this region keeps its copy of the shared tables, because the original went back or the region
// was removed. It ends with the next Replicate or Promote.
type Hold struct {
	structs.Meta
	RestoreID string `codec:"restore"` // LastRestore of the original
	Epoch     uint64 `codec:"epoch"`   // of the original, which a promotion of this region must pass
	Reason    string `codec:"reason"`  // names what this region would lose
	Accepted  bool   `codec:"ok,omitempty"`
	// Authority has the original. A former authority counts as its copy from the start of the hold.
	Authority string `codec:"authority,omitempty"`
	// Removed says that this region was removed, so that its promotion holds the others.
	Removed bool `codec:"removed,omitempty"`
	// RemovedSource names a removed region that was promoted, and that this one must not follow.
	RemovedSource string `codec:"removed_source,omitempty"`
}

var holdTable = state.NewTable("identity_hold", func(*Hold) []string { return []string{only} })

// GetHold returns the hold of this region, or nil.
func GetHold(r state.Reader) *Hold { return holdTable.Get(r, only) }

// Comparison describes the shared tables of a source against those of this region.
type Comparison struct {
	Own, Source *Federation
	Differs     bool // in more than these two records and revocations
	Harms       bool // the source lacks a project of this region, or has a region that this one knows as removed
}

// MustHold reports whether this region needs an operator's consent to copy the tables of the source.
func MustHold(r state.Reader, c Comparison) bool {
	own, source := c.Own.Version, c.Source.Version
	claim := source.Compare(own)
	hold := cmp.Or(GetHold(r), &Hold{})
	switch {
	case own.Pending() || claim < 0: // Replicate refuses a weaker claim
		return false
	case c.RemovedSource() != "":
		return true
	case hold.Accepted && hold.RestoreID == c.Source.LastRestore():
		return false
	case own.Authority == Own(r):
		return claim > 0 && c.Harms && !c.promotedFromOwn()
	case slices.ContainsFunc(c.Source.Restores, c.undoes):
		return true
	case claim > 0:
		return c.unrelated() && c.Harms
	}
	return c.unrelated() || hold.Authority == source.Authority || source.Serial < own.Serial
}

// RemovedSource returns a removed region that was promoted, if the source follows it and this region does not.
// Otherwise it returns "".
func (c Comparison) RemovedSource() string {
	departure := c.Source.Departure()
	if departure.Compare(c.Own.Version) <= 0 {
		return ""
	}
	return departure.Authority
}

// OnlyLags reports whether the source has every change of this region, under the same claim.
func (c Comparison) OnlyLags() bool {
	own, source := c.Own.Version, c.Source.Version
	wentBack := c.unrelated() || slices.ContainsFunc(c.Source.Restores, c.undoes)
	return source.Compare(own) == 0 && source.Includes(own) && !wentBack
}

// promotedFromOwn reports whether the source had every change of this region at its promotion.
func (c Comparison) promotedFromOwn() bool {
	return !c.unrelated() && slices.ContainsFunc(c.Source.Restores, func(r Restore) bool {
		return r.Cause == byPromotion && r.To == c.Own.Version
	})
}

// undoes reports whether a record of the source may have dropped changes that this region must keep.
func (c Comparison) undoes(r Restore) bool {
	switch {
	case slices.Contains(c.Own.Restores, r) || r.To.Includes(c.Own.Version):
		return false
	case r.Cause == byPromotion:
		return c.Harms
	case len(c.Own.Restores) == 0: // an older log format has dropped them, so the copy may be from after r
		return c.Harms || (r.Cause != byStart && c.Differs)
	}
	return true
}

// unrelated reports whether the source is from before the last record of this copy, or has dropped records that this
// region never saw.
func (c Comparison) unrelated() bool {
	if len(c.Own.Restores) == 0 {
		return false
	}
	last := c.Own.Restores[len(c.Own.Restores)-1]
	handedOver := c.Source.Version.Compare(c.Own.Version) == 0 && last.To.Compare(c.Own.Version) < 0
	if handedOver && len(c.Source.Restores) == 0 { // to a region with an older log format
		return false
	}
	return !slices.Contains(c.Source.Restores, last)
}

// HoldPut stores a hold. The error is structs.IsChanged unless its ModifyIndex is that of the stored one, or 0 for
// none, and in an authoritative region whose claim is not weaker than that in the hold.
var HoldPut = fsm.RegisterOnce(881, "identity-hold", func(tx *state.Txn, h *Hold) (fsm.None, error) {
	old := cmp.Or(GetHold(tx), &Hold{})
	own := GetFederation(tx)
	claim := Version{Epoch: h.Epoch, Authority: h.Authority}
	superseded := own != nil && h.Authority != "" && claim.Compare(own.Version) > 0
	if old.ModifyIndex != h.ModifyIndex || (Followed(tx) == "" && !superseded) {
		return fsm.None{}, structs.Changedf("the hold of region %s has changed meanwhile", Own(tx))
	}
	holdTable.Put(tx, h)
	return fsm.None{}, nil
})

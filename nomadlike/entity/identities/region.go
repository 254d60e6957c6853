package identities

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Region is a part of the cloud, to which endpoints belong. The cluster's own region exists without
// a record.
type Region struct {
	structs.Meta
	ID          string `codec:"id"` // chosen by the user, up to 255 characters
	Description string `codec:"desc"`
	ParentID    string `codec:"parent,omitempty"`
	Extra       Extra  `codec:"extra,omitempty"`
}

// RegionWriteRequest creates a region or replaces an existing one (see Index). It fails with
// KindConflict if the id is taken, and with ErrChanged if Index is out of date.
type RegionWriteRequest struct {
	Region Region `codec:"r"`
	Index  uint64 `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// RegionDeleteRequest removes a region with those below it. It fails with KindForbidden if one of
// them has an endpoint.
type RegionDeleteRequest struct {
	ID string `codec:"id"`
}

var regionTable = state.NewTable("regions", func(v *Region) []string { return []string{v.ID} },
	state.NewIndex("parent", func(v *Region, keys *state.Keys) { keys.Add(v.ParentID) }))

// IsBuiltinRegion reports whether a region exists without a record: the cluster's own, or one in the table of the
// package regions.
func IsBuiltinRegion(r state.Reader, id string) bool {
	return id == settings.GetClusterSettings(r).Region || state.Has(r, "federated_regions", id)
}

// GetRegion returns a region by id, or nil.
func GetRegion(r state.Reader, id string) *Region { return regionTable.Get(r, id) }

// Regions iterates over all regions by id.
func Regions(r state.Reader) iter.Seq[*Region] { return regionTable.All(r) }

// RegionsBelow iterates over the regions right below another, by id.
func RegionsBelow(r state.Reader, id string) iter.Seq[*Region] {
	return regionTable.Scan(r, "parent", string(id))
}

// PutRegion stores a region.
func PutRegion(t *state.Txn, v *Region) { regionTable.Put(t, v) }

// DeleteRegion removes a region and returns it, or nil.
func DeleteRegion(t *state.Txn, id string) *Region { return regionTable.Delete(t, id) }

// RegionWrite creates or updates a region.
var RegionWrite = fsm.RegisterOnce(80, "region-write", func(tx *state.Txn, r *RegionWriteRequest) (fsm.None, error) {
	v := &r.Region
	old := GetRegion(tx, v.ID)
	if r.Index == 0 && old != nil {
		return fsm.None{}, structs.Errorf(structs.KindConflict,
			"Conflict occurred attempting to store region - Duplicate ID, %s.", v.ID)
	}
	if err := checkVersion(old, r.Index); err != nil {
		return fsm.None{}, err
	}
	// The own region may be in a cycle, which the other regions of a federation copy.
	seen := []string{"", settings.GetClusterSettings(tx).Region}
	for above := v.ParentID; !slices.Contains(seen, above); {
		if above == v.ID {
			return fsm.None{}, structs.Errorf(structs.KindInvalid,
				"The specified parent region %s would create a circular region hierarchy.", v.ParentID)
		}
		parent := GetRegion(tx, above)
		if parent == nil && IsBuiltinRegion(tx, above) {
			break
		} else if parent == nil {
			return fsm.None{}, notFound("region", above)
		}
		seen, above = append(seen, above), parent.ParentID
	}
	PutRegion(tx, v)
	return fsm.None{}, nil
})

// RegionDelete removes a region and those below it.
var RegionDelete = fsm.RegisterOnce(81, "region-delete", func(tx *state.Txn, r *RegionDeleteRequest) (fsm.None, error) {
	if GetRegion(tx, r.ID) == nil {
		return fsm.None{}, notFound("region", r.ID)
	}
	gone := []string{r.ID}
	for i := 0; i < len(gone); i++ {
		for range EndpointsInRegion(tx, gone[i]) {
			return fsm.None{}, structs.Errorf(structs.KindForbidden,
				"Unable to delete region %s because it or its child regions have associated endpoints.", r.ID)
		}
		for below := range RegionsBelow(tx, gone[i]) {
			if !slices.Contains(gone, below.ID) {
				gone = append(gone, below.ID)
			}
		}
	}
	for _, id := range gone {
		DeleteRegion(tx, id)
	}
	return fsm.None{}, nil
})

// Package regions stores what a cluster knows of the federation of regions to which it belongs, and its copy of the
// identities of the authoritative region.
package regions

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Federation is the record of all regions together. A cluster has one or none.
type Federation struct {
	structs.Meta
	ID      string  `codec:"id"`
	Version Version `codec:"version"`
	// GossipKey encrypts the pool of the servers of all regions.
	GossipKey []byte `codec:"key" json:"-"`
	// Keystone is set if an external Keystone has the identities. Regions then copy the list of regions, but no users.
	Keystone bool `codec:"keystone,omitempty"`
	// Restores has the last points at which the original may have gone back, the oldest first.
	Restores []Restore `codec:"restores,omitempty"`
	// Removed has the regions that were removed and have not joined again.
	Removed []string `codec:"removed,omitempty"`
}

// Version names a state of the shared tables.
type Version struct {
	Epoch     uint64 `codec:"epoch"`     // counts the promotions
	Authority string `codec:"authority"` // the region that changes the shared tables
	Serial    uint64 `codec:"serial"`    // counts its changes
}

// Pending reports whether the region has joined, but has not copied the shared tables since. Its tables are then
// empty or outdated, whatever the epoch says.
func (v Version) Pending() bool { return v.Serial == 0 }

// Compare orders versions by their claims to be the truth: the higher epoch wins, then the lower name.
func (v Version) Compare(other Version) int {
	return cmp.Or(cmp.Compare(v.Epoch, other.Epoch), cmp.Compare(other.Authority, v.Authority))
}

// Includes reports whether v is other or a later version.
func (v Version) Includes(other Version) bool {
	return cmp.Or(v.Compare(other), cmp.Compare(v.Serial, other.Serial)) >= 0
}

// PromoteRequest makes a region the authoritative one. It is KindConflict if the epoch is not From.
type PromoteRequest struct {
	Name string       `codec:"name"`
	From uint64       `codec:"from"`
	Now  structs.Time `codec:"now"`
	// Remove, if set, repeats a removal that this region's copy has missed.
	Remove *RemoveRequest `codec:"remove,omitempty"`
}

const only = "federation" // the id in a table with one record

var federationTable = state.NewTable("federation", func(*Federation) []string { return []string{only} })

// GetFederation returns the federation, or nil for a cluster that is alone.
func GetFederation(r state.Reader) *Federation { return federationTable.Get(r, only) }

// Own returns the name of this cluster's region.
func Own(r state.Reader) string { return settings.GetClusterSettings(r).Region }

// Followed returns the authoritative region if that is another one than this, or else "".
func Followed(r state.Reader) string {
	if f := GetFederation(r); f != nil && f.Version.Authority != Own(r) {
		return f.Version.Authority
	}
	hold := GetHold(r)
	if hold != nil { // a former authority, whose tables still name itself
		return hold.Authority
	}
	return ""
}

// Authority returns the authoritative region.
func Authority(r state.Reader) string { return cmp.Or(Followed(r), Own(r)) }

// CopiesIdentities reports whether another region has the original of this cluster's identities.
func CopiesIdentities(r state.Reader) bool { return Followed(r) != "" && !GetFederation(r).Keystone }

// change makes f a command that only the authoritative region, or a cluster that is alone, applies.
func change[Req, Resp any](f func(*state.Txn, *Req) (Resp, error)) func(*state.Txn, *Req) (Resp, error) {
	return func(tx *state.Txn, r *Req) (resp Resp, err error) {
		if err = requireAuthority(tx); err == nil {
			resp, err = f(tx, r)
			countChange(tx)
		}
		return resp, err
	}
}

func requireAuthority(r state.Reader) error {
	if GetHold(r) != nil && Followed(r) != "" {
		return structs.Errorf(structs.KindUnavailable, "region %s is held, and does not follow the authoritative "+
			"region %s: nothing was changed (`kilonova region list` says why)", Own(r), Followed(r))
	}
	if authority := Followed(r); authority != "" {
		return structs.Errorf(structs.KindUnavailable, "only the authoritative region %s can do this, and the "+
			"request has stayed in region %s: nothing was changed", authority, Own(r))
	}
	return nil
}

func countChange(tx *state.Txn) {
	if f := GetFederation(tx); f != nil && Followed(tx) == "" {
		next := *f
		next.Version.Serial++
		federationTable.Put(tx, &next)
	}
}

// A copy of identities takes only revocations, which reach the original later, and counts of failed logins.
func init() {
	for _, t := range fsm.Types() {
		if reflect.TypeOf(fsm.NewRequest(t)).Elem().PkgPath() != reflect.TypeFor[identities.User]().PkgPath() {
			continue
		}
		local := slices.Contains([]fsm.Type{identities.TokenRevoke.Type, identities.UserLogin.Type}, t)
		fsm.Before(t, func(tx *state.Txn) error {
			if !local && CopiesIdentities(tx) {
				return requireAuthority(tx)
			}
			countChange(tx)
			return nil
		})
	}
}

// Promote begins a new epoch. In the authoritative region it hands over: the other one learns of it with the last
// change before it.
var Promote = fsm.RegisterOnce(700, "region-promote", func(tx *state.Txn, r *PromoteRequest) (fsm.None, error) {
	if _, err := Find(tx, r.Name); err != nil {
		return fsm.None{}, err
	}
	f := *GetFederation(tx)
	if f.Version.Epoch != r.From {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "region %s was promoted meanwhile", f.Version.Authority)
	}
	hold := cmp.Or(GetHold(tx), &Hold{})
	next := Version{Epoch: max(r.From, hold.Epoch) + 1, Authority: r.Name, Serial: f.Version.Serial + 1}
	if Followed(tx) == "" { // the original becomes a complete copy
		ageTable.Put(tx, &copyAge{At: r.Now})
	} else if settings.Reached(tx, fsm.FormatOwners) {
		restore := Restore{ID: fmt.Sprintf("%s@%d", r.Name, tx.Index()), To: f.Version, Cause: byPromotion}
		if hold.Removed {
			restore.Cause = byRemoval
			restore.Region, restore.Epoch = next.Authority, next.Epoch
		}
		f.addRestore(restore)
	}
	takeStaged(tx)
	holdTable.Delete(tx, only)
	f.Version = next
	federationTable.Put(tx, &f)
	putOffer(tx)
	if r.Remove != nil {
		return change(applyRemove)(tx, r.Remove)
	}
	return fsm.None{}, nil
})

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

// Restore records that the original went on from a version, so that a later copy without this record has changes
// that the original lacks. Version.Serial alone cannot show that: it may have passed its old value when another
// region next compares it.
type Restore struct {
	ID    string  `codec:"id"`
	To    Version `codec:"to"`
	Cause cause   `codec:"cause,omitempty"`
	// Region and Epoch are set for byRemoval: the promoted region, and the epoch that it began.
	Region string `codec:"region,omitempty"`
	Epoch  uint64 `codec:"epoch,omitempty"`
}

type cause string

const (
	bySnapshot  cause = ""
	byStart     cause = "start"     // of a server, which cannot tell whether its disk is an old copy
	byPromotion cause = "promotion" // without the former authority
	byRemoval   cause = "removal"   // the promotion of a removed region
)

func (f *Federation) addRestore(r Restore) {
	all := append(slices.Clone(f.Restores), r)
	f.Restores = all[max(0, len(all)-keptRestores):]
}

// Departure returns the claim of the last promotion of a removed region. Without one it is zero, the weakest claim.
func (f *Federation) Departure() Version {
	for _, r := range slices.Backward(f.Restores) {
		if r.Cause == byRemoval {
			return Version{Epoch: r.Epoch, Authority: r.Region}
		}
	}
	return Version{}
}

// LastRestore returns the id of the newest Restore, or "".
func (f *Federation) LastRestore() string {
	if len(f.Restores) == 0 {
		return ""
	}
	return f.Restores[len(f.Restores)-1].ID
}

// RecordsRestores reports whether this is the authoritative region, with a log format that has restores.
func RecordsRestores(r state.Reader) bool {
	return GetFederation(r) != nil && Followed(r) == "" && settings.Reached(r, fsm.FormatOwners)
}

// Restored adds a Restore to a state that has just been restored, if it is that of the authoritative region. id
// must differ between two restores of one snapshot.
func Restored(tx *state.Txn, id string) {
	if !RecordsRestores(tx) {
		return
	}
	f := *GetFederation(tx)
	f.addRestore(Restore{ID: id, To: f.Version})
	federationTable.Put(tx, &f)
	putOffer(tx)
}

// offer has the newest version that another region may have copied.
type offer struct {
	structs.Meta
	Version Version `codec:"version"`
}

var offerTable = state.NewTable("identity_offer", func(*offer) []string { return []string{only} })

func putOffer(tx *state.Txn) {
	if RecordsRestores(tx) {
		offerTable.Put(tx, &offer{Version: GetFederation(tx).Version})
	}
}

// Offered reports whether Offer has covered the present version.
func Offered(r state.Reader) bool {
	last := offerTable.Get(r, only)
	return last != nil && last.Version == GetFederation(r).Version
}

// OfferRequest precedes the sending of a version to other regions.
type OfferRequest struct {
	// StartID is random in the first request of a process, and adds a Restore to the version of the last offer.
	StartID string `codec:"start,omitempty"`
}

// Offer applies an OfferRequest. It does nothing in a region that has handed over meanwhile.
var Offer = fsm.RegisterOnce(940, "identity-offer", func(tx *state.Txn, r *OfferRequest) (fsm.None, error) {
	if r.StartID != "" && RecordsRestores(tx) {
		f := *GetFederation(tx)
		last := cmp.Or(offerTable.Get(tx, only), &offer{Version: f.Version})
		f.addRestore(Restore{ID: r.StartID, To: last.Version, Cause: byStart})
		federationTable.Put(tx, &f)
	}
	putOffer(tx)
	return fsm.None{}, nil
})

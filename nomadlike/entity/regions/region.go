package regions

import (
	"bytes"
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Max is the largest number of regions in a federation.
const Max = 16

// Region is a member of the federation.
type Region struct {
	structs.Meta
	Name      string   `codec:"name"`
	ClusterID string   `codec:"cluster"`
	CAs       [][]byte `codec:"cas"` // certificates in DER; none without TLS
	URL       string   `codec:"url"` // scheme://host, at which users reach its APIs
	// Paths has the endpoints by their type of service: a path below URL, or the URL of an external service.
	Paths   map[string]string `codec:"paths"`
	Servers []Server          `codec:"servers"`
}

// Server has the addresses at which other regions reach a server.
type Server struct {
	RPC    string `codec:"rpc"`
	Gossip string `codec:"gossip"` // "" until it has opened the port
}

// UpdateRequest replaces the fields of a region that are set. An unknown region is KindNotFound, and a CA or
// URL of another region KindConflict.
type UpdateRequest struct {
	Region Region `codec:"region"`
}

// RemoveRequest removes a region, and replaces the keys that it knows. The authoritative region is KindConflict.
type RemoveRequest struct {
	Name      string              `codec:"name"`
	GossipKey []byte              `codec:"key"`
	TokenKey  identities.TokenKey `codec:"token"`
}

var regionTable = state.NewTable("federated_regions", func(v *Region) []string { return []string{v.Name} })

// Get returns a member of the federation, or nil.
func Get(r state.Reader, name string) *Region { return regionTable.Get(r, name) }

// All iterates over the members of the federation by name. A cluster that is alone has none.
func All(r state.Reader) iter.Seq[*Region] { return regionTable.All(r) }

// Names returns the sorted names of all regions, or that of a cluster that is alone.
func Names(r state.Reader) (names []string) {
	for v := range All(r) {
		names = append(names, v.Name)
	}
	if names == nil {
		return []string{Own(r)}
	}
	return names
}

// Find is Get with an error of KindNotFound that lists the regions.
func Find(r state.Reader, name string) (*Region, error) {
	if v := Get(r, name); v != nil {
		return v, nil
	}
	if GetFederation(r) == nil {
		return nil, structs.Errorf(structs.KindNotFound, "unknown region %.64q: region %s has joined no others", name,
			Own(r))
	}
	return nil, structs.Errorf(structs.KindNotFound, "unknown region %.64q (want %s)", name,
		strings.Join(Names(r), " or "))
}

// put refuses a shared CA, because each of the two clusters would take the other's servers for its own, and a shared
// URL, at which users would create their instances in the wrong region.
func put(tx *state.Txn, v *Region) error {
	for other := range All(tx) {
		if other.Name != v.Name && strings.EqualFold(other.URL, v.URL) {
			return structs.Errorf(structs.KindConflict, "%s is the URL of region %s (want that of region %s)", v.URL,
				other.Name, v.Name)
		}
		for _, ca := range other.CAs {
			same := func(own []byte) bool { return bytes.Equal(own, ca) }
			if other.Name != v.Name && slices.ContainsFunc(v.CAs, same) {
				return structs.Errorf(structs.KindConflict, "regions %s and %s trust the same CA (want one for each)",
					v.Name, other.Name)
			}
		}
	}
	regionTable.Put(tx, v)
	return nil
}

// Update changes the record of a region.
var Update = fsm.RegisterOnce(701, "region-update", change(func(tx *state.Txn, r *UpdateRequest) (fsm.None, error) {
	old, err := Find(tx, r.Region.Name)
	if err != nil {
		return fsm.None{}, err
	}
	v, in := *old, &r.Region
	if in.URL != "" {
		v.URL = in.URL
	}
	if len(in.CAs) > 0 {
		v.CAs = in.CAs
	}
	if len(in.Paths) > 0 {
		v.Paths = in.Paths
	}
	if len(in.Servers) > 0 {
		v.Servers = in.Servers
	}
	return fsm.None{}, put(tx, &v)
}))

// Remove removes a region, and the tokens with which it could join again.
var Remove = fsm.RegisterOnce(702, "region-remove", change(applyRemove))

func applyRemove(tx *state.Txn, r *RemoveRequest) (fsm.None, error) {
	if _, err := Find(tx, r.Name); err != nil {
		return fsm.None{}, err
	}
	if r.Name == Own(tx) {
		return fsm.None{}, structs.Errorf(structs.KindConflict,
			"region %s is the authoritative one (want `kilonova region promote` in another one first)", r.Name)
	}
	regionTable.Delete(tx, r.Name)
	dropTokens(tx, func(t *Token) bool { return t.Region == r.Name })
	f := *GetFederation(tx)
	f.GossipKey = r.GossipKey
	if settings.Reached(tx, fsm.FormatOwners) {
		f.Removed = append(slices.Clone(f.Removed), r.Name)
	}
	federationTable.Put(tx, &f)
	for _, k := range slices.Collect(identities.TokenKeys(tx)) {
		identities.DeleteTokenKey(tx, k.ID)
	}
	identities.PutTokenKey(tx, &r.TokenKey)
	return fsm.None{}, nil
}

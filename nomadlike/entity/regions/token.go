package regions

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Token is the record of a token with which one cluster joins as the named region. Only the region that has
// created it has the record.
type Token struct {
	structs.Meta
	Hash      string       `codec:"hash"` // SHA-256 of the secret
	Region    string       `codec:"region"`
	ExpiresAt structs.Time `codec:"expires"`
	UsedBy    string       `codec:"used,omitempty"` // Applicant.Key, with which a join may be repeated
}

// TokenCreateRequest stores a token and this region's record. A cluster that is alone founds Federation.
type TokenCreateRequest struct {
	Token      Token        `codec:"token"`
	Federation Federation   `codec:"federation"`
	Own        Region       `codec:"own"`
	Now        structs.Time `codec:"now"`
}

// Applicant is a cluster that wants to join.
type Applicant struct {
	Region   Region `codec:"region"`
	Keystone bool   `codec:"keystone,omitempty"`
	// Federation is the id of the one whose identities it has. A cluster with identities of its own has its id here.
	Federation string `codec:"federation,omitempty"`
	// Version is that of its shared tables, if it has been a member.
	Version Version `codec:"version"`
	Key     string  `codec:"key"` // a checksum of its id and CAs
}

// AdmitRequest adds a region, or replaces its record if it is the same cluster.
type AdmitRequest struct {
	Applicant Applicant    `codec:"applicant"`
	Hash      string       `codec:"hash"`
	Now       structs.Time `codec:"now"`
}

// JoinRequest gives a cluster that was admitted the records with which it reaches the others.
type JoinRequest struct {
	Federation Federation `codec:"federation"`
	Regions    []Region   `codec:"regions"`
}

var tokenTable = state.NewTable("region_tokens", func(t *Token) []string { return []string{t.Hash} })

func dropTokens(tx *state.Txn, drop func(*Token) bool) {
	for _, t := range slices.Collect(tokenTable.All(tx)) {
		if drop(t) {
			tokenTable.Delete(tx, t.Hash)
		}
	}
}

// TokenCreate stores a token, and removes the expired ones and any other for the same region.
var TokenCreate = fsm.RegisterOnce(703, "region-token-create",
	change(func(tx *state.Txn, r *TokenCreateRequest) (fsm.None, error) {
		if r.Token.Region == Own(tx) {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "%s is the name of this region (want that of the "+
				"region that is to join)", r.Token.Region)
		}
		if GetFederation(tx) == nil {
			federationTable.Put(tx, &r.Federation)
		}
		if old := Get(tx, r.Own.Name); old != nil && old.URL != r.Own.URL && state.Len(regionTable, tx) > 1 {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "the authoritative region %s has the URL %s (want "+
				"no -url: the new region names its own when it joins, and `kilonova region set-url` changes one)",
				old.Name, old.URL)
		}
		if err := put(tx, &r.Own); err != nil {
			return fsm.None{}, err
		}
		dropTokens(tx, func(t *Token) bool { return t.ExpiresAt <= r.Now || t.Region == r.Token.Region })
		tokenTable.Put(tx, &r.Token)
		return fsm.None{}, requireRoom(tx, r.Token.Region)
	}))

func requireRoom(r state.Reader, name string) error {
	for other := range All(r) {
		if other.Name != name && strings.EqualFold(other.Name, name) {
			return structs.Errorf(structs.KindConflict, "there is a region %s (want that spelling, or another name)",
				other.Name)
		}
	}
	if Get(r, name) == nil && state.Len(regionTable, r) >= Max {
		return structs.Errorf(structs.KindConflict, "a federation has at most %d regions", Max)
	}
	return nil
}

// Heritage returns Applicant.Federation for this cluster.
func Heritage(r state.Reader) string {
	if f := GetFederation(r); f != nil {
		return f.ID
	}
	if s := settings.GetClusterSettings(r); s.Bootstrapped {
		return s.ClusterID
	}
	return ""
}

func requireHeritage(heritage string, f *Federation) error {
	if heritage != "" && heritage != f.ID {
		return structs.Errorf(structs.KindConflict, "the cluster has an administrator or belongs to other regions, "+
			"and two sets of users cannot be merged (want a new cluster without `identity bootstrap`)")
	}
	return nil
}

// Check returns the refusal of Admit, if any.
func (r *AdmitRequest) Check(st state.Reader) error {
	t, a := tokenTable.Get(st, r.Hash), &r.Applicant
	if t == nil || t.ExpiresAt <= r.Now || t.UsedBy != "" && t.UsedBy != a.Key {
		return structs.Errorf(structs.KindForbidden,
			"the token has expired, or was used or replaced (want a new one from `kilonova region token create`)")
	}
	f := GetFederation(st)
	switch old := Get(st, a.Region.Name); {
	case t.Region != a.Region.Name:
		return structs.Errorf(structs.KindConflict, "the token is for region %s, and the cluster is region %.64s",
			t.Region, a.Region.Name)
	case old != nil && old.ClusterID != a.Region.ClusterID:
		return structs.Errorf(structs.KindConflict, "another cluster is region %s (want another name, or "+
			"`kilonova region remove` first)", old.Name)
	case a.Keystone != f.Keystone:
		return structs.Errorf(structs.KindConflict, "only one of the clusters uses an external Keystone (want both "+
			"or none)")
	case Followed(st) != "":
		return structs.Errorf(structs.KindConflict, "region %s was promoted (want a new token)", Followed(st))
	}
	if err := requireHeritage(a.Federation, f); err != nil {
		return err
	}
	return requireRoom(st, a.Region.Name)
}

// Admit uses a token up.
var Admit = fsm.RegisterOnce(704, "region-admit", func(tx *state.Txn, r *AdmitRequest) (fsm.None, error) {
	if err := r.Check(tx); err != nil {
		return fsm.None{}, err
	}
	t := *tokenTable.Get(tx, r.Hash)
	t.UsedBy = r.Applicant.Key
	tokenTable.Put(tx, &t)
	// All regions would follow a removed one that has promoted itself, until it has committed Join.
	if f := *GetFederation(tx); r.Applicant.Version.Compare(f.Version) > 0 {
		f.Version.Epoch = r.Applicant.Version.Epoch + 1
		federationTable.Put(tx, &f)
	}
	forgetRemoval(tx, r.Applicant.Region.Name)
	countChange(tx)
	return fsm.None{}, put(tx, &r.Applicant.Region)
})

func forgetRemoval(tx *state.Txn, name string) {
	f := *GetFederation(tx)
	i := slices.Index(f.Removed, name)
	if i >= 0 {
		f.Removed = slices.Concat(f.Removed[:i], f.Removed[i+1:])
		federationTable.Put(tx, &f)
	}
}

// Join makes this cluster a member. Its identities follow by Replicate.
var Join = fsm.RegisterOnce(705, "region-join", func(tx *state.Txn, r *JoinRequest) (fsm.None, error) {
	if err := requireHeritage(Heritage(tx), &r.Federation); err != nil {
		return fsm.None{}, err
	}
	if f, v := GetFederation(tx), r.Federation.Version; f != nil && f.Version.Compare(v) == 0 && f.Version.Includes(v) {
		return fsm.None{}, nil // a member that joins again has copied its admission already
	}
	r.Federation.Version.Serial = 0 // see Version.Pending
	federationTable.Put(tx, &r.Federation)
	for i := range r.Regions {
		regionTable.Put(tx, &r.Regions[i])
	}
	return fsm.None{}, nil
})

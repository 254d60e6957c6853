package identities

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Trust lets one user, the trustee, act with roles of another, the trustor (OS-TRUST).
type Trust struct {
	structs.Meta
	ID            string            `codec:"id"`
	TrustorID     structs.UserID    `codec:"or"`
	TrusteeID     structs.UserID    `codec:"ee"`
	ProjectID     structs.ProjectID `codec:"p,omitempty"`
	Impersonation bool              `codec:"imp,omitempty"` // the trustee's tokens are issued for the trustor
	RoleIDs       []structs.RoleID  `codec:"roles"`         // sorted
	ExpiresAt     structs.Time      `codec:"exp,omitempty"`
	RemainingUses *int              `codec:"uses,omitempty"`  // nil means no limit
	Redelegations int               `codec:"redel,omitempty"` // how often it may be redelegated
	RedelegatedID string            `codec:"of,omitempty"`    // trust that it was redelegated from
	CreatedAt     structs.Time      `codec:"created"`
	Extra         Extra             `codec:"extra,omitempty"`
}

// TrustCreateRequest creates a trust. A trust that is redelegated from another cannot give more
// rights than that one. It fails with KindNotFound if it refers to missing entities, and with
// KindForbidden if the other trust does not allow the redelegation.
type TrustCreateRequest struct {
	Trust Trust `codec:"t"`
}

// TrustDeleteRequest removes a trust with all trusts that were redelegated from it.
type TrustDeleteRequest struct {
	ID string `codec:"id"`
}

// TrustUseRequest uses a trust once. It fails with KindForbidden if no uses remain.
type TrustUseRequest struct {
	ID string       `codec:"id"`
	At structs.Time `codec:"at"`
}

var trustTable = state.NewTable("trusts", func(v *Trust) []string { return []string{v.ID} },
	state.NewIndex("trustor", func(v *Trust, keys *state.Keys) { keys.Add(string(v.TrustorID)) }),
	state.NewIndex("trustee", func(v *Trust, keys *state.Keys) { keys.Add(string(v.TrusteeID)) }),
	state.NewIndex("project", func(v *Trust, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("redelegated", func(v *Trust, keys *state.Keys) {
		if v.RedelegatedID != "" {
			keys.Add(v.RedelegatedID)
		}
	}))

// GetTrust returns a trust by id, or nil.
func GetTrust(r state.Reader, id string) *Trust { return trustTable.Get(r, id) }

// Trusts iterates over all trusts by id.
func Trusts(r state.Reader) iter.Seq[*Trust] { return trustTable.All(r) }

// TrustsOfTrustor iterates over the trusts that a user gave, by id.
func TrustsOfTrustor(r state.Reader, u structs.UserID) iter.Seq[*Trust] {
	return trustTable.Scan(r, "trustor", string(u))
}

// TrustsOfTrustee iterates over the trusts that a user was given, by id.
func TrustsOfTrustee(r state.Reader, u structs.UserID) iter.Seq[*Trust] {
	return trustTable.Scan(r, "trustee", string(u))
}

// TrustsOnProject iterates over the trusts on a project, by id.
func TrustsOnProject(r state.Reader, p structs.ProjectID) iter.Seq[*Trust] {
	return trustTable.Scan(r, "project", string(p))
}

// TrustsOfTrust iterates over the trusts that were redelegated from another, by id.
func TrustsOfTrust(r state.Reader, id string) iter.Seq[*Trust] {
	return trustTable.Scan(r, "redelegated", id)
}

// PutTrust stores a trust.
func PutTrust(t *state.Txn, v *Trust) { trustTable.Put(t, v) }

// DeleteTrust removes a trust and returns it, or nil.
func DeleteTrust(t *state.Txn, id string) *Trust { return trustTable.Delete(t, id) }

// TrustCreate creates a trust. It does not check that the trustor has the roles: the proposer does
// that now, and the Identity service does it again for each token.
var TrustCreate = fsm.RegisterOnce(93, "trust-create", func(tx *state.Txn, r *TrustCreateRequest) (*Trust, error) {
	t := &r.Trust
	switch {
	case GetTrust(tx, t.ID) != nil:
		return nil, structs.Errorf(structs.KindConflict,
			"Conflict occurred attempting to store trust - Duplicate entry found with ID %s.", t.ID)
	case GetUser(tx, t.TrustorID) == nil:
		return nil, notFound("user", t.TrustorID)
	case GetUser(tx, t.TrusteeID) == nil:
		return nil, notFound("user", t.TrusteeID)
	case t.ProjectID != "" && GetProject(tx, t.ProjectID) == nil:
		return nil, notFound("project", t.ProjectID)
	}
	for _, id := range t.RoleIDs {
		if GetRole(tx, id) == nil {
			return nil, notFound("role", id)
		}
	}
	if t.RedelegatedID != "" {
		from := GetTrust(tx, t.RedelegatedID)
		if from == nil {
			return nil, notFound("trust", t.RedelegatedID)
		}
		if !HandsOn(from, t) {
			return nil, structs.Errorf(structs.KindForbidden, "You are not authorized to perform the requested action.")
		}
	}
	PutTrust(tx, t)
	return t, nil
})

// HandsOn reports whether the trust t may be redelegated from the trust from. It must be on the
// same project, come from the user that the trustee of from acts as, and have no later expiry, no
// additional roles and fewer redelegations. It may only impersonate if from does.
func HandsOn(from, t *Trust) bool {
	by := from.TrusteeID
	if from.Impersonation {
		by = from.TrustorID
	}
	if from.Redelegations <= 0 || t.Redelegations >= from.Redelegations || from.RemainingUses != nil ||
		t.RemainingUses != nil {
		return false
	}
	if t.ProjectID != from.ProjectID || t.TrustorID != by || t.Impersonation && !from.Impersonation {
		return false
	}
	if !from.ExpiresAt.IsZero() && (t.ExpiresAt.IsZero() || t.ExpiresAt > from.ExpiresAt) {
		return false
	}
	return !slices.ContainsFunc(t.RoleIDs, func(id structs.RoleID) bool { return !slices.Contains(from.RoleIDs, id) })
}

// TrustDelete removes a trust.
var TrustDelete = fsm.RegisterOnce(94, "trust-delete", func(tx *state.Txn, r *TrustDeleteRequest) (fsm.None, error) {
	if GetTrust(tx, r.ID) == nil {
		return fsm.None{}, notFound("trust", r.ID)
	}
	dropTrust(tx, r.ID)
	return fsm.None{}, nil
})

// dropTrust removes a trust with all trusts that were redelegated from it. Redelegations decreases
// along the chain, so the recursion ends.
func dropTrust(tx *state.Txn, id string) {
	if DeleteTrust(tx, id) == nil {
		return
	}
	for _, t := range slices.Collect(TrustsOfTrust(tx, id)) {
		dropTrust(tx, t.ID)
	}
}

// TrustUse uses a trust once. Two logins at the same time cannot both take the last use.
var TrustUse = fsm.RegisterOnce(95, "trust-use", func(tx *state.Txn, r *TrustUseRequest) (fsm.None, error) {
	old := GetTrust(tx, r.ID)
	switch {
	case old == nil || !old.ExpiresAt.IsZero() && old.ExpiresAt <= r.At:
		return fsm.None{}, notFound("trust", r.ID)
	case old.RemainingUses == nil:
		return fsm.None{}, nil
	case *old.RemainingUses <= 0:
		return fsm.None{}, structs.Errorf(structs.KindForbidden, "No remaining uses for trust: %s.", r.ID)
	}
	t, left := *old, *old.RemainingUses-1
	t.RemainingUses = &left
	PutTrust(tx, &t)
	return fsm.None{}, nil
})

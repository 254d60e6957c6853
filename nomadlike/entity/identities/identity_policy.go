package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// IdentityPolicy is a policy document that the Identity API stores for other services. Kilonova
// does not evaluate it.
type IdentityPolicy struct {
	structs.Meta
	ID    string `codec:"id"`
	Type  string `codec:"type"` // a MIME type
	Blob  []byte `codec:"blob"` // JSON
	Extra Extra  `codec:"extra,omitempty"`
}

// IdentityPolicyWriteRequest creates a policy or replaces an existing one (see Index).
type IdentityPolicyWriteRequest struct {
	Policy IdentityPolicy `codec:"p"`
	Index  uint64         `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// IdentityPolicyDeleteRequest removes a policy.
type IdentityPolicyDeleteRequest struct {
	ID string `codec:"id"`
}

var identityPolicyTable = state.NewTable("identity_policies", func(v *IdentityPolicy) []string {
	return []string{v.ID}
})

// GetIdentityPolicy returns a policy by id, or nil.
func GetIdentityPolicy(r state.Reader, id string) *IdentityPolicy {
	return identityPolicyTable.Get(r, id)
}

// IdentityPolicies iterates over all policies by id.
func IdentityPolicies(r state.Reader) iter.Seq[*IdentityPolicy] {
	return identityPolicyTable.All(r)
}

// PutIdentityPolicy stores a policy.
func PutIdentityPolicy(t *state.Txn, v *IdentityPolicy) { identityPolicyTable.Put(t, v) }

// DeleteIdentityPolicy removes a policy and returns it, or nil.
func DeleteIdentityPolicy(t *state.Txn, id string) *IdentityPolicy {
	return identityPolicyTable.Delete(t, id)
}

// IdentityPolicyWrite creates or updates a policy.
var IdentityPolicyWrite = fsm.RegisterOnce(86, "identity-policy-write",
	func(tx *state.Txn, r *IdentityPolicyWriteRequest) (fsm.None, error) {
		old := GetIdentityPolicy(tx, r.Policy.ID)
		if err := checkVersion(old, r.Index); err != nil {
			return fsm.None{}, err
		}
		PutIdentityPolicy(tx, &r.Policy)
		return fsm.None{}, nil
	})

// IdentityPolicyDelete removes a policy.
var IdentityPolicyDelete = fsm.RegisterOnce(87, "identity-policy-delete",
	func(tx *state.Txn, r *IdentityPolicyDeleteRequest) (fsm.None, error) {
		if DeleteIdentityPolicy(tx, r.ID) == nil {
			return fsm.None{}, notFound("policy", r.ID)
		}
		return fsm.None{}, nil
	})

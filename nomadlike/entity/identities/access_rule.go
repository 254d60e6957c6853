package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var accessRuleTable = state.NewTable("access_rules", func(v *AccessRule) []string { return []string{v.ID} },
	state.NewIndex("user", func(v *AccessRule, keys *state.Keys) { keys.Add(string(v.UserID)) }))

// GetAccessRule returns an access rule by id, or nil. AccessRule itself is declared with
// ApplicationCredential.
func GetAccessRule(r state.Reader, id string) *AccessRule { return accessRuleTable.Get(r, id) }

// AccessRules iterates over all access rules by id.
func AccessRules(r state.Reader) iter.Seq[*AccessRule] { return accessRuleTable.All(r) }

// AccessRulesOfUser iterates over the access rules of a user, by id.
func AccessRulesOfUser(r state.Reader, u structs.UserID) iter.Seq[*AccessRule] {
	return accessRuleTable.Scan(r, "user", string(u))
}

// PutAccessRule stores an access rule.
func PutAccessRule(t *state.Txn, v *AccessRule) { accessRuleTable.Put(t, v) }

// DeleteAccessRule removes an access rule and returns it, or nil.
func DeleteAccessRule(t *state.Txn, id string) *AccessRule { return accessRuleTable.Delete(t, id) }

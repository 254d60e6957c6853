package httpapi

import (
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Anyone is the rule of routes that need no token.
var Anyone = policy.Fixed("anyone", policy.Anybody)

// The rules of most routes, with the default checks of nova/policies/base.py. Roles imply admin →
// manager → member → reader; tokens list implied roles. A rule for a project needs a token for a
// project.

// Authenticated defines a rule that allows every valid token.
func Authenticated(name string) *policy.Rule { return policy.Define(name, policy.Anybody) }

// Admin defines a rule for administrators: context_is_admin.
func Admin(name string) *policy.Rule { return policy.Define(name, policy.Admin) }

// ReaderOrAdmin defines a rule with the check project_reader_or_admin.
func ReaderOrAdmin(name string) *policy.Rule { return policy.Define(name, policy.ReaderOrAdmin) }

// MemberOrAdmin defines a rule with the check project_member_or_admin.
func MemberOrAdmin(name string) *policy.Rule { return policy.Define(name, policy.MemberOrAdmin) }

// ManagerOrAdmin defines a rule with the check project_manager_or_admin.
func ManagerOrAdmin(name string) *policy.Rule { return policy.Define(name, policy.ManagerOrAdmin) }

// ServiceOrAdmin defines a rule with the check service_or_admin.
func ServiceOrAdmin(name string) *policy.Rule { return policy.Define(name, policy.ServiceOrAdmin) }

// SelfOrAdmin defines a rule for a user's own objects. The handler has to authorize with the owner.
func SelfOrAdmin(name string) *policy.Rule { return policy.Define(name, policy.SelfOrAdmin) }

// Authorize returns an error of KindForbidden if a rule does not allow the caller to act on the
// target.
func (r *Request) Authorize(rule *policy.Rule, target policy.Target) error {
	return r.Caller.Authorize(rule, target)
}

// Can is Authorize for what is left out of an answer rather than refused.
func (r *Request) Can(rule *policy.Rule, target policy.Target) bool {
	return r.Caller.Can(rule, target)
}

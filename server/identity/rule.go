package identity

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The checks that many rules share (keystone/common/policies).
const (
	Admin         = "rule:admin_required"
	AdminOrReader = Admin + " or (role:reader and system_scope:all)"
)

// Nova and Keystone both define admin_or_owner and service_or_admin, with different checks. Nova's
// are registered, because no default check of the Identity API refers to these rules.
var _ = policy.Register(policy.Service{
	Project: "Keystone",
	Common: []policy.Entry{
		// Unlike in Keystone, the administrator of a domain does not administer the cloud.
		{Name: "admin_required", Check: "role:admin and domain_id:None"},
		// These roles have power over the whole cloud, wherever they are granted.
		{Name: "cloud_wide_target_role", Check: "'admin':%(target.role.name)s or 'service':%(target.role.name)s"},
		{Name: "service_role", Check: "role:service"},
		{Name: "owner", Check: "user_id:%(user_id)s"},
		{Name: "token_subject", Check: "user_id:%(target.token.user_id)s"},
		{Name: "domain_managed_target_role", Check: "'manager':%(target.role.name)s or " +
			"'member':%(target.role.name)s or 'reader':%(target.role.name)s"},
	},
	Attributes: []string{"target.domain_id", "target.user.id", "target.user.domain_id", "target.user.name",
		"target.group.id", "target.group.domain_id", "target.project.id", "target.project.domain_id",
		"target.domain.id", "target.role.id", "target.role.name", "target.role.domain_id",
		"target.credential.user_id", "target.trust.trustor_user_id", "target.trust.trustee_user_id",
		"target.token.user_id", "target.limit.project_id", "target.limit.domain_id", "target.limit.domain.id",
		"target.limit.project.domain_id"},
	Scopes: &policy.ScopeTypes{Prefix: "identity:", Default: policy.SystemScope, Other: map[policy.Scope]string{
		0: "create_application_credential create_trust",
		policy.SystemScope | policy.DomainScope: `
			get_auth_catalog get_auth_projects get_auth_domains get_auth_system
			check_token validate_token revoke_token s3tokens_validate ec2tokens_validate
			get_credential list_credentials create_credential update_credential delete_credential
			get_domain list_domains get_security_compliance_domain_config
			get_user list_users create_user update_user delete_user list_projects_for_user list_domains_for_user
			get_group list_groups create_group update_group delete_group list_groups_for_user
			list_users_in_group check_user_in_group add_user_to_group remove_user_from_group
			get_project list_projects create_project update_project delete_project list_user_projects
			list_project_tags get_project_tag update_project_tags create_project_tag delete_project_tags
			delete_project_tag
			check_grant list_grants create_grant revoke_grant get_role list_roles
			list_role_assignments list_role_assignments_for_tree
			get_limit_model get_limit list_limits get_registered_limit list_registered_limits
			get_region list_regions change_privileged`,
	}},
})

// NewTarget returns the target of a rule with attributes, given as names and values in turn.
func NewTarget(attributes ...string) policy.Target {
	t := policy.Target{Attributes: map[string]string{}}
	for i := 0; i+1 < len(attributes); i += 2 {
		t.Attributes[attributes[i]] = attributes[i+1]
	}
	return t
}

// homeDomain returns the domain of a new object: the requested one, else that of the caller's
// token, else the default domain.
func homeDomain(caller policy.Caller, requested structs.DomainID) structs.DomainID {
	switch {
	case requested != "":
		return requested
	case caller.DomainID != "":
		return caller.DomainID
	}
	return DefaultDomain
}

// Change is a change of a domain or project.
type Change[T any] struct {
	Apply func(T) error // sets the new values
	// MakesMutable says that Apply clears the option immutable and changes nothing else. An
	// immutable object accepts no other change.
	MakesMutable bool
}

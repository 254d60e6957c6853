package volume

import "github.com/kilonova-cloud/kilonova/server/policy"

// Policy is Cinder's vocabulary in policy files, which have its rules in the map "volume". Its
// checks name context_is_admin where those of Cinder name the role admin.
var Policy = policy.Register(policy.Service{
	Project: "Cinder",
	Block:   "volume",
	Common: []policy.Entry{
		{Name: "admin_api", Check: policy.Admin},
		{Name: "admin_or_owner", Check: "rule:context_is_admin or project_id:%(project_id)s"},
		{Name: "xena_system_admin_or_project_reader",
			Check: "rule:context_is_admin or (role:reader and project_id:%(project_id)s)"},
		{Name: "xena_system_admin_or_project_member",
			Check: "rule:context_is_admin or (role:member and project_id:%(project_id)s)"},
	},
	Names: cinderNames,
})

// The default checks of Cinder's rules. Each rule is defined in the file of its resource.
const (
	admin  = "rule:admin_api"
	reader = "rule:xena_system_admin_or_project_reader"
	member = "rule:xena_system_admin_or_project_member"
)

// RuleListClusters is the rule of a list that is always empty.
var RuleListClusters = Policy.Define("clusters:get_all", admin)

// RuleAnyUser protects the routes for which Cinder has no rule.
var RuleAnyUser = Policy.Define("any_user", policy.Anybody)

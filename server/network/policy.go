package network

import "github.com/kilonova-cloud/kilonova/server/policy"

// Policy defines the rules of the service. A policy file has them in the map "network".
//
// A target gives its attributes as a policy.Object. The names before the colon are those of the
// resource that has the attribute, not of the target: a port answers network:project_id and
// networks:shared with the values of its network, and a rule of a security group answers
// security_group:project_id. ext_parent is the resource in the path above the target.
var Policy = policy.Register(policy.Service{
	Project: "Neutron",
	Block:   "network",
	Common: []policy.Entry{
		{Name: "admin_only", Check: policy.Admin},
		{Name: "service_api", Check: "role:service"},
		{Name: "context_is_advsvc", Check: "role:advsvc"},
		{Name: "regular_user", Check: policy.Anybody},
		{Name: "owner", Check: "project_id:%(project_id)s"},
		{Name: "admin_or_owner", Check: "rule:context_is_admin or rule:owner"},
		{Name: "network_owner", Check: "project_id:%(network:project_id)s"},
		{Name: "admin_or_network_owner", Check: "rule:context_is_admin or rule:network_owner"},
		{Name: "admin_owner_or_network_owner", Check: "rule:owner or rule:admin_or_network_owner"},
		{Name: "ext_parent_owner", Check: "project_id:%(ext_parent:project_id)s"},
		{Name: "admin_or_ext_parent_owner", Check: "rule:context_is_admin or rule:ext_parent_owner"},
		{Name: "sg_owner", Check: "project_id:%(security_group:project_id)s"},
		{Name: "admin_or_sg_owner", Check: "rule:context_is_admin or rule:sg_owner"},
		{Name: "admin_owner_or_sg_owner", Check: "rule:owner or rule:admin_or_sg_owner"},
		{Name: "admin_or_data_plane_int", Check: "rule:context_is_admin or role:data_plane_integrator"},
		{Name: "shared", Check: "field:networks:shared=True"},
		{Name: "external", Check: "field:networks:router:external=True"},
		{Name: "external_network", Check: "field:subnets:router:external=True"},
		{Name: "network_device", Check: "field:port:device_owner=~^network:"},
		{Name: "shared_qos_policy", Check: "field:policies:shared=True"},
		{Name: "shared_security_group", Check: "field:security_groups:shared=True"},
		{Name: "shared_address_groups", Check: "field:address_groups:shared=True"},
		{Name: "shared_address_scopes", Check: "field:address_scopes:shared=True"},
		{Name: "shared_subnetpools", Check: "field:subnetpools:shared=True"},
		{Name: "rule_default_sg", Check: "field:security_group_rules:belongs_to_default_sg=True"},
	},
	Attributes: []string{"ext_parent:project_id", "network:project_id", "security_group:project_id"},
	Flags: []string{"address_groups:shared", "address_scopes:shared", "networks:router:external", "networks:shared",
		"policies:shared", "security_group_rules:belongs_to_default_sg", "security_groups:shared",
		"subnetpools:shared", "subnets:router:external", "subnets:shared"},
	Fields:   []string{"port:device_owner", "rbac_policy:target_project", "rbac_policy:target_tenant"},
	TenantID: true,
	Names:    neutronNames,
})

// Parts of the default checks of Neutron's rules (neutron/conf/policies/base.py). Combine them with
// " or ".
const (
	CheckAdmin   = "rule:admin_only"
	CheckService = "rule:service_api" // other services, such as Compute when it binds a port

	// The project that owns the target.
	CheckReader  = "(role:reader and project_id:%(project_id)s)"
	CheckMember  = "(role:member and project_id:%(project_id)s)"
	CheckManager = "(role:manager and project_id:%(project_id)s)"

	// The project that owns the network of a port or subnet.
	CheckNetworkReader  = "(role:reader and rule:network_owner)"
	CheckNetworkMember  = "(role:member and rule:network_owner)"
	CheckNetworkManager = "(role:manager and rule:network_owner)"

	// The project that owns the security group of a rule.
	CheckGroupReader = "(role:reader and rule:sg_owner)"
	CheckGroupMember = "(role:member and rule:sg_owner)"

	// The project that owns the resource above the target in the path, such as the floating IP of a
	// port forwarding.
	CheckParentReader  = "(role:reader and rule:ext_parent_owner)"
	CheckParentMember  = "(role:member and rule:ext_parent_owner)"
	CheckParentManager = "(role:manager and rule:ext_parent_owner)"
)

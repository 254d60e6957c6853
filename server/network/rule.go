package network

import "github.com/kilonova-cloud/kilonova/server/policy"

// Combinations of checks that several rules have.
const (
	readers     = CheckAdmin + " or " + CheckReader
	members     = CheckAdmin + " or " + CheckMember
	readsSubnet = CheckReader + " or rule:shared or rule:external_network or " + CheckAdmin + " or " +
		CheckNetworkReader
	writesSubnet   = CheckMember + " or " + CheckAdmin + " or " + CheckNetworkMember
	usesPort       = CheckAdmin + " or " + CheckMember + " or " + CheckService
	adminOrService = CheckAdmin + " or " + CheckService
	ownsNetwork    = CheckAdmin + " or " + CheckService + " or " + CheckNetworkMember
	choosesSubnet  = ownsNetwork + " or rule:shared"
	choosesTarget  = CheckAdmin + " or not field:rbac_policy:target_tenant=*"
	choosesDevice  = "not rule:network_device or " + ownsNetwork
)

// ruleAnyProject lets callers name another project than their own in requests, and see the
// resources of all projects.
var ruleAnyProject = Policy.Fixed("any_project", adminOrService)

// ruleOwnQuota lets readers see the quota of their own project, whatever get_quota says.
var ruleOwnQuota = Policy.Fixed("own_quota", readers)

// rules are the policy rules of the service by their names, which are Neutron's, with the defaults
// of Neutron 2026.1. The rule of an attribute is named like create_network:shared, and applies in
// addition to that of the resource. Parts of an attribute can have rules as well.
var rules = defineRules([][2]string{
	{"get_network", readers + " or " + CheckService + " or rule:shared or rule:external"},
	{"create_network", members},
	{"create_network:shared", CheckAdmin},
	{"create_network:router:external", CheckAdmin},
	{"create_network:provider:network_type", CheckAdmin},
	{"create_network:provider:physical_network", CheckAdmin},
	{"create_network:provider:segmentation_id", CheckAdmin},
	{"get_network:provider:network_type", CheckAdmin},
	{"get_network:provider:physical_network", CheckAdmin},
	{"get_network:provider:segmentation_id", CheckAdmin},
	{"update_network", members},
	{"update_network:shared", CheckAdmin},
	{"update_network:router:external", CheckAdmin},
	{"update_network:provider:network_type", CheckAdmin},
	{"update_network:provider:physical_network", CheckAdmin},
	{"update_network:provider:segmentation_id", CheckAdmin},
	{"delete_network", members},

	{"get_subnet", readsSubnet + " or " + CheckService},
	{"create_subnet", CheckAdmin + " or " + CheckNetworkMember},
	{"update_subnet", writesSubnet},
	{"delete_subnet", writesSubnet},

	{"get_port", readers + " or " + CheckService + " or " + CheckNetworkReader},
	{"get_port:binding:vif_type", adminOrService},
	{"get_port:binding:vif_details", adminOrService},
	{"get_port:binding:host_id", adminOrService},
	{"get_port:binding:profile", adminOrService},
	{"create_port", usesPort},
	{"create_port:device_id", usesPort},
	{"create_port:device_owner", choosesDevice},
	{"create_port:mac_address", ownsNetwork},
	{"create_port:fixed_ips", choosesSubnet},
	{"create_port:fixed_ips:ip_address", ownsNetwork},
	{"create_port:fixed_ips:subnet_id", choosesSubnet},
	{"create_port:port_security_enabled", ownsNetwork},
	{"create_port:allowed_address_pairs", ownsNetwork},
	{"create_port:binding:host_id", adminOrService},
	{"create_port:binding:profile", CheckService},
	{"create_port:binding:vnic_type", usesPort},
	{"update_port", usesPort},
	{"update_port:device_id", usesPort},
	{"update_port:device_owner", choosesDevice},
	{"update_port:mac_address", adminOrService + " or " + CheckNetworkManager},
	{"update_port:fixed_ips", ownsNetwork},
	{"update_port:fixed_ips:ip_address", ownsNetwork},
	{"update_port:fixed_ips:subnet_id", choosesSubnet},
	{"update_port:port_security_enabled", ownsNetwork},
	{"update_port:allowed_address_pairs", ownsNetwork},
	{"update_port:binding:host_id", adminOrService},
	{"update_port:binding:profile", CheckService},
	{"update_port:binding:vnic_type", usesPort},
	{"delete_port", usesPort + " or " + CheckNetworkMember},
	{"get_port_binding", adminOrService},
	{"create_port_binding", CheckService},
	{"update_port_binding", adminOrService},
	{"delete_port_binding", CheckService},
	{"activate", CheckService},

	{"get_router", readers},
	{"create_router", members},
	{"create_router:external_gateway_info:enable_snat", CheckAdmin},
	{"create_router:external_gateway_info:external_fixed_ips", CheckAdmin},
	{"update_router", members},
	{"update_router:external_gateway_info:enable_snat", CheckAdmin},
	{"update_router:external_gateway_info:external_fixed_ips", CheckAdmin},
	{"delete_router", members},
	{"add_router_interface", members},
	{"remove_router_interface", members},
	{"add_extraroutes", members},
	{"remove_extraroutes", members},

	{"get_floatingip", readers},
	{"create_floatingip", members},
	{"create_floatingip:floating_ip_address", CheckAdmin + " or " + CheckManager},
	{"update_floatingip", members},
	{"delete_floatingip", members},
	{"get_floatingip_port_forwarding", CheckAdmin + " or " + CheckParentReader},
	{"create_floatingip_port_forwarding", CheckAdmin + " or " + CheckParentMember},
	{"update_floatingip_port_forwarding", CheckAdmin + " or " + CheckParentMember},
	{"delete_floatingip_port_forwarding", CheckAdmin + " or " + CheckParentMember},

	{"get_security_group", readers + " or rule:shared_security_group"},
	{"create_security_group", members},
	{"update_security_group", members},
	{"delete_security_group", members},
	{"get_security_group_rule", CheckAdmin + " or " + CheckGroupReader},
	{"create_security_group_rule", CheckAdmin + " or " + CheckGroupMember},
	{"delete_security_group_rule", CheckAdmin + " or " + CheckGroupMember},

	{"get_subnetpool", readers + " or rule:shared_subnetpools"},
	{"get_subnetpool:tags", readers + " or rule:shared_subnetpools"},
	{"create_subnetpool", members},
	{"create_subnetpool:tags", members},
	{"update_subnetpool", members},
	{"update_subnetpool:tags", members},
	{"delete_subnetpool", members},
	{"delete_subnetpool:tags", members},
	{"add_prefixes", members},
	{"remove_prefixes", members},
	{"onboard_network_subnets", members},
	{"create_subnetpool:shared", CheckAdmin},
	{"create_subnetpool:is_default", CheckAdmin},
	{"update_subnetpool:is_default", CheckAdmin},
	{"get_address_scope", readers + " or rule:shared_address_scopes"},
	{"create_address_scope", members},
	{"update_address_scope", members},
	{"delete_address_scope", members},
	{"create_address_scope:shared", CheckAdmin},
	{"update_address_scope:shared", CheckAdmin},

	{"get_auto_allocated_topology", readers},
	{"delete_auto_allocated_topology", members},
	{"create_network:is_default", CheckAdmin},
	{"update_network:is_default", CheckAdmin},

	{"get_default_security_group_rule", "role:reader"},
	{"create_default_security_group_rule", CheckAdmin},
	{"delete_default_security_group_rule", CheckAdmin},

	{"get_segment", CheckAdmin},
	{"create_segment", CheckAdmin},
	{"update_segment", CheckAdmin},
	{"delete_segment", CheckAdmin},
	{"create_network:segments", CheckAdmin},
	{"update_network:segments", CheckAdmin},
	{"get_subnet:segment_id", CheckAdmin},
	// Neutron defines the next four for administrators, but never applies them.
	{"create_subnet:segment_id", writesSubnet},
	{"update_subnet:segment_id", writesSubnet},
	{"create_subnet:service_types", writesSubnet},
	{"update_subnet:service_types", writesSubnet},
	{"get_network_ip_availability", adminOrService},
	{"get_floatingip_pool", readers},
	{"get_service_provider", "role:reader"},

	{"get_rbac_policy", readers},
	{"create_rbac_policy", members},
	{"create_rbac_policy:target_tenant", choosesTarget},
	{"update_rbac_policy", members},
	{"update_rbac_policy:target_tenant", choosesTarget},
	{"delete_rbac_policy", members},

	{"get_address_group", readers + " or rule:shared_address_groups"},
	{"create_address_group", members},
	{"update_address_group", members},
	{"delete_address_group", members},
	{"add_addresses", members},
	{"remove_addresses", members},

	{"get_policy", readers + " or rule:shared_qos_policy"},
	{"create_policy", CheckAdmin + " or " + CheckManager},
	{"update_policy", CheckAdmin + " or " + CheckManager},
	{"delete_policy", CheckAdmin + " or " + CheckManager},
	{"get_policy:tags", readers + " or rule:shared_qos_policy"},
	{"create_policy:tags", CheckAdmin + " or " + CheckManager},
	{"update_policy:tags", CheckAdmin + " or " + CheckManager},
	{"delete_policy:tags", CheckAdmin + " or " + CheckManager},
	{"get_policy_bandwidth_limit_rule", CheckAdmin + " or " + CheckParentReader},
	{"create_policy_bandwidth_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"update_policy_bandwidth_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"delete_policy_bandwidth_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"get_policy_packet_rate_limit_rule", CheckAdmin + " or " + CheckParentReader},
	{"create_policy_packet_rate_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"update_policy_packet_rate_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"delete_policy_packet_rate_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"get_policy_dscp_marking_rule", CheckAdmin + " or " + CheckParentReader},
	{"create_policy_dscp_marking_rule", CheckAdmin + " or " + CheckParentManager},
	{"update_policy_dscp_marking_rule", CheckAdmin + " or " + CheckParentManager},
	{"delete_policy_dscp_marking_rule", CheckAdmin + " or " + CheckParentManager},
	{"get_alias_bandwidth_limit_rule", CheckAdmin + " or " + CheckParentReader},
	{"update_alias_bandwidth_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"delete_alias_bandwidth_limit_rule", CheckAdmin + " or " + CheckParentManager},
	{"get_alias_dscp_marking_rule", CheckAdmin + " or " + CheckParentReader},
	{"update_alias_dscp_marking_rule", CheckAdmin + " or " + CheckParentManager},
	{"delete_alias_dscp_marking_rule", CheckAdmin + " or " + CheckParentManager},
	{"get_rule_type", "role:reader"},

	{"get_trunk", readers},
	{"create_trunk", members},
	{"update_trunk", members},
	{"delete_trunk", members},
	{"get_trunk:tags", readers},
	{"create_trunk:tags", members},
	{"update_trunk:tags", members},
	{"delete_trunk:tags", members},
	{"get_subports", readers},
	{"add_subports", members},
	{"remove_subports", members},

	{"get_quota", CheckAdmin + " or " + CheckManager},
	{"update_quota", CheckAdmin},
	{"delete_quota", CheckAdmin},
	{"get_agent", CheckAdmin},
	{"update_agent", CheckAdmin},
	{"delete_agent", CheckAdmin},
	{"get_availability_zone", "role:reader"},

	{"get_network:tags", readers + " or rule:shared or rule:external"},
	{"create_network:tags", members},
	{"update_network:tags", members},
	{"delete_network:tags", members},
	{"get_subnet:tags", readsSubnet},
	{"create_subnet:tags", writesSubnet},
	{"update_subnet:tags", writesSubnet},
	{"delete_subnet:tags", writesSubnet},
	{"get_port:tags", readers + " or " + CheckNetworkReader},
	{"create_port:tags", members},
	{"update_port:tags", members},
	{"delete_port:tags", writesSubnet},
	{"get_router:tags", readers},
	{"create_router:tags", members},
	{"update_router:tags", members},
	{"delete_router:tags", members},
	{"get_floatingip:tags", readers},
	{"create_floatingip:tags", members},
	{"update_floatingip:tags", members},
	{"delete_floatingip:tags", members},
	{"get_security_group:tags", readers + " or rule:shared_security_group"},
	{"create_security_group:tags", members},
	{"update_security_group:tags", members},
	{"delete_security_group:tags", members},
})

// RuleInfo is the rule of routes for which Neutron has none: any valid token may use them.
var RuleInfo = Policy.Define("kilonova:network:info", policy.Anybody)

// Rule returns the policy rule with a name, for the routes that it protects. It panics if there is
// none.
func Rule(name string) *policy.Rule {
	if r := rules[name]; r != nil {
		return r
	}
	panic("network: no policy rule " + name)
}

func defineRules(list [][2]string) map[string]*policy.Rule {
	all := map[string]*policy.Rule{}
	for _, r := range list {
		all[r[0]] = Policy.DefineForTarget(r[0], r[1])
	}
	return all
}

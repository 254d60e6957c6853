package api

import (
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// extension is a part of the API that clients look for by its alias before they use it.
type extension struct{ alias, name, updated, description string }

// extensions are those of Neutron's extensions that work here. An attribute or route of another
// extension does not exist.
var extensions = []extension{
	{"address-group", "Address group", "2020-07-15T10:00:00-00:00",
		"Named lists of address prefixes."},
	{"address-scope", "Address scope", "2015-07-26T10:00:00-00:00",
		"Sets of subnet pools between which routers translate no addresses."},
	{"agent", "agent", "2013-02-03T10:00:00-00:00",
		"The agent management extension."},
	{"allowed-address-pairs", "Allowed Address Pairs", "2013-07-23T10:00:00-00:00",
		"Provides allowed address pairs."},
	{"auto-floating-ip", "Floating IPs at boot", "2026-12-30T10:00:00-00:00",
		"Kilonova's own: a network can give each new instance a floating IP."},
	{"auto-allocated-topology", "Auto Allocated Topology Services", "2016-01-01T10:00:00-00:00",
		"A network and a router for a project, made on demand."},
	{"availability_zone", "Availability Zone", "2015-01-01T10:00:00-00:00",
		"The availability zone extension."},
	{"binding", "Port Binding", "2014-02-03T10:00:00-00:00",
		"Expose port bindings of a virtual port to external application."},
	{"binding-extended", "Port Bindings Extended", "2017-07-17T10:00:00-00:00",
		"Expose port bindings of a virtual port to external application."},
	{"default-subnetpools", "Default Subnetpools", "2016-02-18T10:00:00-00:00",
		"A subnet can come from the default pool of its IP version."},
	{"dns-domain-ports", "dns_domain for ports", "2017-04-24T10:00:00-00:00",
		"A port can have a DNS domain of its own."},
	{"dns-integration", "DNS Integration", "2015-08-15T18:00:00-00:00",
		"Names and domains of ports, networks and floating IPs."},
	{"dns-integration-domain-keywords", "DNS domain names with keywords allowed", "2020-06-15T18:00:00-00:00",
		"A DNS domain can contain the id or name of the project or user."},
	{"empty-string-filtering", "Empty String Filtering Extension", "2018-05-01T10:00:00-00:00",
		"Allow filtering by attributes with empty string value."},
	{"expose-port-forwarding-in-fip", "Port forwardings of floating IPs", "2018-07-23T10:00:00-00:00",
		"A floating IP lists its port forwardings."},
	{"ext-gw-mode", "Neutron L3 Configurable external gateway mode", "2013-03-28T10:00:00-00:00",
		"Extension of the router abstraction for specifying whether SNAT should occur on the external gateway."},
	{"external-net", "Neutron external network", "2013-01-14T10:00:00-00:00",
		"Adds external network attribute to network resource."},
	{"extra_dhcp_opt", "Neutron Extra DHCP options", "2013-03-17T12:00:00-00:00",
		"Extra options configuration for DHCP. For example PXE boot options to DHCP clients can be specified (e.g. " +
			"tftp-server, server-ip-address, bootfile-name)."},
	{"extraroute", "Neutron Extra Route", "2013-02-01T10:00:00-00:00",
		"Extra routes configuration for L3 router."},
	{"extraroute-atomic", "Atomically add/remove extra routes", "2019-07-10T00:00:00+00:00",
		"Edit extra routes of a router on server side by atomically adding/removing extra routes."},
	{"filter-validation", "Filter parameters validation", "2018-07-04T10:00:00-00:00",
		"Provides validation on filter parameters."},
	{"fip-port-details", "Floating IP Port Details Extension", "2018-04-09T10:00:00-00:00",
		"Add port_details attribute to Floating IP resource."},
	{"floating-ip-port-forwarding", "Floating IP Port Forwarding", "2018-05-07T10:00:00-00:00",
		"Ports of a floating IP lead to ports of fixed IPs."},
	{"floating-ip-port-forwarding-description", "Descriptions of port forwardings", "2019-11-01T10:00:00-00:00",
		"A port forwarding has a description."},
	{"floating-ip-port-forwarding-detail", "Details of port forwardings", "2020-07-01T10:00:00-00:00",
		"The port forwardings in a floating IP have their id and internal_port_id."},
	{"floating-ip-port-forwarding-port-ranges", "Ranges in port forwardings", "2020-07-01T10:00:00-00:00",
		"A port forwarding can have ranges of ports."},
	{"ip-substring-filtering", "IP address substring filtering", "2017-11-28T09:00:00-00:00",
		"Provides IP address substring filtering when listing ports."},
	{"ip_allocation", "IP Allocation", "2016-06-10T23:00:00-00:00",
		"IP allocation extension."},
	{"l2_adjacency", "L2 Adjacency", "2016-04-12T16:00:00-00:00",
		"Display L2 Adjacency for Neutron Networks."},
	{"net-mtu", "Network MTU", "2015-03-25T10:00:00-00:00",
		"Provides MTU attribute for a network resource."},
	{"net-mtu-writable", "Network MTU (writable)", "2017-07-12T00:00:00-00:00",
		"Provides a writable MTU attribute for a network resource."},
	{"network_availability_zone", "Network Availability Zone", "2015-01-01T10:00:00-00:00",
		"Availability zone support for network."},
	{"pagination", "Pagination support", "2016-06-12T00:00:00-00:00",
		"Extension that indicates that pagination is enabled."},
	{"port-security", "Port Security", "2012-07-23T10:00:00-00:00",
		"Provides port security."},
	{"port-security-groups-filtering", "Port filtering on security groups", "2018-01-09T09:00:00-00:00",
		"Provides security groups filtering when listing ports."},
	{"project-id", "project_id field enabled", "2016-09-09T09:09:09-09:09",
		"Extension that indicates that project_id field is enabled."},
	{"provider", "Provider Network", "2012-09-07T10:00:00-00:00",
		"Expose mapping of virtual networks to physical networks."},
	{"qos", "Quality of Service", "2015-06-08T10:00:00-00:00",
		"Policies that limit and mark the packets of ports and networks."},
	{"qos-bw-limit-direction", "Direction for QoS bandwidth limit rule", "2017-04-10T10:00:00-00:00",
		"A bandwidth limit is for ingress or egress."},
	{"qos-default", "QoS default policy", "2017-04-06T10:00:00-00:00",
		"New networks get the default QoS policy of their project."},
	{"qos-fip", "Floating IP QoS", "2017-07-20T10:00:00-00:00",
		"A QoS policy limits the bandwidth of a floating IP."},
	{"qos-gateway-ip", "Router gateway IP QoS", "2018-02-24T10:00:00-00:00",
		"A QoS policy limits the bandwidth of the gateway of a router."},
	{"qos-port-network-policy", "QoS port network policy ID", "2019-11-01T10:00:00-00:00",
		"A port shows the QoS policy of its network."},
	{"qos-pps", "QoS packet rate limit", "2021-05-12T10:00:00-00:00",
		"Rules that limit the packets per second."},
	{"qos-rule-type-details", "Details of QoS rule types", "2017-06-22T10:00:00-00:00",
		"A type of QoS rules shows its parameters."},
	{"qos-rule-type-filter", "Filters of QoS rule types", "2022-02-02T10:00:00-00:00",
		"The list of rule types accepts all_rules and all_supported."},
	{"qos-rules-alias", "Aliases of QoS rules", "2018-10-07T10:00:00-00:00",
		"Routes for QoS rules without the id of their policy."},
	{"quota-check-limit", "Quota engine limit check", "2021-09-08T16:00:00-00:00",
		"Support for checking the resource usage before applying a new quota limit."},
	{"quota-check-limit-default", "Quota engine limit check by default", "2024-08-21T16:00:00-00:00",
		"By default, the Neutron quota engine checks the resource usage before applying a new quota limit."},
	{"quota_details", "Quota details management support", "2017-02-10T10:00:00-00:00",
		"Expose functions for quotas usage statistics per project."},
	{"quotas", "Quota management support", "2012-07-29T10:00:00-00:00",
		"Expose functions for quotas management per project."},
	{"rbac-address-group", "RBAC for address groups", "2021-01-20T10:00:00-00:00",
		"Address groups can be shared by RBAC policies."},
	{"rbac-address-scope", "RBAC for address scopes", "2020-02-12T10:00:00-00:00",
		"Address scopes can be shared by RBAC policies."},
	{"rbac-policies", "RBAC Policies", "2015-06-17T10:00:00-00:00",
		"Policies that let other projects use a resource."},
	{"rbac-security-groups", "RBAC for security groups", "2019-02-14T10:00:00-00:00",
		"Security groups can be shared by RBAC policies."},
	{"rbac-subnetpool", "RBAC for subnet pools", "2020-02-05T10:00:00-00:00",
		"Subnet pools can be shared by RBAC policies."},
	{"revision-if-match", "If-Match constraints based on revision_number", "2016-12-11T00:00:00-00:00",
		"Extension indicating that If-Match based on revision_number is supported."},
	{"router", "Neutron L3 Router", "2012-07-20T10:00:00-00:00",
		"Router abstraction for basic L3 forwarding between L2 Neutron networks and access to external networks " +
			"via a NAT gateway."},
	{"router_availability_zone", "Router Availability Zone", "2015-01-01T10:00:00-00:00",
		"Availability zone support for router."},
	{"security-group", "security-group", "2012-10-05T10:00:00-00:00",
		"The security groups extension."},
	{"security-groups-default-rules", "Default rules for security groups", "2022-12-19T10:00:00-00:00",
		"The rules that new security groups get."},
	{"security-groups-normalized-cidr", "Normalized CIDR field for security group rules", "2020-07-28T10:00:00-00:00",
		"Add new field with normalized remote_ip_prefix cidr in SG rule."},
	{"security-groups-remote-address-group", "Address groups in security group rules", "2020-08-25T10:00:00-00:00",
		"A rule can name an address group as its remote side."},
	{"security-groups-rules-belongs-to-default-sg", "Security group rule belongs to the project's default security " +
		"group", "2023-05-23T10:00:00-00:00",
		"Flag to determine if the security group rule belongs to the project's default security group."},
	{"security-groups-shared-filtering", "Security group filtering on the shared field", "2021-10-05T09:00:00-00:00",
		"Support filtering security groups on the shared field."},
	{"sorting", "Sorting support", "2016-06-12T00:00:00-00:00",
		"Extension that indicates that sorting is enabled."},
	{"standard-attr-description", "Descriptions", "2016-02-10T10:00:00-00:00",
		"Extension to add descriptions to standard attributes."},
	{"standard-attr-revisions", "Resource revision numbers", "2016-04-11T10:00:00-00:00",
		"This extension will display the revision number of neutron resources."},
	{"standard-attr-tag", "Tag support for resources with standard attribute", "2017-01-01T00:00:00-00:00",
		"Enables to set tag on resources with standard attribute."},
	{"standard-attr-timestamp", "Resource timestamps", "2016-09-12T10:00:00-00:00",
		"Adds created_at and updated_at fields to all Neutron resources that have Neutron standard attributes."},
	{"stateful-security-group", "Stateful security group", "2019-11-26T09:00:00-00:00",
		"Indicates if the security group is stateful or not."},
	{"subnet-dns-publish-fixed-ip", "Subnet DNS publish fixed IP", "2019-05-04T10:00:00-00:00",
		"A subnet can publish the fixed IPs of its ports in DNS."},
	{"subnet-external-network", "Subnet belongs to an external network", "2024-02-05T18:00:00-00:00",
		"Informs if the subnet belongs to an external network."},
	{"subnet_allocation", "Subnet Allocation", "2015-03-30T10:00:00-00:00",
		"Subnets get their CIDRs from subnet pools."},
	{"subnet_onboard", "Subnet Onboard", "2018-12-18T10:00:00-00:00",
		"The subnets of a network can move into a subnet pool."},
	{"subnetpool-prefix-ops", "Subnet Pool Prefix Operations", "2019-02-08T10:00:00-00:00",
		"Prefixes can be added to a subnet pool and removed from it."},
	{"tag-creation", "Tag creation extension", "2024-07-23T10:00:00-00:00",
		"Allow to create multiple tags for a resource."},
	{"tag-ports-during-bulk-creation", "Tag Ports During Bulk Creation", "2019-12-29T19:00:00-00:00",
		"Allow to tag ports during bulk creation."},
	{"trunk", "Trunk Extension", "2016-01-01T10:00:00-00:00",
		"VLAN tags on the interface of a port lead to subports."},
	{"trunk-details", "Trunk port details", "2016-01-01T10:00:00-00:00",
		"The parent port of a trunk lists its subports."},
}

func (e extension) view() map[string]any {
	return map[string]any{"alias": e.alias, "name": e.name, "description": e.description, "updated": e.updated,
		"links": []any{}}
}

// listExtensions answers GET /extensions.
func listExtensions(*httpapi.Request) (any, error) {
	all := make([]any, len(extensions))
	for i, e := range extensions {
		all[i] = e.view()
	}
	return map[string]any{"extensions": all}, nil
}

// showExtension answers GET /extensions/{alias}.
func showExtension(r *httpapi.Request) (any, error) {
	for _, e := range extensions {
		if e.alias == r.Vars["alias"] {
			return map[string]any{"extension": e.view()}, nil
		}
	}
	return nil, network.ExtensionNotFound(r.Vars["alias"])
}

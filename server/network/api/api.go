// Package api serves Neutron's Network API v2.0 below /network/v2.0, and its version list at
// /network. Clients find the service in the catalog and append the version.
//
// The attributes of each kind of resource are a table in the file of the kind: resource.go decodes,
// encodes, filters and sorts them. An attribute or route of an extension exists only if
// extension.go lists the extension.
package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

const prefix = "/network/v2.0"

// refusal is Neutron's message if a policy rule refuses the caller.
const refusal = "rule:%s is disallowed by policy"

// null is the body of answers that are JSON's null.
var null = json.RawMessage("null")

// Services returns the version list and the API.
func Services(s *network.Service) []*httpapi.Service {
	routes := allRoutes(s)
	for i := range routes {
		routes[i].Handler = withStatus(routes[i].Handler)
	}
	return []*httpapi.Service{
		{Name: "network-versions", Type: "network", Prefix: "/network", Errors: errorFormat{}, Routes: versionRoutes()},
		{Name: "network", Prefix: prefix, Errors: errorFormat{}, Refusal: refusal, Routes: routes, FollowsPolicy: true,
			CanonicalPath: canonicalPath},
	}
}

// kinds are the kinds of resources.
type kinds struct {
	shares   *resource[structs.ShareID, networks.Share, networks.Share]
	segments *segments
	defaults *defaultRules
	pools    subnetPools
	scopes   *addressScopes

	networks    *resource[structs.NetworkID, networks.Network, networks.Network]
	subnets     *resource[structs.SubnetID, networks.Subnet, network.SubnetSpec]
	ports       *resource[structs.PortID, networks.Port, networks.PortSpec]
	routers     *resource[structs.RouterID, networks.Router, networks.RouterSpec]
	floatingIPs floatingIPs
	forwardings *portForwardings
	qos         qos
	trunks      trunks
	groups      *resource[structs.SecurityGroupID, networks.SecurityGroup, networks.SecurityGroup]
	rules       *groupRules
	addresses   addressGroups
}

func newKinds(s *network.Service) kinds {
	forwardings := newPortForwardings(s)
	k := kinds{
		shares: newShares(s), pools: newSubnetPools(s), scopes: newAddressScopes(s), defaults: newDefaultRules(s),
		segments: newSegments(s),
		networks: newResource(s.Networks, "network", "networks", "/networks", commonAttributes(s.Networks, true, true),
			networkAttributes(), networkDNSAttributes()),
		subnets: newResource(s.Subnets, "subnet", "subnets", "/subnets", commonAttributes(s.Subnets, true, true),
			subnetAttributes(), subnetDNSAttributes()),
		ports: newResource(s.Ports, "port", "ports", "/ports", commonAttributes(s.Ports, true, false),
			portAttributes(), portDNSAttributes()),
		routers: newResource(s.Routers, "router", "routers", "/routers", commonAttributes(s.Routers, true, true),
			routerAttributes()),
		floatingIPs: floatingIPs{newResource(s.FloatingIPs, "floatingip", "floatingips", "/floatingips",
			commonAttributes(s.FloatingIPs, false, true), floatingIPAttributes(), floatingIPDNSAttributes(),
			forwardingsOf(forwardings))},
		forwardings: forwardings, qos: newQoS(s), trunks: newTrunks(s),
		rules: newResource(s.SecurityGroupRules, "security_group_rule", "security_group_rules", "/security-group-rules",
			commonAttributes(s.SecurityGroupRules, false, false), securityGroupRuleAttributes()),
		addresses: newAddressGroups(s),
	}
	k.groups = newResource(s.SecurityGroups, "security_group", "security_groups", "/security-groups",
		commonAttributes(s.SecurityGroups, true, true), securityGroupAttributes(k.rules))
	// as in Neutron, the first list of a project creates its default group
	k.groups.beforeList = func(r *httpapi.Request) error {
		named, _ := text(255)(cmp.Or(r.Query().Get("project_id"), r.Query().Get("tenant_id"))) // "" if invalid
		return s.EnsureDefaultGroupOf(r.Context(), r.Caller, cmp.Or(structs.ProjectID(named), r.Caller.ProjectID))
	}
	k.rules.beforeList = k.groups.beforeList
	return k
}

func allRoutes(s *network.Service) []httpapi.Route {
	k := newKinds(s)
	return slices.Concat(
		k.shares.routes(), k.shares.updateRoute(k.shares.update),
		k.pools.allRoutes(), k.scopes.routes(), k.scopes.updateRoute(k.scopes.update), topologies{s}.routes(),
		k.defaults.routes(), k.segments.routes(), k.segments.updateRoute(k.segments.update), availability{s}.routes(),
		k.networks.routes(), k.networks.updateRoute(k.networks.update), k.networks.tagRoutes(),
		k.subnets.routes(), k.subnets.updateRoute(k.subnets.update), k.subnets.tagRoutes(),
		k.ports.routes(), k.ports.updateRoute(k.ports.update), k.ports.tagRoutes(), bindings{s}.routes(),
		k.routers.routes(), k.routers.updateRoute(k.routers.update), k.routers.tagRoutes(),
		routers{s, k.routers}.actions(),
		k.floatingIPs.routes(), k.floatingIPs.updateRoute(k.floatingIPs.update), k.floatingIPs.tagRoutes(),
		k.forwardings.partRoutes(k.forwardings.update), k.qos.routes(), k.trunks.allRoutes(),
		k.groups.routes(), k.groups.updateRoute(k.groups.update), k.groups.tagRoutes(),
		k.addresses.routes(), k.addresses.updateRoute(k.addresses.update),
		k.addresses.action("add_addresses", s.AddAddresses), k.addresses.action("remove_addresses", s.RemoveAddresses),
		k.rules.routes(), quotas{s}.routes(), agents{s}.routes(),
		[]httpapi.Route{
			{Method: http.MethodGet, Path: "", Rule: network.RuleInfo, Handler: listResources},
			{Method: http.MethodGet, Path: "/", Rule: network.RuleInfo, Handler: listResources},
			{Method: http.MethodGet, Path: "/extensions", Rule: network.RuleInfo, Handler: listExtensions},
			{Method: http.MethodGet, Path: "/extensions/{alias}", Rule: network.RuleInfo, Handler: showExtension},
		})
}

// collections are the first segments of paths that clients spell with hyphens or underscores.
var collections = map[string]string{"rbac_policies": "rbac-policies", "address_scopes": "address-scopes",
	"auto_allocated_topology":      "auto-allocated-topology",
	"default_security_group_rules": "default-security-group-rules", "floatingip-pools": "floatingip_pools",
	"network_ip_availabilities": "network-ip-availabilities", "service_providers": "service-providers",
	"security_groups": "security-groups", "address_groups": "address-groups",
	"security_group_rules": "security-group-rules", "availability-zones": "availability_zones",
	"policies": "qos/policies"}

// canonicalPath accepts the spellings that Neutron accepts: hyphens for underscores in the names of
// collections, a slash at the end, and the suffix .json.
func canonicalPath(path string) string {
	rest, ok := strings.CutPrefix(path, prefix+"/")
	if !ok || rest == "" {
		return path
	}
	first, more, _ := strings.Cut(strings.TrimSuffix(strings.TrimSuffix(rest, "/"), ".json"), "/")
	if name, ok := collections[first]; ok {
		first = name
	}
	if more != "" {
		first += "/" + more
	}
	return prefix + "/" + first
}

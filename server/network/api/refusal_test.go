package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRefusals sends a request for each refusal of the contract. Each one has Neutron's type and
// status, and changes nothing.
func TestRefusals(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.host("host1")
	ids := map[string]string{}
	ids["ext"], ids["extsub"] = c.external()
	ids["net"], ids["sub"] = c.network(member, "blue")
	ids["net2"], ids["sub2"] = c.network(member, "green") // the same addresses
	ids["free"] = c.make(member, "subnet", `"network_id": "`+ids["net"]+`", "ip_version": 4, "cidr": "10.9.0.0/24",
		"gateway_ip": null`)
	ids["slaac"] = c.make(member, "subnet", `"network_id": "`+ids["net2"]+`", "ip_version": 6, "cidr": "fd00::/64",
		"ipv6_ra_mode": "slaac", "ipv6_address_mode": "slaac"`)
	ids["router"] = c.make(member, "router", `"external_gateway_info": {"network_id": "`+ids["ext"]+`"}`)
	ids["router2"] = c.make(member, "router", "")
	ids["ifport"] = c.put(member, "/routers/"+ids["router"]+"/add_router_interface",
		`{"subnet_id": "`+ids["sub"]+`"}`).want(200).json()["port_id"].(string)
	c.put(member, "/routers/"+ids["router"], `{"router": {"routes": [{"destination": "172.16.0.0/16",
		"nexthop": "10.0.0.9"}]}}`).want(200)
	ids["group"] = c.make(member, "security_group", `"name": "web"`)
	ids["unused"] = c.make(member, "security_group", `"name": "unused"`)
	for _, g := range c.get(member, "/security-groups?name=default").list("security_groups") {
		ids["default"] = g["id"].(string)
	}
	ids["port"] = c.make(member, "port", `"network_id": "`+ids["net"]+`", "security_groups": ["`+ids["group"]+`"],
		"fixed_ips": [{"ip_address": "10.0.0.7"}]`)
	ids["port2"] = c.make(member, "port", `"network_id": "`+ids["net2"]+`"`)
	ids["bound"] = c.make(serviceFor, "port", `"network_id": "`+ids["net"]+`", "project_id": "p1", "device_id": "i-1",
		"device_owner": "compute:nova", "binding:host_id": "host1"`)
	ids["fip"] = c.make(member, "floatingip", `"floating_network_id": "`+ids["ext"]+`", "port_id": "`+ids["port"]+`"`)
	for range 3 { // with the gateway and fip, one address is left
		c.make(member, "floatingip", `"floating_network_id": "`+ids["ext"]+`"`)
	}
	ids["last"] = c.make(member, "floatingip", `"floating_network_id": "`+ids["ext"]+`"`)
	c.make(member, "security_group_rule", `"security_group_id": "`+ids["group"]+`", "direction": "ingress",
		"ethertype": "IPv6", "protocol": "icmpv6"`)
	c.put(admin, "/quotas/p1", `{"quota": {"network": 2}}`).want(200)
	ids["none"] = "00000000-0000-4000-8000-000000000000"

	c.refuses(ids, refusals)
}

// refuses sends requests in the form of refusals, in which <NAME> stands for a value of ids.
func (c *cloud) refuses(ids map[string]string, requests []string) {
	t := c.t
	t.Helper()
	before := c.snapshot()
	for _, r := range requests {
		fields := strings.SplitN(r, " ", 6)
		token := callers[fields[0]]
		text := ""
		if len(fields) == 6 {
			text = fields[5]
		}
		for name, id := range ids {
			fields[2] = strings.ReplaceAll(fields[2], "<"+name+">", id)
			text = strings.ReplaceAll(text, "<"+name+">", id)
		}
		a := c.do(token, fields[1], fields[2], text)
		if fields[3] != fmt.Sprint(a.status) || !strings.Contains(string(a.body), `"type":"`+fields[4]+`"`) {
			t.Errorf("%s\ngot %d %s", r, a.status, a.body)
		}
	}
	require.Equal(t, before, c.snapshot(), "a refused request must change nothing")
}

// refusals are: role, method, path, status, type, body.
var refusals = []string{
	`member POST /networks 409 OverQuota {"network": {}}`,
	`member POST /networks 409 OverQuota {"network": {"shared": true}}`, // the quota goes before the policy
	`admin POST /networks 409 FlatNetworkInUse {"network": {"provider:network_type": "flat", "provider:physical_network": "physnet1"}}`,
	`admin POST /networks 400 InvalidInput {"network": {"provider:network_type": "vlan", "provider:physical_network": "physnet1"}}`,
	`admin POST /networks 400 HTTPBadRequest {"network": {"provider:network_type": "gre"}}`,
	`admin POST /networks 400 InvalidInput {"network": {"mtu": 9000}}`,
	`admin POST /networks 404 AvailabilityZoneNotFound {"network": {"availability_zone_hints": ["mars"]}}`,
	`other POST /networks 400 HTTPBadRequest {"network": {"project_id": "p1"}}`,
	`admin POST /networks 400 HTTPBadRequest {"network": {"project_id": "p1", "tenant_id": "p2"}}`,
	`admin POST /networks 400 HTTPBadRequest {"network": {}, "more": 1}`,
	`admin POST /networks 400 HTTPBadRequest {"network": {"name": 5}}`,
	`admin POST /networks 400 HTTPBadRequest {"net": {}}`,
	`admin POST /networks 400 HTTPBadRequest {`,
	`admin POST /networks 400 HTTPBadRequest`,
	`member PUT /networks/<net> 403 PolicyNotAuthorized {"network": {"shared": false}}`,
	`member PUT /networks/<net> 400 HTTPBadRequest {"network": {"id": "x"}}`,
	`admin PUT /networks/<ext> 409 ExternalNetworkInUse {"network": {"router:external": false}}`,
	`admin PUT /networks/<net> 400 InvalidInput {"network": {"provider:segmentation_id": 7}}`,
	`member PUT /networks/<net2> 409 NetworkMTUSubnetConflict {"network": {"mtu": 1000}}`,
	`member DELETE /networks/<net> 409 NetworkInUse`,
	`member DELETE /networks/<none> 404 NetworkNotFound`,

	`member POST /subnets 400 HTTPBadRequest {"subnet": {"network_id": "<net>"}}`,
	`member POST /subnets 400 BadRequest {"subnet": {"network_id": "<net>", "ip_version": 4}}`,
	`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 6, "cidr": "10.1.0.0/24"}}`,
	`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.0.0.128/25"}}`,
	`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.1.0.0/31"}}`,
	`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 6, "cidr": "fd01::/65", "ipv6_address_mode": "slaac"}}`,
	`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 6, "cidr": "fd01::/64", "ipv6_address_mode": "slaac", "ipv6_ra_mode": "dhcpv6-stateful"}}`,
	`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 6, "cidr": "fd01::/64", "ipv6_address_mode": "slaac", "enable_dhcp": false}}`,
	`member POST /subnets 400 InvalidAllocationPool {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.1.0.0/24", "allocation_pools": [{"start": "10.1.0.9", "end": "10.1.0.5"}]}}`,
	`member POST /subnets 400 OutOfBoundsAllocationPool {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.1.0.0/24", "allocation_pools": [{"start": "10.1.0.9", "end": "10.1.1.5"}]}}`,
	`member POST /subnets 409 OverlappingAllocationPools {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.1.0.0/24", "allocation_pools": [{"start": "10.1.0.9", "end": "10.1.0.20"}, {"start": "10.1.0.5", "end": "10.1.0.9"}]}}`,
	`member POST /subnets 409 GatewayConflictWithAllocationPools {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.1.0.0/24", "allocation_pools": [{"start": "10.1.0.1", "end": "10.1.0.5"}]}}`,
	`member POST /subnets 404 NetworkNotFound {"subnet": {"network_id": "<none>", "ip_version": 4, "cidr": "10.1.0.0/24"}}`,
	`member POST /subnets 403 PolicyNotAuthorized {"subnet": {"network_id": "<ext>", "ip_version": 4, "cidr": "10.1.0.0/24"}}`,
	`member PUT /subnets/<sub> 409 GatewayConflictWithAllocationPools {"subnet": {"gateway_ip": "10.0.0.9"}}`,
	`member PUT /subnets/<sub> 409 GatewayIpInUse {"subnet": {"gateway_ip": null}}`,
	`member PUT /subnets/<sub> 400 HTTPBadRequest {"subnet": {"cidr": "10.0.0.0/8"}}`,
	`member PUT /subnets/<sub> 400 DNSNameServersExhausted {"subnet": {"dns_nameservers": ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5", "10.0.0.6"]}}`,
	`member DELETE /subnets/<sub> 409 SubnetInUse`,

	`member POST /ports 409 IpAddressAlreadyAllocated {"port": {"network_id": "<net>", "fixed_ips": [{"ip_address": "10.0.0.7"}]}}`,
	`member POST /ports 400 InvalidIpForNetwork {"port": {"network_id": "<net>", "fixed_ips": [{"ip_address": "10.5.0.7"}]}}`,
	`member POST /ports 400 InvalidIpForSubnet {"port": {"network_id": "<net>", "fixed_ips": [{"subnet_id": "<sub>", "ip_address": "10.5.0.7"}]}}`,
	`member POST /ports 400 AllocationOnAutoAddressSubnet {"port": {"network_id": "<net2>", "fixed_ips": [{"ip_address": "fd00::5"}]}}`,
	`member POST /ports 404 SubnetNotFound {"port": {"network_id": "<net>", "fixed_ips": [{"subnet_id": "<none>"}]}}`,
	`member POST /ports 404 SecurityGroupNotFound {"port": {"network_id": "<net>", "security_groups": ["<none>"]}}`,
	`member POST /ports 404 NetworkNotFound {"port": {"network_id": "<none>"}}`,
	`member POST /ports 403 PolicyNotAuthorized {"port": {"network_id": "<ext>"}}`,
	`member POST /ports 403 PolicyNotAuthorized {"port": {"network_id": "<net>", "binding:host_id": "host1"}}`,
	`admin POST /ports 403 PolicyNotAuthorized {"port": {"network_id": "<net>", "binding:profile": {"a": 1}}}`,
	`member POST /ports 400 PortSecurityAndIPRequiredForSecurityGroups {"port": {"network_id": "<net>", "port_security_enabled": false, "security_groups": ["<group>"]}}`,
	`member POST /ports 409 AddressPairAndPortSecurityRequired {"port": {"network_id": "<net>", "port_security_enabled": false, "allowed_address_pairs": [{"ip_address": "10.0.0.8"}]}}`,
	`member POST /ports 400 InvalidInput {"port": {"network_id": "<net>", "device_owner": "network:router_interface", "device_id": "<router2>"}}`,
	`member PUT /ports/<port> 409 PortSecurityPortHasSecurityGroup {"port": {"port_security_enabled": false}}`,
	`member PUT /ports/<port> 403 PolicyNotAuthorized {"port": {"mac_address": "fa:16:3e:00:00:01"}}`,
	`manager PUT /ports/<bound> 409 PortBound {"port": {"mac_address": "fa:16:3e:00:00:01"}}`,
	`member PUT /ports/<bound> 409 PortInUse {"port": {"binding:vnic_type": "direct"}}`,
	`member PUT /ports/<ifport> 409 PortInUse {"port": {"device_id": "", "device_owner": ""}}`,
	`member DELETE /ports/<ifport> 409 ServicePortInUse`,
	`member POST /ports/<bound>/bindings 403 PolicyNotAuthorized {"binding": {"host": "host1"}}`,
	`admin POST /ports/<bound>/bindings 403 PolicyNotAuthorized {"binding": {"host": "host1"}}`,
	`service POST /ports/<bound>/bindings 409 PortBindingAlreadyExists {"binding": {"host": "host1"}}`,
	`service POST /ports/<bound>/bindings 409 PortBindingError {"binding": {"host": "mars"}}`,
	`service POST /ports/<port>/bindings 400 BadRequest {"binding": {"host": "host1"}}`,
	`service PUT /ports/<bound>/bindings/host1/activate 409 PortBindingAlreadyActive`,
	`service PUT /ports/<bound>/bindings/mars/activate 404 PortBindingNotFound`,
	`service DELETE /ports/<bound>/bindings/mars 404 PortBindingNotFound`,

	`member POST /routers 400 BadRequest {"router": {"external_gateway_info": {"network_id": "<net>"}}}`,
	`member POST /routers 409 IpAddressGenerationFailure {"router": {"external_gateway_info": {"network_id": "<ext>"}}}`,
	`member POST /routers 403 PolicyNotAuthorized {"router": {"external_gateway_info": {"network_id": "<ext>", "enable_snat": false}}}`,
	`member PUT /routers/<router> 409 RouterExternalGatewayInUseByFloatingIp {"router": {"external_gateway_info": {}}}`,
	`member PUT /routers/<router> 400 InvalidRoutes {"router": {"routes": [{"destination": "172.16.0.0/16", "nexthop": "10.77.0.9"}]}}`,
	`member PUT /routers/<router> 400 InvalidRoutes {"router": {"routes": [{"destination": "172.16.0.0/16", "nexthop": "10.0.0.1"}]}}`,
	`member PUT /routers/<router>/add_extraroutes 400 InvalidRoutes {"router": {"routes": [{"destination": "172.17.0.0/16", "nexthop": "10.77.0.9"}]}}`,
	`member DELETE /routers/<router> 409 RouterInUse`,
	`member PUT /routers/<router>/add_router_interface 400 BadRequest {}`,
	`member PUT /routers/<router>/add_router_interface 400 BadRequest {"subnet_id": "<sub>", "port_id": "<port>"}`,
	`member PUT /routers/<router>/add_router_interface 400 BadRequest {"subnet_id": "<free>"}`,
	`member PUT /routers/<router>/add_router_interface 400 BadRequest {"subnet_id": "<sub2>"}`,
	`member PUT /routers/<router2>/add_router_interface 409 IpAddressAlreadyAllocated {"subnet_id": "<sub>"}`,
	`member PUT /routers/<router2>/add_router_interface 409 PortInUse {"port_id": "<bound>"}`,
	`member PUT /routers/<router2>/add_router_interface 404 SubnetNotFound {"subnet_id": "<none>"}`,
	`member PUT /routers/<router2>/add_router_interface 404 PortNotFound {"port_id": "<none>"}`,
	`member PUT /routers/<router>/remove_router_interface 409 RouterInterfaceInUseByFloatingIP {"subnet_id": "<sub>"}`,
	`member PUT /routers/<router2>/remove_router_interface 404 RouterInterfaceNotFoundForSubnet {"subnet_id": "<sub>"}`,
	`member PUT /routers/<router2>/remove_router_interface 404 RouterInterfaceNotFound {"port_id": "<port>"}`,
	`member PUT /routers/<router>/remove_router_interface 400 SubnetMismatchForPort {"port_id": "<ifport>", "subnet_id": "<sub2>"}`,

	`member POST /floatingips 409 IpAddressGenerationFailure {"floatingip": {"floating_network_id": "<ext>"}}`,
	`member POST /floatingips 400 BadRequest {"floatingip": {"floating_network_id": "<net>"}}`,
	`member POST /floatingips 403 PolicyNotAuthorized {"floatingip": {"floating_network_id": "<ext>", "floating_ip_address": "198.51.100.30"}}`,
	`manager POST /floatingips 409 IpAddressAlreadyAllocated {"floatingip": {"floating_network_id": "<ext>", "floating_ip_address": "198.51.100.21"}}`,
	`member PUT /floatingips/<last> 404 ExternalGatewayForFloatingIPNotFound {"floatingip": {"port_id": "<port2>"}}`,
	`member PUT /floatingips/<last> 409 FloatingIPPortAlreadyAssociated {"floatingip": {"port_id": "<port>"}}`,
	`member PUT /floatingips/<last> 404 PortNotFound {"floatingip": {"port_id": "<none>"}}`,
	`member PUT /floatingips/<last> 400 BadRequest {"floatingip": {"fixed_ip_address": "10.0.0.7"}}`,
	`member PUT /floatingips/<last> 400 BadRequest {"floatingip": {"port_id": "<bound>", "fixed_ip_address": "10.0.0.7"}}`,

	`member POST /security-groups 409 SecurityGroupDefaultAlreadyExists {"security_group": {"name": "default"}}`,
	`member PUT /security-groups/<default> 409 SecurityGroupCannotUpdateDefault {"security_group": {"name": "x"}}`,
	`member PUT /security-groups/<group> 409 SecurityGroupInUse {"security_group": {"stateful": false}}`,
	`member DELETE /security-groups/<default> 409 SecurityGroupCannotRemoveDefault`,
	`member DELETE /security-groups/<group> 409 SecurityGroupInUse`,
	`member POST /security-group-rules 409 SecurityGroupRuleExists {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "ethertype": "IPv6", "protocol": 58}}`,
	`member POST /security-group-rules 400 SecurityGroupInvalidPortRange {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "protocol": "tcp", "port_range_min": 5, "port_range_max": 4}}`,
	`member POST /security-group-rules 400 SecurityGroupProtocolRequiredWithPorts {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "port_range_min": 5, "port_range_max": 5}}`,
	`member POST /security-group-rules 400 SecurityGroupMissingIcmpType {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "protocol": "icmp", "port_range_max": 5}}`,
	`member POST /security-group-rules 400 SecurityGroupInvalidIcmpValue {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "protocol": "icmp", "port_range_min": 300}}`,
	`member POST /security-group-rules 400 SecurityGroupRuleInvalidProtocol {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "protocol": "spx"}}`,
	`member POST /security-group-rules 400 SecurityGroupRuleParameterConflict {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "remote_ip_prefix": "fd00::/64"}}`,
	`member POST /security-group-rules 400 SecurityGroupMultipleRemoteEntites {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "remote_ip_prefix": "10.0.0.0/8", "remote_group_id": "<group>"}}`,
	`member POST /security-group-rules 404 SecurityGroupNotFound {"security_group_rule": {"security_group_id": "<none>", "direction": "ingress"}}`,
	`member POST /security-group-rules 404 SecurityGroupNotFound {"security_group_rule": {"security_group_id": "web", "direction": "ingress"}}`,
	`member POST /security-group-rules 404 SecurityGroupNotFound {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "remote_group_id": "web"}}`,
	`member POST /security-group-rules 404 AddressGroupNotFound {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "remote_address_group_id": "web"}}`,
	`member POST /security-group-rules 400 SecurityGroupInvalidPortValue {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "protocol": "tcp", "port_range_min": 1, "port_range_max": 70000}}`,
	`member POST /security-group-rules 400 SecurityGroupInvalidPortValue {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "protocol": "tcp", "port_range_min": 0, "port_range_max": 7}}`,
	`member POST /security-group-rules 400 InvalidCIDR {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "remote_ip_prefix": "nope"}}`,
	`member POST /security-group-rules 400 SecurityGroupRuleInvalidEtherType {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "ethertype": "IPX"}}`,
	`member POST /security-group-rules 400 SecurityGroupRuleInvalidProtocol {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "protocol": 300}}`,
	`member POST /security-group-rules 409 SecurityGroupRuleExists {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress", "ethertype": "IPv6", "protocol": "ICMP", "remote_ip_prefix": "::/0"}}`,
	`member POST /security-group-rules 409 DuplicateSecurityGroupRuleInPost {"security_group_rules": [{"security_group_id": "<group>", "direction": "ingress", "protocol": "tcp", "remote_ip_prefix": ""}, {"security_group_id": "<group>", "direction": "ingress", "protocol": "tcp", "remote_ip_prefix": "0.0.0.0/0", "port_range_min": 1, "port_range_max": 65535}]}`,
	`member PUT /networks/<net> 400 InvalidInput {"network": {"admin_state_up": "perhaps"}}`,
	`member PUT /networks/<net> 400 InvalidInput {"network": {"mtu": "large"}}`,
	`other POST /security-group-rules 404 SecurityGroupNotFound {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress"}}`,
	`member PUT /security-group-rules/<none> 405 HTTPMethodNotAllowed {"security_group_rule": {}}`,

	`member PUT /networks/<net>/tags 400 InvalidInput {"tags": ["a", "a"]}`,
	`member PUT /networks/<none>/tags 404 NetworkNotFound {"tags": ["a"]}`,
	`member GET /networks/<net>/tags/x 404 TagNotFound`,
	`member DELETE /networks/<net>/tags/x 404 TagNotFound`,
	`member GET /quotas 403 PolicyNotAuthorized`,
	`member GET /quotas/p2 403 PolicyNotAuthorized`,
	`member PUT /quotas/p1 403 PolicyNotAuthorized {"quota": {"network": 5}}`,
	`admin PUT /quotas/p1 400 InvalidInput {"quota": {"network": 1}}`,
	`admin PUT /quotas/p1 400 HTTPBadRequest {"quota": {"cars": 1}}`,
	`admin DELETE /quotas/p3 404 TenantQuotaNotFound`,
	`admin GET /agents/<none> 404 AgentNotFound`,
	`member GET /extensions/metering 404 ExtensionNotFound`,
}

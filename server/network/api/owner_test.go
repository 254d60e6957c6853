package api

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

// An administrator adds to a member's resources. No filter may show a caller more than the whole list.
func TestFiltersOnlyShortenLists(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.runCases(`
		member POST /security-groups {"security_group":{}} -> 201 >g
		member POST /routers {"router":{"external_gateway_info":{"network_id":"$ext"}}} -> 201 >r
		member POST /ports {"port":{"network_id":"$net"}} -> 201 >p
		member POST /address-scopes {"address_scope":{"ip_version":4}} -> 201 >scope
		admin PUT /routers/$r/add_router_interface {"subnet_id":"$sub"} -> 200 "p1"
		admin POST /security-group-rules {"security_group_rule":{"security_group_id":"$g","direction":"ingress"}} -> 201
		admin POST /subnets {"subnet":{"network_id":"$net","ip_version":4,"cidr":"10.1.0.0/24"}} -> 201 "boss"
		admin POST /ports {"port":{"network_id":"$net","security_groups":["$g"]}} -> 201 "boss"
		admin POST /floatingips {"floatingip":{"floating_network_id":"$ext","port_id":"$p"}} -> 201 "boss"
		admin POST /trunks {"trunk":{"port_id":"$p"}} -> 201 "boss"
		admin POST /subnetpools {"subnetpool":{"name":"p","prefixes":["10.0.0.0/8"],"address_scope_id":"$scope"}} -> 201
		admin POST /address-groups {"address_group":{"project_id":"p1"}} -> 201 "p1"
		admin POST /qos/policies {"policy":{"shared":true}} -> 201 "boss"`)
	for plural, path := range map[string]string{
		"networks": "/networks", "subnets": "/subnets", "ports": "/ports", "routers": "/routers", "trunks": "/trunks",
		"floatingips": "/floatingips", "subnetpools": "/subnetpools", "address_scopes": "/address-scopes",
		"security_groups": "/security-groups", "security_group_rules": "/security-group-rules",
		"address_groups": "/address-groups", "policies": "/qos/policies", "rbac_policies": "/rbac-policies",
	} {
		filters := map[string]bool{}
		for _, resource := range c.get(admin, path).list(plural) {
			for name, value := range resource {
				filters["?"+url.Values{name: {fmt.Sprint(value)}}.Encode()] = true
			}
		}
		require.NotEmpty(t, filters, path)
		for _, who := range []string{member, other} {
			whole := c.get(who, path).list(plural)
			for filter := range filters {
				if a := c.get(who, path+filter); a.status != 400 { // not every attribute is a filter
					require.Subset(t, whole, a.list(plural), "%s: %s%s", who, path, filter)
				}
			}
		}
	}
}

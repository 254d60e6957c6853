package api

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIPAvailability(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	const path, plural = "/network-ip-availabilities", "network_ip_availabilities"
	c.external()
	n, _ := c.network(member, "blue")
	c.make(member, "subnet", `"network_id": "`+n+`", "ip_version": 6, "cidr": "fd00::/56", "enable_dhcp": false`)
	c.make(member, "port", `"network_id": "`+n+`", "fixed_ips": [{"ip_address": "10.0.0.1"}, {"ip_address": "10.0.0.9"}]`)
	require.Contains(t, string(c.get(admin, path+"/"+n).want(200).body), `"total_ips":4722366482869645213948`)
	all := c.get(serviceFor, path+"?ip_version=4&project_id=p1").list(plural)
	require.Len(t, all, 1)
	require.Equal(t, "253 3 map[total_ips_in_allocation_pool:253 total_ips_in_subnet:254 "+
		"used_ips_in_allocation_pool:2 used_ips_in_subnet:3]",
		fmt.Sprint(all[0]["total_ips"], all[0]["used_ips"], all[0]["ip_availability_details"]))
	require.Len(t, c.get(admin, path).list(plural), 2)
	require.Len(t, c.get(admin, path+"?ip_version=6").list(plural), 1)
	c.get(admin, path+"?ip_version=5").want(400)
	require.Empty(t, c.get(member, path).list(plural))
	c.get(member, path+"/"+n).refused(404, "NetworkNotFound")
}

func TestServiceTypes(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, general := c.external()
	subnet := func(cidr, serves string) string {
		return c.make(admin, "subnet", `"network_id": "`+n+`", "ip_version": 4, "cidr": "`+cidr+`",
			"service_types": ["`+serves+`"]`)
	}
	subnet("192.0.2.0/24", "network:router_gateway")
	floating := subnet("203.0.113.0/24", "network:floatingip")
	router := c.make(member, "router", `"external_gateway_info": {"network_id": "`+n+`"}`)
	require.Contains(t, fmt.Sprint(c.value(member, "router", router, "external_gateway_info")), "192.0.2.")
	ip := c.make(member, "floatingip", `"floating_network_id": "`+n+`"`)
	require.Contains(t, c.value(member, "floatingip", ip, "floating_ip_address"), "203.0.113.")
	port := c.make(admin, "port", `"network_id": "`+n+`"`)
	require.Contains(t, fmt.Sprint(c.value(admin, "port", port, "fixed_ips")), general)

	c.put(admin, "/subnets/"+general, `{"subnet": {"service_types": ["compute:nova"]}}`).want(200)
	pools := c.get(member, "/floatingip_pools").list("floatingip_pools")
	require.Len(t, pools, 1)
	require.Equal(t, floating, pools[0]["subnet_id"])
	c.make(admin, "port", `"network_id": "`+n+`", "device_owner": "compute:"`)
	_, own := c.network(member, "blue")
	c.refuses(map[string]string{"n": n, "own": own}, []string{
		`admin POST /ports 409 IpAddressGenerationFailure {"port": {"network_id": "<n>", "device_owner": "compute:far"}}`,
		`admin PUT /subnets/<own> 400 InvalidSubnetServiceType {"subnet": {"service_types": [""]}}`,
		`other PUT /subnets/<own> 404 SubnetNotFound {"subnet": {"service_types": ["compute:nova"]}}`,
	})
}

func TestRegenerateMAC(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, _ := c.network(admin, "blue")
	port := c.make(admin, "port", `"network_id": "`+n+`"`)
	before := c.value(admin, "port", port, "mac_address")
	after := c.put(admin, "/ports/"+port, `{"port": {"mac_address": null}}`).want(200).json("port")["mac_address"]
	require.NotEqual(t, before, after)
	require.Regexp(t, `^fa:16:3e(:[0-9a-f]{2}){3}$`, after)
}

func TestSegments(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	const vlan = `{"provider:network_type": "vlan", "provider:physical_network": "physnet1", "provider:segmentation_id": 7}`
	n := c.make(admin, "network", `"name": "blue", "segments": [`+vlan+`]`)
	require.Equal(t, 7.0, c.value(admin, "network", n, "provider:segmentation_id"))
	all := c.get(admin, "/segments?network_id="+n).list("segments")
	require.Len(t, all, 1)
	id := all[0]["id"].(string)
	c.put(admin, "/segments/"+id, `{"segment": {"name": "rack"}}`).want(200)
	require.Equal(t, []any{"rack", "physnet1", "blue"}, []any{c.value(admin, "segment", id, "name"),
		c.value(admin, "segment", id, "physical_network"), c.value(admin, "network", n, "name")})
	subnet := c.make(admin, "subnet", `"network_id": "`+n+`", "ip_version": 4, "cidr": "10.0.0.0/24",
		"segment_id": "`+id+`"`)
	require.Equal(t, id, c.value(admin, "subnet", subnet, "segment_id"))
	_, own := c.network(member, "red")
	require.Empty(t, c.get(member, "/segments").list("segments"))
	c.refuses(map[string]string{"n": n, "id": id, "own": own, "vlan": vlan}, []string{
		`admin POST /segments 400 InvalidInput {"segment": {"network_id": "<n>", "network_type": "vxlan"}}`,
		`admin DELETE /segments/<id> 409 SegmentInUse`,
		`admin POST /networks 400 InvalidInput {"network": {"segments": [<vlan>, {"provider:network_type": "vxlan"}]}}`,
		`admin POST /networks 400 InvalidInput {"network": {"segments": [<vlan>], "provider:network_type": "vxlan"}}`,
		`admin POST /networks 409 VlanIdInUse {"network": {"segments": [<vlan>]}}`,
		`member POST /networks 403 PolicyNotAuthorized {"network": {"segments": [<vlan>]}}`,
		`admin PUT /subnets/<own> 400 NetworkIdsDontMatch {"subnet": {"segment_id": "<id>"}}`,
	})
}

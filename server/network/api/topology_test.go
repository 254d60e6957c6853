package api

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAutoAllocatedTopology(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	const path = "/auto-allocated-topology/p1"
	public, _ := c.external()
	c.get(member, path).refused(409, "AutoAllocationFailure")
	c.put(admin, "/networks/"+public, `{"network": {"is_default": true}}`).want(200)
	c.refuses(nil, []string{
		`member GET ` + path + `?fields=dry-run 409 AutoAllocationFailure`,
		`other GET ` + path + ` 403 PolicyNotAuthorized`,
		`admin POST /networks 409 DefaultExternalNetworkExists {"network": {"router:external": true, "is_default": true}}`,
		`admin POST /networks 400 InvalidInput {"network": {"is_default": true}}`,
	})
	for _, prefixes := range []string{`["10.64.0.0/16"], "default_prefixlen": 24`, `["fd00:1::/48"]`} {
		c.make(admin, "subnetpool", `"name": "p", "shared": true, "is_default": true, "prefixes": `+prefixes)
	}
	id := func(query string) any {
		return c.get(member, path+query).want(200).json("auto_allocated_topology")["id"]
	}
	require.Equal(t, "dry-run=pass", id("?fields=dry-run"))
	c.put(admin, "/quotas/p1", `{"quota": {"router": 0}}`).want(200)
	c.refuses(nil, []string{`member GET ` + path + ` 409 OverQuota`})
	c.delete(admin, "/quotas/p1").want(204)
	c.get(reader, path).refused(403, "PolicyNotAuthorized")

	n := id("").(string)
	c.get(reader, path).want(200)
	require.Equal(t, n, id(""))
	var subnets []any
	for _, s := range c.get(member, "/subnets?sort_key=name&sort_dir=asc&network_id="+n).list("subnets") {
		subnets = append(subnets, s["name"], s["cidr"], s["ipv6_address_mode"])
	}
	require.Equal(t, []any{"auto_allocated_subnet_v4", "10.64.0.0/24", nil,
		"auto_allocated_subnet_v6", "fd00:1::/64", "slaac"}, subnets)
	port := c.make(member, "port", `"network_id": "`+n+`"`)
	c.make(member, "floatingip", `"floating_network_id": "`+public+`", "port_id": "`+port+`"`)
	c.refuses(nil, []string{`member DELETE ` + path + ` 409 RouterInterfaceInUseByFloatingIP`})
	c.delete(member, "/ports/"+port).want(204)
	c.delete(member, path).want(204)
	require.Empty(t, c.get(member, "/routers").list("routers"))
	c.get(member, "/networks/"+n).want(404)
	require.NotEqual(t, n, id(""))
}

func TestTopologyBeyondTheQuotaOfAPool(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	public, _ := c.external()
	c.put(admin, "/networks/"+public, `{"network": {"is_default": true}}`).want(200)
	c.make(admin, "subnetpool", `"name": "p", "shared": true, "is_default": true, "prefixes": ["10.64.0.0/16"],
		"default_prefixlen": 24, "default_quota": 16`)
	c.get(member, "/auto-allocated-topology/p1").want(200)
	require.Len(t, c.get(member, "/subnets?cidr=10.0.0.0/20").list("subnets"), 1)
}

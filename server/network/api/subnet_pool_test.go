package api

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// fromPool asks for a subnet on a new network.
func (c *cloud) fromPool(token, attributes string) answer {
	c.t.Helper()
	return c.post(token, "/subnets", `{"subnet": {"network_id": "`+c.make(token, "network", "")+`", `+attributes+`}}`)
}

func TestSubnetAllocation(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	pool := c.make(admin, "subnetpool", `"name": "all", "prefixes": ["10.64.1.0/24", "10.64.0.9/24", "10.9.0.0/26"],
		"default_prefixlen": 26, "shared": true, "is_default": true, "default_quota": 256`)
	require.Equal(t, []any{"10.9.0.0/26", "10.64.0.0/23"}, c.value(member, "subnetpool", pool, "prefixes"))
	const byDefault = `"ip_version": 4, "use_default_subnetpool": true`
	require.Equal(t, "10.9.0.0/26", c.fromPool(member, byDefault).json("subnet")["cidr"], "the best fit")
	c.fromPool(member, byDefault+`, "cidr": "10.64.0.0/26"`).want(201)
	s := c.fromPool(member, byDefault+`, "prefixlen": 25`).want(201).json("subnet")
	require.Equal(t, []any{"10.64.0.128/25", "10.64.0.129", pool,
		[]any{map[string]any{"start": "10.64.0.130", "end": "10.64.0.254"}}},
		[]any{s["cidr"], s["gateway_ip"], s["subnetpool_id"], s["allocation_pools"]})
	c.fromPool(member, byDefault).refused(409, "SubnetPoolQuotaExceeded")
	c.delete(member, "/networks/"+s["network_id"].(string)).want(204)
	s = c.fromPool(member, byDefault+`, "gateway_ip": null`).want(201).json("subnet")
	require.Equal(t, []any{"10.64.0.64/26", nil}, []any{s["cidr"], s["gateway_ip"]})

	var wg sync.WaitGroup
	answers := make([]answer, 4)
	for i := range answers {
		wg.Go(func() { answers[i] = c.fromPool(other, byDefault) })
	}
	wg.Wait()
	cidrs := map[any]bool{}
	for _, a := range answers {
		cidrs[a.want(201).json("subnet")["cidr"]] = true
	}
	require.Len(t, cidrs, len(answers))
	c.fromPool(third, byDefault+`, "prefixlen": 24`).refused(409, "SubnetAllocationError")

	six := c.make(member, "subnetpool", `"name": "six", "prefixes": ["fd00:1::/48"], "default_quota": 2`)
	fromSix := `"ip_version": 6, "subnetpool_id": "` + six + `"`
	c.fromPool(member, fromSix).want(201)
	require.Equal(t, "fd00:1:0:1::1", c.fromPool(member, fromSix).json("subnet")["gateway_ip"])
	c.fromPool(member, fromSix).refused(409, "SubnetPoolQuotaExceeded")
	c.fromPool(other, fromSix).refused(404, "SubnetPoolNotFound")
	share := c.share(member, "subnetpool", six, "shared", "p2")
	c.fromPool(other, fromSix).want(201)
	c.delete(member, share).refused(409, "RbacPolicyInUse")
}

func TestSubnetPoolRefusals(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	plain, _ := c.network(member, "plain")
	ids := map[string]string{"plain": plain, "net": c.make(member, "network", ""),
		"scope":   c.make(member, "address_scope", `"ip_version": 4`),
		"foreign": c.make(other, "address_scope", `"ip_version": 4`),
		"public":  c.make(admin, "network", `"shared": true`)}
	ids["pool"] = c.make(member, "subnetpool", `"name": "p", "prefixes": ["10.0.0.0/16"], "min_prefixlen": 20,
		"max_prefixlen": 28, "address_scope_id": "`+ids["scope"]+`"`)
	c.make(admin, "subnetpool", `"name": "private", "prefixes": ["10.0.0.0/16"], "is_default": true`)
	ids["from"] = `"network_id": "` + ids["net"] + `", "ip_version": 4, "subnetpool_id": "` + ids["pool"] + `"`
	ids["new"] = `{"subnetpool": {"name": "q", "prefixes"`
	c.make(member, "subnet", ids["from"])
	c.refuses(ids, []string{
		`member POST /subnetpools 400 EmptySubnetPoolPrefixList <new>: []}}`,
		`member POST /subnetpools 400 PrefixVersionMismatch <new>: ["10.0.0.0/8", "fd00::/8"]}}`,
		`member POST /subnetpools 400 InvalidInput <new>: ["0.0.0.0/0"]}}`,
		`member POST /subnetpools 400 IllegalSubnetPoolPrefixBounds <new>: ["10.0.0.0/8"], "max_prefixlen": 33}}`,
		`member POST /subnetpools 403 PolicyNotAuthorized <new>: ["10.0.0.0/8"], "shared": true}}`,
		`member POST /subnetpools 403 PolicyNotAuthorized <new>: ["10.0.0.0/8"], "is_default": true}}`,
		`admin POST /subnetpools 400 InvalidInput <new>: ["10.0.0.0/8"], "is_default": true}}`,
		`member POST /subnetpools 409 AddressScopePrefixConflict <new>: ["10.0.0.0/8"], "address_scope_id": "<scope>"}}`,
		`member POST /subnetpools 404 AddressScopeNotFound <new>: ["10.0.0.0/8"], "address_scope_id": "<foreign>"}}`,
		`member POST /subnetpools 400 IllegalSubnetPoolIpVersionAssociationToAddressScope <new>: ["fd00::/8"],
			"address_scope_id": "<scope>"}}`,
		`member PUT /subnetpools/<pool> 400 IllegalSubnetPoolPrefixUpdate {"subnetpool": {"prefixes": ["10.0.0.0/17"]}}`,
		`member PUT /subnetpools/<pool>/remove_prefixes 400 IllegalSubnetPoolPrefixUpdate {"prefixes": ["10.0.0.0/24"]}`,
		`member PUT /subnetpools/<pool>/add_prefixes 400 PrefixVersionMismatch {"prefixes": ["fd00::/8"]}`,
		`member PUT /subnetpools/<pool>/onboard_network_subnets 400 IllegalSubnetPoolUpdate {"network_id": "<plain>"}`,
		`member PUT /subnetpools/<pool>/onboard_network_subnets 403 PolicyNotAuthorized {"network_id": "<public>"}`,
		`member DELETE /subnetpools/<pool> 400 SubnetPoolDeleteError`,
		`member DELETE /address-scopes/<scope> 409 AddressScopeInUse`,
		`member PUT /address-scopes/<scope> 403 PolicyNotAuthorized {"address_scope": {"shared": true}}`,
		`member POST /subnets 400 MinPrefixSubnetAllocationError {"subnet": {<from>, "prefixlen": 19}}`,
		`member POST /subnets 400 MaxPrefixSubnetAllocationError {"subnet": {<from>, "cidr": "10.0.200.0/29"}}`,
		`member POST /subnets 409 SubnetAllocationError {"subnet": {<from>, "cidr": "10.1.0.0/24"}}`,
		`member POST /subnets 400 BadRequest {"subnet": {<from>, "cidr": "10.0.200.0/24", "prefixlen": 24}}`,
		`member POST /subnets 400 BadRequest {"subnet": {<from>, "gateway_ip": "10.0.0.1"}}`,
		`member POST /subnets 400 BadRequest {"subnet": {"network_id": "<net>", "ip_version": 4,
			"use_default_subnetpool": true}}`,
		`member POST /subnets 400 NetworkSubnetPoolAffinityError {"subnet": {"network_id": "<net>", "ip_version": 4,
			"cidr": "10.7.0.0/24"}}`,
	})
}

func TestPoolsInAScope(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, subnet := c.network(member, "blue")
	scope := c.make(admin, "address_scope", `"ip_version": 4, "shared": true`)
	pool := c.make(member, "subnetpool", `"name": "p", "prefixes": ["10.0.2.0/23"], "address_scope_id": "`+scope+`"`)
	path := "/subnetpools/" + pool
	require.JSONEq(t, `[{"id": "`+subnet+`", "cidr": "10.0.0.0/24"}]`,
		string(c.put(member, path+"/onboard_network_subnets", `{"network_id": "`+n+`"}`).want(200).body))
	require.Equal(t, scope, c.value(member, "network", n, "ipv4_address_scope"))
	require.Nil(t, c.value(member, "network", n, "ipv6_address_scope"))
	c.put(member, path+"/add_prefixes", `{"prefixes": ["10.0.1.0/24"]}`).refused(400, "IllegalSubnetPoolUpdate")
	require.JSONEq(t, `{"prefixes": ["10.0.0.0/22"]}`,
		string(c.put(admin, path+"/add_prefixes", `{"prefixes": ["10.0.1.0/24"]}`).body))
	require.JSONEq(t, `{"prefixes": ["10.0.0.0/23", "10.0.3.0/24"]}`,
		string(c.put(admin, path+"/remove_prefixes", `{"prefixes": ["10.0.2.0/24"]}`).body))

	const private = `{"address_scope": {"shared": false}}`
	c.put(admin, "/address-scopes/"+scope, private).refused(400, "AddressScopeUpdateError")
	wildcard := c.onlyShare("object_id=" + scope)
	c.delete(admin, wildcard).refused(409, "RbacPolicyInUse")
	share := c.share(admin, "address_scope", scope, "shared", "p1")
	c.delete(admin, wildcard).want(204)
	require.Empty(t, c.get(other, "/address-scopes").list("address_scopes"))
	c.delete(admin, share).refused(409, "RbacPolicyInUse")
	c.delete(member, "/networks/"+n).want(204)
	c.delete(member, path).want(204)
	c.delete(admin, "/address-scopes/"+scope).want(204)
	require.Empty(t, c.get(admin, "/rbac-policies").list("rbac_policies"))
}

// The prefixes of a scope are the addresses that routers send from without translation.
func TestOnlyTheOwnerOfAScopeChangesItsPools(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	scope := c.make(admin, "address_scope", `"name": "corp", "ip_version": 4`)
	pool := c.make(admin, "subnetpool", `"name": "p", "project_id": "p1", "prefixes": ["10.64.0.0/16"],
		"address_scope_id": "`+scope+`"`)
	n, _ := c.network(member, "blue")
	path, more := "/subnetpools/"+pool, `{"prefixes": ["10.64.0.0/15"]}`
	c.refuses(nil, []string{
		`member PUT ` + path + `/add_prefixes 404 AddressScopeNotFound ` + more,
		`member PUT ` + path + ` 400 IllegalSubnetPoolUpdate {"subnetpool": ` + more + `}`,
		`member PUT ` + path + `/onboard_network_subnets 404 AddressScopeNotFound {"network_id": "` + n + `"}`,
	})
	c.post(admin, "/rbac-policies", shareBody("subnetpool", pool, "shared", "p2")).refused(400, "InvalidInput")
	for _, project := range []string{"p1", "p2"} {
		c.share(admin, "address_scope", scope, "shared", project)
	}
	c.share(admin, "subnetpool", pool, "shared", "p2")
	c.put(member, path, `{"subnetpool": {"address_scope_id": null}}`).refused(400, "IllegalSubnetPoolUpdate")
	c.put(member, path+"/add_prefixes", more).refused(400, "IllegalSubnetPoolUpdate")
	c.put(admin, path+"/add_prefixes", more).want(200)
}

func TestPrefixesOfAScopeAreBounded(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	scope := c.make(member, "address_scope", `"name": "s", "ip_version": 4`)
	for pool, status := range []int{201, 201, 400} {
		var prefixes []string
		for i := range 700 {
			prefixes = append(prefixes, fmt.Sprintf(`"10.%d.%d.0/25"`, 10*pool+i/250, i%250))
		}
		c.post(member, "/subnetpools", `{"subnetpool": {"name": "p", "address_scope_id": "`+scope+`", "prefixes": [`+
			strings.Join(prefixes, ",")+`]}}`).want(status)
	}
}

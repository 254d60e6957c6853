package api

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNetworkSubnetPort(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, s := c.network(member, "blue")
	v := c.get(member, "/networks/"+n).want(200).json("network")
	require.Equal(t, "p1", v["project_id"])
	require.Equal(t, "p1", v["tenant_id"])
	require.Equal(t, []any{s}, v["subnets"])
	require.EqualValues(t, 1450, v["mtu"])
	require.NotContains(t, v, "provider:network_type")
	require.Equal(t, "vxlan", c.get(admin, "/networks/"+n).json("network")["provider:network_type"])

	v = c.get(member, "/subnets/"+s).want(200).json("subnet")
	require.Equal(t, "10.0.0.1", v["gateway_ip"])
	require.Equal(t, []any{map[string]any{"start": "10.0.0.2", "end": "10.0.0.254"}}, v["allocation_pools"])

	p := c.post(member, "/ports", `{"port": {"network_id": "`+n+`"}}`).want(201).json("port")
	require.Equal(t, "DOWN", p["status"])
	require.Len(t, p["fixed_ips"], 1)
	require.Len(t, p["security_groups"], 1, "the default group")
	require.NotContains(t, p, "binding:host_id")
	require.Equal(t, "unbound", c.get(admin, "/ports/"+p["id"].(string)).json("port")["binding:vif_type"])

	c.delete(member, "/networks/"+n).refused(409, "NetworkInUse")
	c.delete(member, "/subnets/"+s).refused(409, "SubnetInUse")
	c.delete(member, "/ports/"+p["id"].(string)).want(204)
	c.delete(member, "/networks/"+n).want(204)
	c.get(member, "/subnets/"+s).refused(404, "SubnetNotFound")
}

func TestVisibility(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	own, subnet := c.network(member, "own")
	public, publicSubnet := c.external()
	shared := c.make(admin, "network", `"name": "shared", "shared": true`)
	port := c.make(member, "port", `"network_id": "`+own+`"`)

	require.Len(t, c.get(other, "/networks").list("networks"), 2)
	require.Len(t, c.get(member, "/networks").list("networks"), 3)
	require.Len(t, c.get(admin, "/networks").list("networks"), 3)
	require.Len(t, c.get(admin, "/networks?project_id=p1").list("networks"), 1)
	require.Len(t, c.get(other, "/networks?tenant_id=p1").list("networks"), 0)
	require.Len(t, c.get(other, "/networks?shared=True").list("networks"), 1)
	require.Len(t, c.get(other, "/subnets").list("subnets"), 1)
	require.Len(t, c.get(other, "/ports").list("ports"), 0)
	require.Len(t, c.get(serviceFor, "/ports?device_owner=").list("ports"), 1)
	for _, path := range []string{"/networks/" + own, "/subnets/" + subnet, "/ports/" + port} {
		for _, method := range []string{"GET", "DELETE"} {
			require.Equal(t, 404, c.do(other, method, path, "").status, method+path)
		}
		kind := path[1:7]
		require.Equal(t, 404, c.put(other, path, `{"`+map[string]string{"networ": "network", "subnet": "subnet",
			"ports/": "port"}[kind]+`": {"name": "x"}}`).status, path)
	}
	c.delete(other, "/networks/"+shared).refused(403, "PolicyNotAuthorized")
	c.put(other, "/networks/"+public, `{"network": {"name": "mine"}}`).refused(403, "PolicyNotAuthorized")
	c.get(other, "/subnets/"+publicSubnet).want(200)
	c.post(other, "/ports", `{"port": {"network_id": "`+public+`"}}`).refused(403, "PolicyNotAuthorized")
	c.post(other, "/ports", `{"port": {"network_id": "`+own+`"}}`).refused(404, "NetworkNotFound")
	c.make(other, "port", `"network_id": "`+shared+`"`)
	c.post(reader, "/networks", `{"network": {}}`).refused(403, "PolicyNotAuthorized")
	c.get("nobody", "/networks").want(401)
}

func TestListParameters(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	ids := map[string]string{}
	for _, name := range []string{"d", "b", "a", "c", ""} {
		ids[name] = c.make(member, "network", `"name": "`+name+`"`)
	}
	names := func(query string) (all []string) {
		t.Helper()
		for _, n := range c.get(member, "/networks?"+query).list("networks") {
			all = append(all, fmt.Sprint(n["name"]))
		}
		return all
	}
	require.Equal(t, []string{"", "a", "b", "c", "d"}, names("sort_key=name&sort_dir=asc"))
	require.Equal(t, []string{"d", "c"}, names("sort_key=name&sort_dir=desc&limit=2"))
	require.Equal(t, []string{"b", "a"}, names("sort_key=name&sort_dir=desc&limit=2&marker="+ids["c"]))
	require.Equal(t, []string{"a", "b"}, names("sort_key=name&sort_dir=asc&limit=2&page_reverse=True&marker="+ids["c"]))
	require.ElementsMatch(t, []string{"a", "b"}, names("name=a&name=b"))
	require.Equal(t, []string{""}, names("name="))
	require.Equal(t, []string{"a"}, names("name=a&status=ACTIVE&admin_state_up=1"))
	require.Empty(t, names("name=A"))
	require.Equal(t, map[string]any{"id": ids["a"]}, c.get(member, "/networks?fields=id&name=a").list("networks")[0])
	require.Empty(t, c.get(member, "/networks?fields=id,name&name=a").list("networks")[0])
	require.Equal(t, map[string]any{"name": "a"}, c.get(member, "/networks/"+ids["a"]+"?fields=name").json("network"))

	links := func(query string) (rels []any) {
		for _, l := range c.get(member, "/networks?"+query).list("networks_links") {
			rels = append(rels, l["rel"])
		}
		return rels
	}
	require.Equal(t, []any{"next", "previous"}, links("limit=5"), "the last page is full")
	require.Equal(t, []any{"previous"}, links("limit=6"))
	require.Equal(t, []any{"next"}, links("limit=6&page_reverse=True"))
	require.NotContains(t, c.get(member, "/networks?limit=0").json(), "networks_links")

	for _, bad := range []string{"colour=blue", "limit=x", "limit=-1", "sort_key=name", "sort_key=shared&sort_dir=asc",
		"sort_key=name&sort_dir=up", "admin_state_up=maybe", "mtu=large", "page_reverse=maybe", "created_at=x"} {
		c.get(member, "/networks?"+bad).refused(400, "HTTPBadRequest")
	}
	c.get(member, "/networks?limit=1&marker="+ids["a"][:35]+"x").refused(404, "NetworkNotFound")
}

func TestRevisions(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n := c.make(member, "network", `"name": "a"`)
	have := func() int { return int(c.get(member, "/networks/"+n).json("network")["revision_number"].(float64)) }
	first := have()
	match := func(revision int) string { return fmt.Sprintf("If-Match: revision_number=%d", revision) }
	c.do(member, "PUT", "/networks/"+n, `{"network": {"name": "b"}}`, match(first)).want(200)
	require.Equal(t, first+1, have())
	c.do(member, "PUT", "/networks/"+n, `{"network": {"name": "c"}}`, match(first)).
		refused(412, "RevisionNumberConstraintFailed")
	c.do(member, "DELETE", "/networks/"+n, "", match(first)).refused(412, "RevisionNumberConstraintFailed")
	c.do(member, "DELETE", "/networks/"+n, "", "If-Match: abc").refused(400, "HTTPBadRequest")
	c.make(member, "subnet", `"network_id": "`+n+`", "ip_version": 4, "cidr": "10.0.0.0/24"`)
	require.Greater(t, have(), first+1, "a new subnet changes the network")
	c.do(member, "DELETE", "/networks/"+n, "", match(have())).want(204)
}

func TestBulkCreateIsAtomic(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	made := c.post(member, "/networks", `{"networks": [{"name": "a"}, {"name": "b"}]}`).want(201).objects("networks")
	require.Len(t, made, 2)
	n := made[0]["id"].(string)
	c.make(member, "subnet", `"network_id": "`+n+`", "ip_version": 4, "cidr": "10.0.0.0/24"`)
	before := c.snapshot()
	c.post(member, "/ports", `{"ports": [{"network_id": "`+n+`", "fixed_ips": [{"ip_address": "10.0.0.7"}]},
		{"network_id": "`+n+`", "fixed_ips": [{"ip_address": "10.0.0.7"}]}]}`).refused(409, "IpAddressAlreadyAllocated")
	c.post(member, "/networks", `{"networks": [{"name": "a"}, {"shared": true}]}`).refused(403, "PolicyNotAuthorized")
	c.post(member, "/networks", `{"networks": []}`).refused(http.StatusBadRequest, "HTTPBadRequest")
	require.Equal(t, before, c.snapshot())
}

func TestSpellingsOfPaths(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	for _, path := range []string{"", "/", "/networks/", "/networks.json", "/security_groups", "/security-groups",
		"/availability-zones", "/security_group_rules", "/extensions/router.json"} {
		c.get(member, path).want(200)
	}
	c.get(member, "/nothing").refused(404, "HTTPNotFound")
	c.do(member, "GET", "/networks", "", "Accept: text/plain").refused(406, "HTTPNotAcceptable")
}

func TestDefaultGroupNeedsNoQuota(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.put(admin, "/quotas/p1", `{"quota": {"security_group": 0, "security_group_rule": 0}}`).want(200)
	require.Len(t, c.get(member, "/security-groups").list("security_groups"), 1)
	c.post(member, "/security-groups", `{"security_group": {}}`).refused(409, "OverQuota")
}

func TestDeletingANetworkTakesItsUnusedFloatingIPs(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	ext, _ := c.external()
	floating := c.make(member, "floatingip", `"floating_network_id": "`+ext+`"`)
	router := c.make(member, "router", `"external_gateway_info": {"network_id": "`+ext+`"}`)
	c.delete(admin, "/networks/"+ext).want(409)
	c.get(member, "/floatingips/"+floating).want(200)
	c.delete(member, "/routers/"+router).want(204)
	c.delete(admin, "/networks/"+ext).want(204)
	c.get(member, "/floatingips/"+floating).want(404)
	require.Contains(t, string(c.get(admin, "/quotas/p1/details").body), `"floatingip":{"limit":50,"reserved":0,"used":0}`)
}

func TestAFloatingIPWantsTheAddressOfAPortWithSeveral(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	ext, _ := c.external()
	net, subnet := c.network(member, "blue")
	router := c.make(member, "router", `"external_gateway_info": {"network_id": "`+ext+`"}`)
	c.put(member, "/routers/"+router+"/add_router_interface", `{"subnet_id": "`+subnet+`"}`).want(200)
	port := `"port_id": "` + c.make(member, "port", `"network_id": "`+net+`",
		"fixed_ips": [{"ip_address": "10.0.0.7"}, {"ip_address": "10.0.0.8"}]`) + `"`
	floating := c.make(member, "floatingip", `"floating_network_id": "`+ext+`", "fixed_ip_address": "10.0.0.8", `+port)
	c.refuses(nil, []string{
		`member POST /floatingips 400 BadRequest {"floatingip": {"floating_network_id": "` + ext + `", ` + port + `}}`,
		`member PUT /floatingips/` + floating + ` 400 BadRequest {"floatingip": {` + port + `}}`})
	c.put(member, "/floatingips/"+floating, `{"floatingip": {"description": "d"}}`).want(200)
}

func TestAGatewayChangesOnlyForOtherSubnetsOrAddresses(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	ext, subnet := c.external()
	router := c.make(admin, "router", `"external_gateway_info": {"network_id": "`+ext+`"}`)
	addresses := func(a answer) []any {
		info := a.want(200).json()["router"].(map[string]any)["external_gateway_info"]
		return info.(map[string]any)["external_fixed_ips"].([]any)
	}
	before := addresses(c.get(admin, "/routers/"+router))
	set := func(wishes string) []any {
		return addresses(c.put(admin, "/routers/"+router, `{"router": {"external_gateway_info": {"network_id": "`+ext+
			`", "external_fixed_ips": [`+wishes+`, {"subnet_id": "`+subnet+`"}]}}}`))
	}
	require.Equal(t, before, set(fmt.Sprintf(`{"ip_address": %q}`, before[0].(map[string]any)["ip_address"])))
	require.Len(t, set(`{"subnet_id": "`+subnet+`"}`), 2)
}

func TestQuotasOfAbsentResourcesAreKept(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.put(admin, "/quotas/p1", `{"quota": {"network": 20, "rbac_policy": 7, "subnetpool": 3}}`).want(200)
	require.Subset(t, c.get(member, "/quotas/p1").json()["quota"],
		map[string]any{"network": 20.0, "rbac_policy": 7.0, "subnetpool": 3.0, "trunk": -1.0})
}

func TestRulesAreStoredInOneForm(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	rule := c.make(member, "security_group_rule", `"security_group_id": "`+c.make(member, "security_group", "")+`",
		"direction": "ingress", "protocol": "TCP", "port_range_min": 1, "port_range_max": 65535`)
	require.Subset(t, c.get(member, "/security-group-rules/"+rule).json()["security_group_rule"],
		map[string]any{"protocol": "tcp", "port_range_min": nil, "port_range_max": nil})
}

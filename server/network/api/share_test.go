package api

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

const third = "member@p3"

func shareBody(kind, id, action, target string) string {
	return fmt.Sprintf(`{"rbac_policy": {"object_type": %q, "object_id": %q, "action": "access_as_%s",
		"target_tenant": %q}}`, kind, id, action, target)
}

// share creates an RBAC policy and returns its path.
func (c *cloud) share(token, kind, id, action, target string) string {
	c.t.Helper()
	a := c.post(token, "/rbac-policies", shareBody(kind, id, action, target)).want(201)
	return "/rbac-policies/" + a.json("rbac_policy")["id"].(string)
}

// onlyShare returns the path of the only RBAC policy that a filter finds.
func (c *cloud) onlyShare(filter string) string {
	c.t.Helper()
	all := c.get(admin, "/rbac-policies?"+filter).list("rbac_policies")
	require.Len(c.t, all, 1)
	return "/rbac-policies/" + all[0]["id"].(string)
}

// value returns an attribute of a resource whose path is its kind with an s.
func (c *cloud) value(token, kind, id, name string) any {
	c.t.Helper()
	return c.get(token, "/"+kind+"s/"+id).want(200).json(kind)[name]
}

func TestSharedNetwork(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, subnet := c.network(member, "blue")
	c.get(other, "/networks/"+n).want(404)
	share := c.share(member, "network", n, "shared", "p2")
	require.Equal(t, true, c.value(other, "network", n, "shared"))
	require.Equal(t, false, c.value(member, "network", n, "shared"))
	require.Len(t, c.get(other, "/networks?shared=true").list("networks"), 1)
	require.Len(t, c.get(other, "/subnets?shared=true").list("subnets"), 1)
	require.Empty(t, c.get(third, "/networks").list("networks"))
	require.Empty(t, c.get(other, "/rbac-policies").list("rbac_policies"))
	c.post(third, "/ports", `{"port": {"network_id": "`+n+`"}}`).want(404)
	port := c.make(other, "port", `"network_id": "`+n+`", "fixed_ips": [{"subnet_id": "`+subnet+`"}]`)

	c.refuses(map[string]string{"n": n}, []string{
		`member POST /rbac-policies 409 DuplicateRbacPolicy ` + shareBody("network", n, "shared", "p2"),
		`member POST /rbac-policies 403 PolicyNotAuthorized ` + shareBody("network", n, "shared", "*"),
		`member POST /rbac-policies 403 PolicyNotAuthorized ` + shareBody("network", n, "external", "p2"),
		`member POST /rbac-policies 400 InvalidActionForType ` + shareBody("security_group", n, "external", "p2"),
		`member POST /rbac-policies 400 InvalidInput ` + shareBody("port", port, "shared", "p2"),
		`member POST /rbac-policies 400 InvalidInput ` + shareBody("network", n, "shared", ""),
		`member POST /rbac-policies 404 ObjectNotFound ` + shareBody("network", port, "shared", "p2"),
		`other POST /rbac-policies 400 InvalidInput ` + shareBody("network", n, "shared", "p3"),
		`other PUT /networks/<n> 403 PolicyNotAuthorized {"network": {"name": "mine"}}`,
		`other DELETE ` + share + ` 404 RbacPolicyNotFound`,
		`member DELETE ` + share + ` 409 RbacPolicyInUse`,
		`member PUT ` + share + ` 409 RbacPolicyInUse {"rbac_policy": {"target_tenant": "p3"}}`,
		`member PUT ` + share + ` 403 PolicyNotAuthorized {"rbac_policy": {"target_tenant": "*"}}`,
	})

	// The attribute and the share with everyone are one thing.
	c.put(admin, "/networks/"+n, `{"network": {"shared": true}}`).want(200)
	all := c.onlyShare("target_tenant=*")
	c.delete(member, share).want(204)
	c.delete(admin, all).refused(409, "RbacPolicyInUse")
	const narrow = `{"rbac_policy": {"target_tenant": "p2"}}`
	c.put(admin, all, narrow).refused(409, "RbacPolicyInUse")
	c.delete(other, "/ports/"+port).want(204)
	c.put(admin, all, narrow).want(200)
	c.get(third, "/networks/"+n).want(404)
	c.put(admin, "/networks/"+n, `{"network": {"shared": true}}`).want(200)
	require.NotEqual(t, all, c.onlyShare("target_tenant=*"))
	c.put(admin, "/networks/"+n, `{"network": {"shared": false}}`).want(200)
	require.Equal(t, all, c.onlyShare(""))
	c.share(admin, "network", n, "shared", "*")
	require.Equal(t, true, c.value(member, "network", n, "shared"))

	c.delete(member, "/networks/"+n).want(204)
	require.Empty(t, c.get(admin, "/rbac-policies").list("rbac_policies"))
	require.Zero(t, networks.QuotaUsage(c.core.Stale(), "p1")[networks.QuotaShare])
}

func TestExternalNetworkOfSomeProjects(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, _ := c.external()
	gateway, floating := `"external_gateway_info": {"network_id": "`+n+`"}`, `"floating_network_id": "`+n+`"`
	router, all := c.make(member, "router", gateway), c.onlyShare("action=access_as_external")
	c.delete(admin, all).refused(409, "RbacPolicyInUse")
	first := c.share(admin, "network", n, "external", "p1")
	c.delete(admin, all).want(204)
	require.Equal(t, true, c.value(member, "network", n, "router:external"))
	require.Empty(t, c.get(other, "/networks").list("networks"))
	c.post(member, "/ports", `{"port": {"network_id": "`+n+`"}}`).want(403)

	c.share(admin, "network", n, "shared", "p2")
	require.Equal(t, false, c.value(other, "network", n, "router:external"))
	c.make(other, "port", `"network_id": "`+n+`"`)
	c.post(other, "/routers", `{"router": {`+gateway+`}}`).refused(400, "BadRequest")
	c.post(other, "/floatingips", `{"floatingip": {`+floating+`}}`).refused(400, "BadRequest")

	ip := c.make(member, "floatingip", floating)
	c.delete(member, "/routers/"+router).want(204)
	c.delete(admin, first).refused(409, "RbacPolicyInUse")
	c.delete(member, "/floatingips/"+ip).want(204)
	c.delete(admin, first).want(204)
	require.Equal(t, false, c.value(admin, "network", n, "router:external"))

	c.share(admin, "network", n, "external", "p3")
	c.get(third, "/networks/"+n).want(200)
	c.put(admin, "/networks/"+n, `{"network": {"router:external": false}}`).want(200)
	c.get(third, "/networks/"+n).want(404)
	c.put(admin, "/networks/"+n, `{"network": {"router:external": true}}`).want(200)
	c.make(member, "router", gateway)
}

// The attributes shared and router:external are for administrators, and so are the policies that stand for them.
func TestMemberKeepsTheSharesOfAdministrators(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, _ := c.network(member, "blue")
	c.put(admin, "/networks/"+n, `{"network": {"shared": true}}`).want(200)
	all := c.onlyShare("target_tenant=*")
	external := c.post(admin, "/rbac-policies", `{"rbac_policy": {"project_id": "p1", "object_type": "network",
		"object_id": "`+n+`", "action": "access_as_external", "target_tenant": "p2"}}`).want(201).json("rbac_policy")
	c.refuses(nil, []string{
		`member DELETE ` + all + ` 403 PolicyNotAuthorized`,
		`member PUT ` + all + ` 403 PolicyNotAuthorized {"rbac_policy": {"target_tenant": "p2"}}`,
		`member DELETE /rbac-policies/` + external["id"].(string) + ` 403 PolicyNotAuthorized`,
	})
	c.delete(admin, all).want(204)
}

func TestSharedGroups(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, _ := c.network(other, "blue")
	group, addresses := c.make(member, "security_group", ""), c.make(member, "address_group", "")
	port := `"network_id": "` + n + `", "security_groups": ["` + group + `"]`
	rule := `"direction": "ingress", "remote_address_group_id": "` + addresses + `", "security_group_id": `
	c.post(other, "/ports", `{"port": {`+port+`}}`).want(404)
	shares := []string{c.share(member, "security_group", group, "shared", "p2"),
		c.share(admin, "address_group", addresses, "shared", "*")}
	require.Len(t, c.get(other, "/security-groups?shared=true").list("security_groups"), 1)
	require.Empty(t, c.get(third, "/security-groups?shared=true").list("security_groups"))
	require.Len(t, c.get(third, "/address-groups").list("address_groups"), 1)
	c.post(other, "/security-group-rules", `{"security_group_rule": {`+rule+`"`+group+`"}}`).want(403)
	c.put(other, "/address-groups/"+addresses+"/add_addresses", `{"addresses": ["0.0.0.0/0"]}`).want(403)
	users := []string{"/ports/" + c.make(other, "port", port), "/security-group-rules/" +
		c.make(other, "security_group_rule", rule+`"`+c.make(other, "security_group", "")+`"`)}
	for i, share := range shares {
		c.delete(admin, share).refused(409, "RbacPolicyInUse")
		c.delete(other, users[i]).want(204)
	}
	c.delete(member, "/security-groups/"+group).want(204)
	c.delete(member, "/address-groups/"+addresses).want(204)
	require.Empty(t, c.get(admin, "/rbac-policies").list("rbac_policies"))
}

func TestWildcardStaysWhileItIsNeeded(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	public, _ := c.external()
	c.put(admin, "/networks/"+public, `{"network": {"is_default": true}}`).want(200)
	open := c.onlyShare("action=access_as_external&object_id=" + public)
	const narrow = `{"rbac_policy": {"target_tenant": "p2"}}`
	c.delete(admin, open).refused(409, "RbacPolicyInUse")
	c.put(admin, open, narrow).refused(409, "RbacPolicyInUse")

	policy := c.post(admin, "/qos/policies", `{"policy": {"name": "slow", "project_id": "p1", "shared": true}}`).
		want(201).json("policy")["id"].(string)
	const private = `{"policy": {"shared": false}}`
	for _, user := range []string{member, other} {
		n := c.make(user, "network", `"qos_policy_id": "`+policy+`"`)
		c.put(admin, "/qos/policies/"+policy, private).refused(409, "RbacPolicyInUse")
		c.put(admin, c.onlyShare("object_id="+policy), narrow).refused(409, "RbacPolicyInUse")
		c.delete(user, "/networks/"+n).want(204)
	}
	c.put(admin, "/qos/policies/"+policy, private).want(200)
}

func TestPortKeepsTheFloatingIPOfAnotherProject(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	public, _ := c.external()
	n, subnet := c.network(member, "blue")
	r := c.make(member, "router", `"external_gateway_info": {"network_id": "`+public+`"}`)
	c.put(member, "/routers/"+r+"/add_router_interface", `{"subnet_id": "`+subnet+`"}`).want(200)
	port := c.make(member, "port", `"network_id": "`+n+`"`)
	c.make(admin, "floatingip", `"project_id": "p2", "floating_network_id": "`+public+`", "port_id": "`+port+`"`)
	c.delete(member, "/ports/"+port).refused(409, "FipAssociated")
	c.delete(admin, "/ports/"+port).want(204)
}

package api

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestAddressGroupsReachHostsAsPrefixes(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	h := c.host("host1")
	n, _ := c.network(admin, "blue")
	group, offices := c.make(admin, "security_group", ""), c.make(admin, "address_group", "")
	c.make(admin, "port", `"network_id": "`+n+`", "security_groups": ["`+group+`"], "binding:host_id": "host1"`)
	c.make(admin, "security_group_rule", `"security_group_id": "`+group+`", "direction": "ingress",
		"remote_address_group_id": "`+offices+`"`)
	senders := func() (all []string) {
		for _, rule := range networks.ViewOf(c.core.Stale(), h.ID).Groups[0].Rules {
			if !rule.Egress {
				all = append(all, rule.RemotePrefix.String())
			}
		}
		return all
	}
	revision := func() any { return c.get(admin, "/security-groups/"+group).json("security_group")["revision_number"] }
	require.Empty(t, senders(), "an empty group allows nothing")

	before, path := revision(), "/address-groups/"+offices
	c.put(admin, path+"/add_addresses", `{"addresses": ["192.0.2.7/25", "fd00::/8", "10.0.0.0/8"]}`).want(200)
	require.Equal(t, []string{"192.0.2.0/25", "10.0.0.0/8"}, senders())
	require.NotEqual(t, before, revision(), "hosts follow the changes of the security group")
	a := c.put(admin, path+"/remove_addresses", `{"addresses": ["192.0.2.0/25"]}`).want(200)
	require.Equal(t, []any{"fd00::/8", "10.0.0.0/8"}, a.json("address_group")["addresses"])
	require.Equal(t, []string{"10.0.0.0/8"}, senders())
}

func TestAddressGroupRefusals(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	ids := map[string]string{"own": c.make(member, "address_group", `"addresses": ["10.0.0.0/8"]`),
		"foreign": c.make(other, "address_group", ""), "group": c.make(member, "security_group", ""),
		"addresses": numbered(100, `"192.0.2.#/32"`), "groups": numbered(100, "{}")}
	ids["rule"] = `"security_group_id": "` + ids["group"] + `", "direction": "ingress", "remote_address_group_id"`
	rule := c.make(member, "security_group_rule", ids["rule"]+`: "`+ids["own"]+`"`)
	c.refuses(ids, []string{
		`member POST /address-groups 400 HTTPBadRequest {"address_group": {"addresses": ["10.0.0.1"]}}`,
		`member POST /address-groups 409 OverQuota {"address_groups": [<groups>]}`,
		`member PUT /address-groups/<own>/add_addresses 400 InvalidInput {"addresses": [<addresses>]}`,
		`member PUT /address-groups/<own>/add_addresses 400 AddressesAlreadyExist {"addresses": ["10.0.0.1/8"]}`,
		`member PUT /address-groups/<own>/remove_addresses 404 AddressesNotFound {"addresses": ["10.0.0.0/8", "::/0"]}`,
		`member DELETE /address-groups/<own> 409 AddressGroupInUse`,
		`member POST /security-group-rules 404 AddressGroupNotFound {"security_group_rule": {<rule>: "<foreign>"}}`,
		`member POST /security-group-rules 409 SecurityGroupRuleExists {"security_group_rule": {<rule>: "<own>"}}`,
		`member POST /security-group-rules 400 SecurityGroupMultipleRemoteEntites {"security_group_rule": {
			<rule>: "<own>", "remote_group_id": "<group>"}}`,
	})
	c.delete(member, "/security-group-rules/"+rule).want(204)
	c.delete(member, "/address-groups/"+ids["own"]).want(204)
}

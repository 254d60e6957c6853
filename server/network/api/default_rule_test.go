package api

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDefaultRules(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	const path, kind = "/default-security-group-rules", "default_security_group_rule"
	rulesOf := func(token, name string) (all []string) {
		g := c.get(token, "/security-groups?name="+name).list("security_groups")[0]
		for _, r := range c.get(token, fmt.Sprint("/security-group-rules?security_group_id=", g["id"])).list(
			"security_group_rules") {
			all = append(all, fmt.Sprint(r["direction"], " ", r["ethertype"], " ", r["protocol"], " ",
				r["remote_group_id"] == g["id"]))
		}
		return all
	}
	before := rulesOf(member, "default")
	require.Len(t, c.get(reader, path).list(kind+"s"), 4)
	for _, r := range c.get(admin, path+"?ethertype=IPv6").list(kind + "s") {
		c.delete(admin, fmt.Sprint(path, "/", r["id"])).want(204)
	}
	offices := c.make(admin, "address_group", "")
	const inDefault = `"direction": "ingress", "used_in_default_sg": true, "used_in_non_default_sg": false`
	const inOthers = `"direction": "ingress", "used_in_default_sg": false, "used_in_non_default_sg": true`
	c.make(admin, kind, inDefault+`, "protocol": "icmp"`)
	c.make(admin, kind, inOthers+`, "remote_group_id": "PARENT"`)
	c.make(admin, kind, inOthers+`, "remote_address_group_id": "`+offices+`"`)
	c.delete(admin, "/address-groups/"+offices).want(204)
	c.refuses(map[string]string{"new": `{"` + kind + `": {` + inDefault, "many": numbered(50, "{"+inOthers+"}")},
		[]string{
			`member POST ` + path + ` 403 PolicyNotAuthorized <new>}}`,
			`admin POST ` + path + ` 409 DefaultSecurityGroupRuleExists <new>, "protocol": 1}}`,
			`admin POST ` + path + ` 400 SecurityGroupProtocolRequiredWithPorts <new>, "port_range_min": 1}}`,
			`admin POST ` + path + ` 404 SecurityGroupNotFound <new>, "remote_group_id": "nothing"}}`,
			`admin POST ` + path + ` 409 OverQuota {"` + kind + `s": [<many>]}`,
		})
	require.Equal(t, before, rulesOf(member, "default"), "a group that exists")
	c.make(other, "security_group", `"name": "web"`)
	require.ElementsMatch(t, []string{"egress IPv4 <nil> false", "ingress IPv4 <nil> true", "ingress IPv4 icmp false"},
		rulesOf(other, "default"))
	require.ElementsMatch(t, []string{"egress IPv4 <nil> false", "ingress IPv4 <nil> true"}, rulesOf(other, "web"))
}

package api

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddressesFromTheHashOfTheProject(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	on := `"network_id": "` + c.make(member, "network", `"name": "six"`) + `"`
	subnet := on + `, "ip_version": 6, "ipv6_project_addresses": true, `
	const stateful = `"ipv6_address_mode": "dhcpv6-stateful", `
	for _, wrong := range []string{`"cidr": "fd00::/64"`, `"ipv6_address_mode": "slaac", "cidr": "fd00::/64"`,
		stateful + `"cidr": "fd00::/80"`} {
		c.post(member, "/subnets", `{"subnet": {`+subnet+wrong+`}}`).want(400)
	}
	id := c.make(member, "subnet", subnet+stateful+`"cidr": "fd00::/64"`)
	address := func(mac string) any {
		port := c.make(member, "port", on+`, "mac_address": "`+mac+`"`)
		return c.value(member, "port", port, "fixed_ips").([]any)[0].(map[string]any)["ip_address"]
	}
	require.Equal(t, "fd00::b78f:5766:ff33:4455", address("02:16:3e:33:44:55")) // the project is p1
	require.NotContains(t, address("02:16:3f:33:44:55"), "b78f:5766", "the address is taken")
	c.put(member, "/subnets/"+id, `{"subnet": {"ipv6_project_addresses": false}}`).want(200)
	require.NotContains(t, address("02:16:3e:33:44:56"), "b78f:5766")
}

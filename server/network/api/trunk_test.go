package api

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestTrunks(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.host("host1")
	c.host("host2")
	n := c.make(member, "network", `"mtu": 1400`)
	port := func(token, network string) string { return c.make(token, "port", `"network_id": "`+network+`"`) }
	parent, a, b := port(member, n), port(member, n), port(member, n)
	sub := func(id string, tag int) string {
		return fmt.Sprintf(`{"port_id": %q, "segmentation_type": "vlan", "segmentation_id": %d}`, id, tag)
	}
	body := `{"trunk": {"port_id": "` + parent + `", "sub_ports": [` + sub(a, 100) + `]}}`
	c.post(other, "/trunks", body).refused(404, "PortNotFound")
	c.put(admin, "/quotas/p1", `{"quota": {"trunk": 0}}`).want(200)
	c.post(member, "/trunks", body).refused(409, "OverQuota")
	c.delete(admin, "/quotas/p1").want(204)
	trunk := "/trunks/" + c.post(member, "/trunks", body).want(201).json("trunk")["id"].(string)
	c.post(member, "/trunks", body).refused(409, "TrunkPortInUse")
	change := func(verb, subport string) answer {
		return c.put(member, trunk+"/"+verb+"_subports", `{"sub_ports": [`+subport+`]}`)
	}
	change("add", sub(b, 100)).refused(409, "DuplicateSubPort")
	change("add", sub(b, 4095)).refused(400, "InvalidInput")
	change("add", sub(a, 101)).refused(409, "TrunkPortInUse")
	change("add", sub(parent, 101)).refused(409, "TrunkPortInUse")
	change("add", sub(port(member, c.make(member, "network", "")), 7)).refused(409, "SubPortMtuGreaterThanTrunkPortMtu")
	change("add", sub(port(other, c.make(other, "network", "")), 7)).refused(404, "PortNotFound")
	change("remove", `{"port_id": "`+b+`"}`).refused(404, "SubPortNotFound")
	c.delete(member, "/ports/"+parent).refused(409, "PortInUseAsTrunkParent")
	c.delete(member, "/ports/"+a).refused(409, "PortInUseAsSubPort")
	c.put(member, "/ports/"+a, `{"port": {"device_id": ""}}`).refused(409, "PortInUseAsSubPort")
	require.Len(t, c.get(member, "/ports/"+parent).json("port", "trunk_details")["sub_ports"], 1)
	require.NotContains(t, c.get(member, "/ports/"+a).json("port"), "trunk_details")

	status := func() any { return c.get(reader, trunk).json("trunk")["status"] }
	hostOf := func(id string) any { return c.get(admin, "/ports/"+id).json("port")["binding:host_id"] }
	require.Equal(t, "DOWN", status())
	c.put(admin, "/ports/"+parent, `{"port": {"binding:host_id": "host1"}}`).want(200)
	c.wired(parent)
	require.Equal(t, "BUILD", status())
	c.wired(a)
	require.Equal(t, "ACTIVE", status())
	require.Len(t, change("add", sub(b, 101)).want(200).json()["sub_ports"], 2)
	require.Equal(t, []any{"host1", "host1"}, []any{hostOf(a), hostOf(b)})
	c.delete(member, trunk).refused(409, "TrunkInUse")
	c.put(admin, "/ports/"+parent, `{"port": {"binding:host_id": "host2"}}`).want(200)
	change("remove", `{"port_id": "`+b+`"}`).want(200)
	require.Equal(t, []any{"host2", ""}, []any{hostOf(a), hostOf(b)})
	require.Len(t, c.get(reader, trunk+"/get_subports").list("sub_ports"), 1)

	c.put(admin, "/ports/"+parent, `{"port": {"binding:host_id": ""}}`).want(200)
	c.put(member, trunk, `{"trunk": {"admin_state_up": false}}`).want(200)
	change("add", sub(b, 101)).refused(409, "TrunkDisabled")
	c.delete(member, trunk).refused(409, "TrunkDisabled")
	c.put(member, trunk, `{"trunk": {"admin_state_up": true}}`).want(200)
	c.delete(member, trunk).want(204)
	for _, id := range []string{parent, a, b} {
		c.delete(member, "/ports/"+id).want(204)
	}
	require.Zero(t, networks.QuotaUsage(c.core.Stale(), "p1")["trunk"])
}

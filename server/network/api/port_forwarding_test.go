package api

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// addDataPlane adds the kinds of resources that change how hosts treat packets to a world.
func (c *cloud) addDataPlane(w world, public, inside string) {
	add := func(kind, plural, path, attributes string) string {
		id := c.post(admin, path, `{"`+kind+`": {`+attributes+`}}`).want(201).json(kind)["id"].(string)
		w.paths[plural] = resourcePaths{path, path + "/" + id}
		return id
	}
	p := c.make(admin, "port", `"network_id": "`+inside+`", "fixed_ips": [{"ip_address": "10.0.0.251"}]`)
	f := c.make(admin, "floatingip", `"floating_network_id": "`+public+`"`)
	add("port_forwarding", "port_forwardings", "/floatingips/"+f+"/port_forwardings", `"protocol": "tcp",
		"internal_port_id": "`+p+`", "internal_ip_address": "10.0.0.251", "internal_port": 22, "external_port": 2222`)
	add("trunk", "trunks", "/trunks", `"name": "t", "port_id": "`+p+`"`)
	policy := "/qos/policies/" + add("policy", "policies", "/qos/policies", `"name": "slow"`)
	for kind, value := range map[string]string{"bandwidth_limit_rule": "max_kbps", "dscp_marking_rule": "dscp_mark",
		"packet_rate_limit_rule": "max_kpps"} {
		add(kind, kind+"s", policy+"/"+kind+"s", `"`+value+`": 8`)
	}
}

func TestPortForwardings(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	public, _ := c.external()
	n, s := c.network(member, "blue")
	p := c.make(member, "port", `"network_id": "`+n+`", "fixed_ips": [{"ip_address": "10.0.0.9"}]`)
	f := "/floatingips/" + c.make(member, "floatingip", `"floating_network_id": "`+public+`"`)
	second := "/floatingips/" + c.make(member, "floatingip", `"floating_network_id": "`+public+`"`)
	forward := func(token, to, attributes string) answer {
		return c.post(token, to+"/port_forwardings", `{"port_forwarding": {"protocol": "tcp", "internal_port_id": "`+p+
			`", "internal_ip_address": "10.0.0.9", `+attributes+`}}`)
	}
	const ssh = `"external_port": 2222, "internal_port": 22`
	forward(member, f, ssh).refused(400, "BadRequest") // no router
	r := c.make(member, "router", `"external_gateway_info": {"network_id": "`+public+`"}`)
	c.put(member, "/routers/"+r+"/add_router_interface", `{"subnet_id": "`+s+`"}`).want(200)
	forward(reader, f, ssh).refused(403, "PolicyNotAuthorized")
	forward(other, f, ssh).refused(404, "FloatingIPNotFound")
	made := forward(member, f, ssh).want(201).json("port_forwarding")
	id := made["id"].(string)
	require.Equal(t, map[string]any{"id": id, "external_port": 2222.0, "external_port_range": "2222:2222",
		"internal_port": 22.0, "internal_port_range": "22:22", "protocol": "tcp", "internal_port_id": p,
		"internal_ip_address": "10.0.0.9", "description": ""}, made)
	shown := c.get(reader, f).json("floatingip")
	require.Equal(t, []any{nil, r, []any{made}}, []any{shown["port_id"], shown["router_id"], shown["port_forwardings"]})

	for _, bad := range []string{`"internal_port": 1`, `"external_port": 1`,
		`"external_port_range": "2000:3000", "internal_port": 1`, `"external_port": 1, "internal_port": 22`,
		`"external_port_range": "1:3", "internal_port_range": "1:2"`,
		`"external_port_range": "10000:19999", "internal_port_range": "20000:29999"`,
		`"external_port": 1, "internal_port": 1, "protocol": "icmp"`,
		`"external_port": 1, "internal_port": 1, "internal_ip_address": "10.0.0.8"`} {
		forward(member, f, bad).refused(400, "BadRequest")
	}
	for _, bad := range []string{`"external_port_range": "3:1"`, `"external_port": 0`,
		`"external_port": 1, "external_port_range": "1:2"`} {
		forward(member, f, `"internal_port": 1, `+bad).refused(400, "HTTPBadRequest")
	}
	associate := `{"floatingip": {"port_id": "` + p + `"}}`
	c.put(member, f, associate).refused(409, "FipInUseByPortForwarding")
	c.put(member, second, associate).refused(409, "PortHasPortForwarding")
	c.put(member, "/routers/"+r+"/remove_router_interface", `{"subnet_id": "`+s+`"}`).
		refused(409, "RouterInterfaceInUseByFloatingIP")
	c.get(member, second+"/port_forwardings/"+id).refused(404, "PortForwardingNotFound")
	require.Empty(t, c.get(member, second+"/port_forwardings?id="+id).list("port_forwardings"))

	one := f + "/port_forwardings/" + id
	c.delete(member, f).refused(409, "FipInUseByPortForwarding")
	changed := c.put(member, one, `{"port_forwarding": {"external_port_range": "80:89"}}`).want(200)
	require.Nil(t, changed.json("port_forwarding")["external_port"])
	c.delete(member, one).want(204)
	require.Nil(t, c.get(member, f).json("floatingip")["router_id"])
	c.put(member, second, associate).want(200)
	forward(member, f, ssh).refused(409, "PortHasBindingFloatingIP")
	forward(member, second, ssh).refused(409, "FipInUseByPort")
	c.delete(member, second).want(204)

	forward(member, f, ssh).want(201)
	c.put(member, "/ports/"+p, `{"port": {"fixed_ips": [{"ip_address": "10.0.0.8"}]}}`).refused(400, "BadRequest")
	c.put(member, "/ports/"+p, `{"port": {"fixed_ips": [{"ip_address": "10.0.0.8"}, {"ip_address": "10.0.0.9"}]}}`).
		want(200)
	require.Len(t, c.get(member, f+"/port_forwardings").list("port_forwardings"), 1)
	c.delete(member, "/ports/"+p).want(204)
	require.Empty(t, c.get(member, f+"/port_forwardings").list("port_forwardings"))
	require.Nil(t, c.get(member, f).json("floatingip")["router_id"])
}

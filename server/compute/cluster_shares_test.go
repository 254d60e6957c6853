package compute_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
)

// shareWithBob lets an administrator share <name> with bob's project.
func (c *networkCloud) shareWithBob(kind, name, action string) {
	c.t.Helper()
	c.make(name+"-share", `admin POST /v2.0/rbac-policies 201 {"rbac_policy": {"object_type": "`+kind+`",
		"object_id": "<`+name+`>", "action": "`+action+`", "target_tenant": "`+c.projectOf("bob")+`"}}`)
}

func (c *networkCloud) projectOf(user string) string {
	c.t.Helper()
	_, rest, _ := strings.Cut(c.call(user+` GET /v2.0/security-groups?fields=project_id&shared=false 200`),
		`"project_id":"`)
	project, _, _ := strings.Cut(rest, `"`)
	return project
}

func TestBootWithShares(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.make("web", `alice POST /v2.0/security-groups 201 {"security_group": {"name": "web"}}`)
	const wish = `"networks": [{"uuid": "<net>"}], "security_groups": [{"name": "web"}]`
	c.boot("bob", "vm", 400, wish)
	c.shareWithBob("network", "net", "access_as_shared")
	c.boot("bob", "vm", 400, wish)
	c.shareWithBob("security_group", "web", "access_as_shared")
	c.boot("bob", "vm", 202, `"security_groups": [{"name": "web"}]`)
	require.Contains(t, c.call(`bob GET /servers/<vm>/os-interface 200`), c.ids["net"])
	require.Contains(t, c.call(`bob GET /servers/<vm>/os-security-groups 200`), c.ids["web"])
	c.call(`admin DELETE /v2.0/rbac-policies/<net-share> 409`)
	c.call(`admin DELETE /v2.0/rbac-policies/<web-share> 409`)

	c.network("admin", "ext", "198.51.100.0/24", "")
	c.shareWithBob("network", "ext", "access_as_external")
	c.call(`bob POST /os-floating-ips 200 {"pool": "ext"}`)
	c.call(`alice POST /os-floating-ips 404 {"pool": "ext"}`)
	c.boot("bob", "outside", 403, `"networks": [{"uuid": "<ext>"}]`)
}

func TestShareOfAStrangerChoosesNoNetwork(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.version = "2.37"
	c.make("share", `admin POST /v2.0/rbac-policies 201 {"rbac_policy": {"object_type": "network", "object_id": "<net>",
		"action": "access_as_shared", "target_tenant": "p", "project_id": "`+apitest.AliceProject+`"}}`)
	c.call(`alice PUT /v2.0/rbac-policies/<share> 200 {"rbac_policy": {"target_tenant": "` + apitest.BobProject + `"}}`)
	c.network("alice", "second", "10.1.0.0/24", "")
	c.call(`alice POST /v2.0/rbac-policies 201 {"rbac_policy": {"object_type": "network", "object_id": "<second>",
		"action": "access_as_shared", "target_tenant": "` + apitest.BobProject + `"}}`)
	c.boot("bob", "vm", 202, `"networks": "auto"`)
	require.Contains(t, c.call(`bob GET /servers/<vm>/ips 200`), "auto_allocated_network")
	c.boot("bob", "named", 202, `"networks": [{"uuid": "<net>"}]`)
}

func TestGroupOfAStrangerTakesNoName(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.shareWithBob("network", "net", "access_as_shared")
	c.make("web", `alice POST /v2.0/security-groups 201 {"security_group": {"name": "web"}}`)
	c.call(`alice POST /v2.0/rbac-policies 201 {"rbac_policy": {"object_type": "security_group", "object_id": "<web>",
		"action": "access_as_shared", "target_tenant": "` + apitest.BobProject + `"}}`)
	c.boot("bob", "vm", 400, `"security_groups": [{"name": "web"}]`)
	c.boot("bob", "vm", 202, `"security_groups": [{"name": "<web>"}]`)
}

// newFloatingCloud has a router from <net> to <ext>, and floating IPs at boot.
func newFloatingCloud(t *testing.T) *networkCloud {
	c := newNetworkCloud(t)
	c.network("admin", "ext", "198.51.100.0/24", "")
	c.call(`admin POST /v2.0/rbac-policies 201 {"rbac_policy": {"object_type": "network", "object_id": "<ext>",
		"action": "access_as_external", "target_tenant": "` + apitest.AliceProject + `"}}`)
	c.make("r", `alice POST /v2.0/routers 201 {"router": {"external_gateway_info": {"network_id": "<ext>"}}}`)
	c.call(`alice PUT /v2.0/routers/<r>/add_router_interface 200 {"subnet_id": "<net-sub>"}`)
	c.call(`alice PUT /v2.0/networks/<net> 200 {"network": {"auto_floating_ip": true}}`)
	return c
}

func TestFloatingIPAtBootNeedsTheExternalNetwork(t *testing.T) {
	t.Parallel()
	c := newFloatingCloud(t)
	c.shareWithBob("network", "net", "access_as_shared")
	c.boot("bob", "vm", 400, `"networks": [{"uuid": "<net>"}]`)
	c.shareWithBob("network", "ext", "access_as_external")
	c.boot("bob", "vm", 202, `"networks": [{"uuid": "<net>"}]`)
}

func TestFloatingIPAtBootLeavesForwardedPorts(t *testing.T) {
	t.Parallel()
	c := newFloatingCloud(t)
	act := func(line string) { c.call(line); c.Core.Drive(nil) }
	c.make("port", `alice POST /v2.0/ports 201 {"port": {"network_id": "<net>"}}`)
	forward := func(port string) {
		c.make("rule", `alice POST /v2.0/floatingips/<ip>/port_forwardings 201 {"port_forwarding": {"protocol": "udp",
			"internal_port_id": "<port>", "internal_port": `+port+`, "external_port": `+port+`,
			"internal_ip_address": "`+c.port("port").FixedIPs[0].Address.String()+`"}}`)
	}
	c.make("ip", `alice POST /v2.0/floatingips 201 {"floatingip": {"floating_network_id": "<ext>"}}`)
	forward("1194")
	c.boot("alice", "vpn", 202, `"networks": [{"port": "<port>"}]`)
	act(`alice DELETE /v2.0/floatingips/<ip>/port_forwardings/<rule> 204`)
	act(`alice DELETE /v2.0/floatingips/<ip> 204`)

	c.boot("alice", "vm", 202, `"networks": [{"uuid": "<net>"}]`)
	for f := range networks.FloatingIPs(c.Core.Stale()) {
		c.ids["ip"] = string(f.ID)
	}
	c.call(`alice PUT /v2.0/floatingips/<ip> 200 {"floatingip": {"port_id": null}}`)
	forward("53")
	act(`alice DELETE /servers/<vm> 204`)
	c.call(`alice GET /v2.0/floatingips/<ip> 200`)
}

package compute_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
)

// networkCloud has the Compute and Network APIs of one cluster. Alice has the network <net>.
type networkCloud struct {
	*apitest.Cloud
	t       *testing.T
	ids     map[string]string // values for <NAME> in paths and bodies
	version string            // of Compute; "" is the last one with proxies
}

func newNetworkCloud(t *testing.T) *networkCloud {
	_, core := newService(t)
	h := instances.HostByName(core.Stale(), "host-1")
	apitest.Propose(t, core, networks.AgentRegister, &networks.AgentRegisterRequest{
		Agent: networks.Agent{HostID: h.ID, Host: h.Name, Tunnel: netip.MustParseAddr("192.0.2.1")}})
	n := network.New(core, network.Options{})
	c := &networkCloud{t: t, ids: map[string]string{},
		Cloud: apitest.New(t, core, apitest.Options{Others: compute.ClusterNetworks(core, n, compute.Services{}),
			Extra: networkapi.Services(n)})}
	c.network("alice", "net", "10.0.0.0/24", "")
	return c
}

func (c *networkCloud) expand(text string) string {
	for name, id := range c.ids {
		text = strings.ReplaceAll(text, "<"+name+">", id)
	}
	return text
}

// call sends "USER METHOD PATH STATUS BODY", checks the status and returns the response. Paths that
// begin with /v2.0 are those of the Network API, and with /v3 of the Block Storage API.
func (c *networkCloud) call(line string) string {
	c.t.Helper()
	f := append(strings.SplitN(c.expand(line), " ", 5), "")
	version := cmp.Or(c.version, "2.35")
	if strings.HasPrefix(f[2], "/v2.0/") {
		f[2] = c.Server.URL + "/network" + f[2]
	} else if strings.HasPrefix(f[2], "/v3/") {
		f[2], version = c.Server.URL+"/volume"+f[2], ""
	}
	resp, body := c.Do(f[0], version, f[1], f[2], f[4])
	if fmt.Sprint(resp.StatusCode) != f[3] {
		c.t.Errorf("%s: got %d %s", line, resp.StatusCode, body)
	}
	return string(body)
}

// make is call for a request that creates a resource, whose id is <name> from then on.
func (c *networkCloud) make(name, line string) {
	c.t.Helper()
	var body map[string]struct{ ID string }
	require.NoError(c.t, json.Unmarshal([]byte(c.call(line)), &body))
	for _, v := range body {
		c.ids[name] = v.ID
	}
}

// network creates the network <name> with the subnet <name-sub>.
func (c *networkCloud) network(user, name, cidr, attributes string) {
	c.t.Helper()
	c.make(name, user+` POST /v2.0/networks 201 {"network": {"name": "`+name+`"`+attributes+`}}`)
	c.make(name+"-sub", user+` POST /v2.0/subnets 201 {"subnet": {"network_id": "<`+name+`>", "ip_version": 4,
		"cidr": "`+cidr+`"}}`)
}

// boot asks for an instance and builds it.
func (c *networkCloud) boot(user, name string, status int, attributes string) {
	c.t.Helper()
	c.make(name, fmt.Sprintf(`%s POST /servers %d {"server": {"name": %q, "flavorRef": "1", "imageRef": %q, %s}}`,
		user, status, name, spec.ImageID, attributes))
	c.Core.Drive(nil)
}

func (c *networkCloud) port(name string) *networks.Port {
	return networks.GetPort(c.Core.Stale(), structs.PortID(c.ids[name]))
}

func TestBootOnNetworks(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.network("admin", "ext", "198.51.100.0/24", `, "router:external": true`)
	c.network("admin", "provider", "203.0.113.0/24", `, "router:external": true, "shared": true`)
	c.network("alice", "open", "10.1.0.0/24", `, "port_security_enabled": false`)
	c.network("alice", "full", "10.2.0.0/30", "")
	c.make("bare", `alice POST /v2.0/ports 201 {"port": {"network_id": "<net>", "fixed_ips": []}}`)
	c.call(`alice POST /v2.0/security-groups 201 {"security_group": {"name": "web"}}`)
	c.boot("alice", "vm", 202, `"networks": [{"uuid": "<net>", "fixed_ip": "10.0.0.9"}, {"uuid": "<open>"}]`)
	require.Regexp(t, `10\.0\.0\.9.*10\.1\.0\.`, c.call(`alice GET /servers/<vm>/os-interface 200`))
	require.Contains(t, c.call(`alice GET /servers?ip=0.0.9 200`), c.ids["vm"])
	require.NotContains(t, c.call(`alice GET /servers?ip=0.0.8 200`), c.ids["vm"])
	require.NotContains(t, c.call(`bob GET /servers?ip=0.0.9 200`), c.ids["vm"])

	c.boot("alice", "taken", 400, `"networks": [{"uuid": "<net>", "fixed_ip": "10.0.0.9"}]`)
	c.boot("alice", "exhausted", 400, `"networks": [{"uuid": "<net>"}, {"uuid": "<full>"}]`)
	c.boot("alice", "unprotected", 400, `"networks": [{"uuid": "<open>"}], "security_groups": [{"name": "web"}]`)
	c.boot("alice", "external", 403, `"networks": [{"uuid": "<ext>"}]`)
	c.boot("alice", "ambiguous", 409, `"metadata": {}`)
	c.boot("bob", "chosen", 403, `"networks": [{"uuid": "<provider>", "fixed_ip": "203.0.113.9"}]`)
	c.boot("bob", "foreign", 400, `"networks": [{"uuid": "<net>"}]`)
	c.boot("bob", "foreign", 400, `"networks": [{"port": "<bare>"}]`)
	c.boot("admin", "foreign", 400, `"networks": [{"port": "<bare>"}]`)
	require.Equal(t, 1, count(c.Core))

	c.boot("bob", "only", 202, `"metadata": {}`)
	require.Contains(t, c.call(`bob GET /servers/<only>/ips 200`), "203.0.113.")
	c.call(`admin PUT /v2.0/quotas/` + apitest.AliceProject + ` 200 {"quota": {"port": 0, "force": true}}`)
	c.boot("alice", "over", 403, `"networks": [{"uuid": "<net>"}]`)
	c.boot("alice", "given", 202, `"networks": [{"port": "<bare>"}]`)
	c.Do("alice", "2.90", "PUT", c.expand("/servers/<given>"), `{"server": {"hostname": "renamed"}}`)
	require.Equal(t, "renamed", c.port("bare").Hostname)
	c.call(`alice DELETE /servers/<given> 204`)
	c.Core.Drive(nil)
	require.Empty(t, c.port("bare").DeviceID)
}

func TestAttachRefusals(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.network("alice", "full", "10.2.0.0/30", "")
	c.network("admin", "foreign", "10.3.0.0/24", "")
	c.make("port", `admin POST /v2.0/ports 201 {"port": {"network_id": "<foreign>"}}`)
	c.boot("alice", "vm", 202, `"networks": [{"uuid": "<net>", "fixed_ip": "10.0.0.9"}]`)
	attach := func(user, status, attributes string) {
		t.Helper()
		c.call(user + ` POST /servers/<vm>/os-interface ` + status + ` {"interfaceAttachment": {` + attributes + `}}`)
	}
	attach("alice", "404", `"net_id": "<foreign>"`)
	attach("alice", "404", `"port_id": "<port>"`)
	attach("alice", "400", `"net_id": "<full>"`)
	attach("alice", "400", "")
	attach("alice", "409", `"net_id": "<net>", "fixed_ips": [{"ip_address": "10.0.0.9"}]`)
	attach("admin", "400", "") // the networks of the instance's project count
	attach("admin", "400", `"port_id": "<port>"`)
}

func TestAddressActions(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.network("admin", "ext", "198.51.100.0/24", `, "router:external": true`)
	c.network("admin", "shared", "10.1.0.0/24", `, "shared": true`)
	c.boot("alice", "vm", 202, `"networks": [{"uuid": "<net>", "fixed_ip": "10.0.0.9"}, {"uuid": "<shared>"}]`)
	const action, ips = "alice POST /servers/<vm>/action ", "alice GET /servers/<vm>/ips/net 200"

	c.make("fip", `alice POST /os-floating-ips 200 {"pool": "ext"}`)
	c.ids["address"] = networks.GetFloatingIP(c.Core.Stale(), structs.FloatingIPID(c.ids["fip"])).Address.String()
	c.call(action + `400 {"addFloatingIp": {"address": "<address>"}}`)
	c.make("router", `alice POST /v2.0/routers 201 {"router": {"external_gateway_info": {"network_id": "<ext>"}}}`)
	c.call(`alice PUT /v2.0/routers/<router>/add_router_interface 200 {"subnet_id": "<net-sub>"}`)
	c.call(action + `202 {"addFloatingIp": {"address": "<address>"}}`)
	require.Contains(t, c.call(ips), c.ids["address"])
	require.Contains(t, c.call(`alice GET /os-floating-ips 200`), c.ids["vm"])
	c.call(action + `202 {"removeFloatingIp": {"address": "<address>"}}`)
	require.NotContains(t, c.call(ips), c.ids["address"])
	c.call(`bob DELETE /os-floating-ips/<fip> 404`)
	c.call(`alice DELETE /os-floating-ips/<fip> 202`)

	c.call(action + `403 {"addFixedIp": {"networkId": "<shared>"}}`)
	c.call(`alice PUT /v2.0/subnets/<net-sub> 200 {"subnet": {"allocation_pools": []}}`)
	c.call(action + `400 {"addFixedIp": {"networkId": "<net>"}}`)
	c.call(`alice POST /v2.0/subnets 201 {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.5.0.0/24"}}`)
	c.call(action + `202 {"addFixedIp": {"networkId": "<net>"}}`)
	c.call(action + `202 {"removeFixedIp": {"address": "10.0.0.9"}}`)
	require.JSONEq(t, `{"net": [{"version": 4, "addr": "10.5.0.3"}]}`, c.call(ips))
}

func TestSecurityGroupProxies(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.network("alice", "open", "10.1.0.0/24", `, "port_security_enabled": false`)
	c.boot("alice", "vm", 202, `"networks": [{"uuid": "<net>"}]`)
	c.boot("alice", "mixed", 202, `"networks": [{"uuid": "<net>"}, {"uuid": "<open>"}]`)
	c.make("web", `alice POST /os-security-groups 200 {"security_group": {"name": "web", "description": ""}}`)
	c.call(`alice POST /os-security-groups 400 {"security_group": {"name": "default", "description": ""}}`)
	c.call(`alice PUT /os-security-groups/<web> 400 {"security_group": {"name": "default", "description": ""}}`)
	rule := `{"security_group_rule": {"parent_group_id": "<web>", "ip_protocol": "icmp", "from_port": -1,
		"to_port": -1}}`
	made := c.call(`alice POST /os-security-group-rules 200 ` + rule)
	c.call(`alice POST /os-security-group-rules 400 ` + rule)
	c.call(`bob POST /os-security-group-rules 404 ` + rule)
	c.call(`alice POST /servers/<vm>/action 404 {"removeSecurityGroup": {"name": "web"}}`)
	c.call(`alice POST /servers/<mixed>/action 400 {"addSecurityGroup": {"name": "web"}}`)
	c.call(`admin POST /servers/<vm>/action 202 {"addSecurityGroup": {"name": "<web>"}}`)
	require.Contains(t, c.call(`alice GET /servers/<vm>/os-security-groups 200`), c.ids["web"])
	c.call(`alice DELETE /os-security-groups/<web> 400`)
	c.call(`alice POST /servers/<vm>/action 202 {"removeSecurityGroup": {"name": "web"}}`)
	c.call(`alice DELETE /os-security-groups/<web> 202`)
	require.Contains(t, made, `"from_port":-1`)
}

func TestAddressesAreHiddenDuringTheBuild(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	c.make("vm", `alice POST /servers 202 {"server": {"name": "vm", "flavorRef": "1", "imageRef": "`+spec.ImageID+
		`", "networks": [{"uuid": "<net>"}]}}`)
	for _, want := range []string{`"addresses":{}`, `"addr":"10.0.0.`} {
		require.Contains(t, c.call("alice GET /servers/<vm> 200"), want)
		require.Contains(t, c.call("alice GET /servers/detail 200"), want)
		c.Core.Drive(nil)
	}
}

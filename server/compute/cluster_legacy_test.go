package compute_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
)

// newNovaNetworkCloud is newNetworkCloud with the setting legacy.
func newNovaNetworkCloud(t *testing.T) *networkCloud {
	c := newNetworkCloud(t)
	c.call(`admin POST /os-networks 410 {}`)
	n := network.New(c.Core, network.Options{})
	c.Cloud = apitest.New(t, c.Core, apitest.Options{Options: compute.Options{Legacy: true},
		Others: compute.ClusterNetworks(c.Core, n, compute.Services{}), Extra: networkapi.Services(n)})
	return c
}

func TestLegacyFixedIPs(t *testing.T) {
	t.Parallel()
	c := newNovaNetworkCloud(t)
	const path, wish = "/os-fixed-ips/10.0.0.9", `"networks": [{"uuid": "<net>", "fixed_ip": "10.0.0.9"}]`
	for range 2 {
		c.call(`admin POST ` + path + `/action 202 {"reserve": null}`)
	}
	require.Contains(t, c.call(`admin GET `+path+` 200`), `"reserved":true`)
	c.boot("alice", "vm", 400, wish)
	c.call(`admin POST ` + path + `/action 202 {"unreserve": null}`)
	c.boot("alice", "vm", 202, wish)
	c.call(`admin POST ` + path + `/action 409 {"reserve": null}`)
	c.call(`admin POST ` + path + `/action 202 {"unreserve": null}`)
	require.JSONEq(t, `{"fixed_ip": {"address": "10.0.0.9", "cidr": "10.0.0.0/24", "host": "host-1", "hostname": "vm",
		"reserved": false}}`, c.call(`admin GET `+path+` 200`))
	c.call(`alice GET ` + path + ` 403`)
	c.call(`admin GET /os-fixed-ips/10.9.0.1 404`)
	c.call(`admin GET /os-fixed-ips/nothing 400`)
	c.network("bob", "again", "10.0.0.0/24", "")
	c.call(`admin GET ` + path + ` 409`)
}

func TestLegacyFloatingRanges(t *testing.T) {
	t.Parallel()
	c := newNovaNetworkCloud(t)
	c.network("admin", "ext", "198.51.100.0/24", `, "router:external": true`)
	c.call(`admin PUT /os-floating-ips-bulk/delete 200 {"ip_range": "198.51.100.0/24"}`)
	c.call(`alice POST /os-floating-ips 404 {"pool": "ext"}`)
	const create = `admin POST /os-floating-ips-bulk `
	c.call(create + `400 {"floating_ips_bulk_create": {"ip_range": "203.0.113.0/24"}}`)
	require.Contains(t, c.call(create+`200 {"floating_ips_bulk_create": {"ip_range": "198.51.100.9"}}`), `"pool":"ext"`)
	require.Contains(t, c.call(`alice POST /os-floating-ips 200 {"pool": "ext"}`), "198.51.100.9")
	c.call(create + `200 {"floating_ips_bulk_create": {"ip_range": "198.51.100.16/30", "pool": "ext"}}`)
	require.Regexp(t, `100\.9".*"project_id":"[^"]+".*100\.17".*100\.18"[^{]*$`,
		c.call(`admin GET /os-floating-ips-bulk 200`))
	require.JSONEq(t, `{"floating_ip_info": []}`, c.call(`admin GET /os-floating-ips-bulk/host-1 200`))
	c.call(`admin PUT /os-floating-ips-bulk/delete 409 {"ip_range": "198.51.100.0/24"}`)
}

func TestLegacyNetworks(t *testing.T) {
	t.Parallel()
	c := newNovaNetworkCloud(t)
	c.call(`bob POST /os-tenant-networks 400 {"network": {"label": "half", "cidr": "10.1.0.0/24", "cidr_v6": "fd00::/9"}}`)
	c.call(`bob POST /os-tenant-networks 400 {"network": {"label": "half"}}`)
	require.NotContains(t, c.call(`bob GET /os-tenant-networks 200`), "half")
	c.make("own", `bob POST /os-tenant-networks 200 {"network": {"label": "own", "cidr": "10.1.0.0/24"}}`)
	c.call(`alice DELETE /os-tenant-networks/<own> 404`)
	c.call(`bob DELETE /os-tenant-networks/<own> 202`)

	c.make("new", `admin POST /os-networks 200 {"network": {"label": "new", "cidr": "10.2.0.0/24", "mtu": 1400,
		"cidr_v6": "fd00::/64", "dns1": "192.0.2.53", "allowed_start": "10.2.0.10", "allowed_end": "10.2.0.20"}}`)
	require.Contains(t, c.call(`admin GET /v2.0/networks/<new> 200`), `"mtu":1400`)
	require.Regexp(t, `10\.2\.0\.20.*192\.0\.2\.53`, c.call(`admin GET /v2.0/subnets?network_id=<new> 200`))
	c.call(`admin POST /os-networks/add 202 {"id": "<net>"}`)
	require.Contains(t, c.call(`admin GET /v2.0/networks/<net> 200`), `"shared":true`)
	c.shareWithBob("network", "new", "access_as_shared")
	c.make("port", `bob POST /v2.0/ports 201 {"port": {"network_id": "<new>"}}`)
	c.call(`admin POST /os-networks/<new>/action 409 {"disassociate": null}`)
	c.call(`bob DELETE /v2.0/ports/<port> 204`)
	c.call(`admin POST /os-networks/<new>/action 202 {"disassociate_project": null}`)
	c.call(`bob GET /os-networks/<new> 404`)
	c.call(`admin DELETE /os-networks/<new> 202`)
}

func TestLegacyNetworkWithOneBound(t *testing.T) {
	t.Parallel()
	c := newNovaNetworkCloud(t)
	const network = ` {"network": {"label": "n", "cidr": "10.9.0.0/24", `
	pool := func(first, last string) string { return `{"start":"10.9.0.` + first + `","end":"10.9.0.` + last + `"}` }
	for fields, want := range map[string]string{
		`"allowed_start": "10.9.0.10"`:                      pool("10", "254"),
		`"allowed_end": "10.9.0.20"`:                        pool("2", "20"),
		`"allowed_end": "10.9.0.20", "gateway": "10.9.0.5"`: pool("1", "4") + "," + pool("6", "20"),
	} {
		c.make("n", `admin POST /os-networks 200`+network+fields+`}}`)
		require.JSONEq(t, `{"subnets": [{"allocation_pools": [`+want+`]}]}`,
			c.call(`admin GET /v2.0/subnets?network_id=<n>&fields=allocation_pools 200`))
	}
	require.NotContains(t, c.call(`admin POST /os-networks 400`+network+`"allowed_start": "10.8.0.1"}}`), "invalid IP")
	answer := c.call(`admin POST /os-networks 200` + network + `"gateway": "10.9.0.5", "dns1": "192.0.2.53"}}`)
	for _, want := range []string{`"gateway":"10.9.0.5"`, `"dns1":"192.0.2.53"`, `"netmask":"255.255.255.0"`} {
		require.Contains(t, answer, want)
	}
}

func TestLegacyDefaultRules(t *testing.T) {
	t.Parallel()
	c := newNovaNetworkCloud(t)
	const path = "/os-security-group-default-rules"
	const rule = ` {"security_group_default_rule": {"ip_protocol": "TCP", "from_port": "22", "to_port": 22,
		"cidr": "192.0.2.0/24"}}`
	c.make("rule", `admin POST `+path+` 200`+rule)
	c.call(`admin POST ` + path + ` 409` + rule)
	require.JSONEq(t, c.expand(`{"security_group_default_rules": [{"id": "<rule>", "ip_protocol": "tcp",
		"from_port": 22, "to_port": 22, "ip_range": {"cidr": "192.0.2.0/24"}}]}`), c.call(`admin GET `+path+` 200`))
	require.Contains(t, c.call(`bob GET /os-security-groups 200`), "192.0.2.0/24")
	c.call(`admin DELETE ` + path + `/<rule> 204`)
	c.call(`admin GET ` + path + `/<rule> 404`)
}

func TestLegacyAgentBuilds(t *testing.T) {
	t.Parallel()
	c := newNovaNetworkCloud(t)
	const download = `"version": "8.0", "url": "http://example.com/agent", "md5hash": "add6"`
	const build = `"hypervisor": "kvm", "os": "linux", "architecture": "x86_64", ` + download
	const create = `POST /os-agents %d {"agent": {` + build + `}}`
	c.call("alice " + fmt.Sprintf(create, 403))
	require.JSONEq(t, `{"agent": {"agent_id": 1, `+build+`}}`, c.call("admin "+fmt.Sprintf(create, 200)))
	c.call("admin " + fmt.Sprintf(create, 409))
	require.JSONEq(t, `{"agents": [{"agent_id": 1, `+build+`}]}`, c.call(`admin GET /os-agents?hypervisor=kvm 200`))
	require.Contains(t, c.call(`admin GET /os-agents?hypervisor=QEMU 200`), `"agent_id":1`)
	require.JSONEq(t, `{"agents": []}`, c.call(`admin GET /os-agents?hypervisor=xen 200`))

	const change = `"version": "9", "url": "http://example.com/9", "md5hash": "ab"`
	require.JSONEq(t, `{"agent": {"agent_id": "1", `+change+`}}`,
		c.call(`admin PUT /os-agents/1 200 {"para": {`+change+`}}`))
	require.Contains(t, c.call(`admin GET /os-agents 200`), "example.com/9")
	c.call(`admin PUT /os-agents/1 400 {"para": {"version": "9", "url": "no url", "md5hash": "ab"}}`)
	c.call(`admin DELETE /os-agents/x 400`)
	c.call(`admin DELETE /os-agents/1 200`)
	c.call(`admin DELETE /os-agents/1 404`)
	require.Contains(t, c.call("admin "+fmt.Sprintf(create, 200)), `"agent_id":2`)
}

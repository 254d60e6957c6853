package compute_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
)

// newNamedCloud is newNetworkCloud with the setting legacy and the external network <ext>.
func newNamedCloud(t *testing.T) *networkCloud {
	c := newNetworkCloud(t)
	n := network.New(c.Core, network.Options{})
	c.Cloud = apitest.New(t, c.Core, apitest.Options{Options: compute.Options{Legacy: true},
		Others: compute.ClusterNetworks(c.Core, n, compute.Services{}), Extra: networkapi.Services(n)})
	c.network("admin", "ext", "198.51.100.0/24", `, "router:external": true`)
	return c
}

func (c *networkCloud) publishedNames() (all []string) {
	for v := range networks.PublishedBelow(c.Core.Stale(), "org.") {
		all = append(all, v.Name)
	}
	return all
}

func TestFloatingIPAtBoot(t *testing.T) {
	t.Parallel()
	c := newNamedCloud(t)
	floating := func() []*networks.FloatingIP { return slices.Collect(networks.FloatingIPs(c.Core.Stale())) }
	act := func(line string) { c.call(line); c.Core.Drive(nil) }
	const on = `"networks": [{"uuid": "<net>"}]`
	c.call(`admin PUT /os-floating-ip-dns/example.org 200 {"domain_entry": {"scope": "public"}}`)
	c.call(`alice PUT /v2.0/networks/<net> 200 {"network": {"auto_floating_ip": true, "dns_domain": "example.org."}}`)
	c.boot("alice", "unrouted", 400, on)
	c.make("r", `alice POST /v2.0/routers 201 {"router": {"external_gateway_info": {"network_id": "<ext>"}}}`)
	c.call(`alice PUT /v2.0/routers/<r>/add_router_interface 200 {"subnet_id": "<net-sub>"}`)
	c.boot("alice", "vm", 202, `"networks": [{"uuid": "<net>"}, {"uuid": "<net>"}]`)
	require.Len(t, floating(), 1)
	first := floating()[0]
	require.Contains(t, c.call(`alice GET /servers/<vm>/ips 200`), first.Address.String())
	require.Contains(t, c.call(`alice GET /v2.0/ports/`+string(first.PortID)+` 200`), `"fqdn":"vm.example.org."`)
	require.Equal(t, []string{"vm.example.org."}, c.publishedNames())
	for _, action := range []string{"os-stop", "os-start"} {
		act(`alice POST /servers/<vm>/action 202 {"` + action + `": null}`)
		require.Equal(t, []*networks.FloatingIP{first}, floating())
	}
	c.version = "2.90"
	c.call(`alice PUT /servers/<vm> 200 {"server": {"hostname": "www"}}`)
	require.Equal(t, []string{"www.example.org."}, c.publishedNames())

	c.call(`admin PUT /v2.0/quotas/` + apitest.AliceProject + ` 200 {"quota": {"floatingip": 1}}`)
	c.boot("alice", "over", 403, on)
	require.Equal(t, 1, count(c.Core))
	act(`alice DELETE /servers/<vm> 204`)
	require.Empty(t, floating())
	require.Empty(t, c.publishedNames())

	c.make("port", `alice POST /v2.0/ports 201 {"port": {"network_id": "<net>", "dns_name": "db"}}`)
	c.boot("alice", "other", 400, `"networks": [{"port": "<port>"}]`)
	c.boot("alice", "db", 202, `"networks": [{"port": "<port>"}]`)
	require.Equal(t, []string{"db.example.org."}, c.publishedNames())
	act(`alice DELETE /servers/<db> 204`)
	require.Empty(t, floating())
	require.Empty(t, c.port("port").DNSName)
}

func TestLegacyDNS(t *testing.T) {
	t.Parallel()
	c := newNamedCloud(t)
	for last, project := range map[string]string{"5": apitest.AliceProject, "6": apitest.AliceProject,
		"7": apitest.BobProject} {
		c.call(`admin POST /v2.0/floatingips 201 {"floatingip": {"floating_network_id": "<ext>", "project_id": "` +
			project + `", "floating_ip_address": "198.51.100.` + last + `"}}`)
	}
	const domain, entries = " /os-floating-ip-dns/example.org ", " /os-floating-ip-dns/example.org/entries/"
	set := func(user, name, status, last string) string {
		return c.call(user + " PUT" + entries + name + " " + status + ` {"dns_entry": {"dns_type": "A",
			"ip": "198.51.100.` + last + `"}}`)
	}
	set("alice", "www", "404", "5")
	c.call("admin PUT" + domain + `400 {"domain_entry": {"scope": "private", "availability_zone": "nova"}}`)
	c.call("admin PUT" + domain + `200 {"domain_entry": {"scope": "public", "project": "` +
		apitest.AliceProject + `"}}`)
	require.JSONEq(t, `{"domain_entries": [{"domain": "example.org", "scope": "public", "availability_zone": null,
		"project": "`+apitest.AliceProject+`"}]}`, c.call("alice GET /os-floating-ip-dns 200"))
	require.JSONEq(t, `{"domain_entries": []}`, c.call("bob GET /os-floating-ip-dns 200"))
	require.Contains(t, set("bob", "www", "403", "7"), `in zone example.org."`)
	require.Contains(t, c.call(`bob POST /v2.0/floatingips 403 {"floatingip": {"floating_network_id": "<ext>",
		"dns_name": "www", "dns_domain": "example.org."}}`), `in zone example.org."`)
	require.Contains(t, c.call(`alice PUT /v2.0/networks/<net> 400 {"network": {"dns_domain": "a b."}}`), "want labels")
	require.Contains(t, c.call(`alice PUT /v2.0/networks/<net> 400 {"network": {"dns_domain": "a"}}`), "a final dot")
	set("reader", "www", "403", "5")
	set("alice", "www", "404", "7")
	set("alice", "a_b", "400", "5")
	require.JSONEq(t, `{"dns_entry": {"domain": "example.org", "id": null, "ip": "198.51.100.5", "name": "www",
		"type": "A"}}`, set("alice", "www", "200", "5"))
	set("alice", "second", "409", "5")
	set("alice", "www", "200", "6")
	require.Equal(t, []string{"www.example.org."}, c.publishedNames())
	require.Contains(t, c.call("reader GET"+entries+"www 200"), "198.51.100.6")
	require.Contains(t, c.call("alice GET"+entries+"198.51.100.6 200"), `"dns_entries"`)
	c.call("alice GET" + entries + "198.51.100.5 404")
	c.call("admin PUT" + domain + `200 {"domain_entry": {"scope": "public"}}`)
	set("bob", "www", "409", "7")
	c.call("bob DELETE" + entries + "www 404")
	c.call("alice DELETE" + entries + "www 202")
	require.Empty(t, c.publishedNames())
	c.call("admin DELETE" + domain + "202")
	c.call("admin DELETE" + domain + "404")
}

func TestLegacyPing(t *testing.T) {
	t.Parallel()
	c := newNamedCloud(t)
	c.make("port", `alice POST /v2.0/ports 201 {"port": {"network_id": "<net>"}}`)
	c.boot("alice", "up", 202, `"networks": [{"port": "<port>"}]`)
	c.boot("alice", "silent", 202, `"networks": [{"uuid": "<net>"}]`)
	c.Core.HostCalls.Ports = func(*networks.HostPortsRequest) ([]structs.PortID, error) {
		return []structs.PortID{c.port("port").ID}, nil
	}
	view := func(name, alive string) string {
		return c.expand(`{"id": "<` + name + `>", "project_id": "` + apitest.AliceProject +
			`", "alive": ` + alive + `}`)
	}
	require.JSONEq(t, `{"server": `+view("up", "true")+`}`, c.call("reader GET /os-fping/<up> 200"))
	require.JSONEq(t, `{"servers": [`+view("silent", "false")+`]}`, c.call("alice GET /os-fping?exclude=<up> 200"))
	require.JSONEq(t, `{"servers": [`+view("up", "true")+`]}`,
		c.call("admin GET /os-fping?all_tenants=1&include=<up> 200"))
	require.JSONEq(t, `{"servers": []}`, c.call("bob GET /os-fping 200"))
	c.call("bob GET /os-fping?all_tenants=1 403")
	c.call(`admin POST /servers/<up>/action 202 {"resetNetwork": null}`)
	c.call(`alice POST /servers/<up>/action 202 {"os-stop": null}`)
	c.call(`admin POST /servers/<up>/action 409 {"resetNetwork": null}`)
	c.Core.Drive(nil)
	require.Contains(t, c.call("alice GET /os-fping/<up> 200"), "false")
}

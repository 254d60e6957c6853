package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// addresses returns the fixed addresses of a port.
func addresses(port map[string]any) (all []any) {
	for _, ip := range port["fixed_ips"].([]any) {
		all = append(all, ip.(map[string]any)["ip_address"])
	}
	return all
}

func TestPortAddresses(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, s := c.network(member, "blue")
	port := func(attributes string) map[string]any {
		t.Helper()
		return c.post(member, "/ports", `{"port": {"network_id": "`+n+`"`+attributes+`}}`).want(201).json("port")
	}
	require.Empty(t, addresses(port(`, "fixed_ips": []`)))
	p := port(`, "fixed_ips": [{"ip_address": "10.0.0.1"}], "mac_address": "FA-16-3E-00-00-05"`)
	require.Equal(t, []any{"10.0.0.1"}, addresses(p), "the gateway address may be chosen")
	require.Equal(t, "fa:16:3e:00:00:05", p["mac_address"])
	one := "/ports/" + p["id"].(string)
	c.make(member, "subnet", `"network_id": "`+n+`", "ip_version": 6, "cidr": "fd00::/64", "ipv6_ra_mode": "slaac",
		"ipv6_address_mode": "slaac"`)
	require.Equal(t, []any{"10.0.0.1", "fd00::f816:3eff:fe00:5"}, addresses(c.get(member, one).json("port")),
		"ports get an address in a new SLAAC subnet")
	c.put(member, one, `{"port": {"fixed_ips": [{"subnet_id": "`+s+`"}]}}`).want(200)
	require.Equal(t, "10.0.0.1", addresses(c.get(member, one).json("port"))[0], "the subnet alone keeps the address")
	require.Len(t, c.get(member, "/ports?fixed_ips=ip_address%3D10.0.0.1").list("ports"), 1)
	both := "/ports?fixed_ips=ip_address_substr%3D10.0.0.1&fixed_ips=subnet_id%3Dx"
	require.Empty(t, c.get(member, both).list("ports"), "each key must match")
	require.Len(t, c.get(member, both+"&fixed_ips=subnet_id%3D"+s).list("ports"), 1, "one value of a key is enough")
	require.Len(t, c.get(member, "/ports?mac_address=FA:16:3E:00:00:05").list("ports"), 1)
}

// Administrators get the ports of all projects, through other indexes than members.
func TestAdministratorFindsPortsByAddress(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	var subnet string
	for _, name := range []string{"blue", "red"} {
		var n string
		n, subnet = c.network(member, name)
		for _, last := range []string{"8", "9"} {
			c.make(member, "port", `"network_id": "`+n+`", "fixed_ips": [{"ip_address": "10.0.0.`+last+`"}],
				"mac_address": "fa:16:3e:00:00:0`+last+`"`)
		}
	}
	for query, want := range map[string]int{
		"mac_address=FA:16:3E:00:00:08":                                     2,
		"mac_address=fa:16:3e:00:00:08&mac_address=fa:16:3e:00:00:09":       4,
		"mac_address=fa:16:3e:00:00:08&fixed_ips=ip_address%3D10.0.0.9":     0,
		"fixed_ips=ip_address%3D10.0.0.9":                                   2,
		"fixed_ips=ip_address%3D10.0.0.9&limit=1":                           1,
		"fixed_ips=ip_address%3D10.0.0.9&fixed_ips=ip_address%3Dnone":       2,
		"fixed_ips=ip_address%3D10.0.0.9&fixed_ips=subnet_id%3D" + subnet:   1,
		"fixed_ips=ip_address_substr%3D0.8&fixed_ips=subnet_id%3D" + subnet: 1,
		"fixed_ips=ip_address_substr%3D0.0.8":                               2,
	} {
		found := c.get(admin, "/ports?"+query).list("ports")
		require.Len(t, found, want, query)
		require.Len(t, c.get(member, "/ports?"+query).list("ports"), want, query)
	}
}

func TestPortOptions(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, _ := c.network(member, "blue")
	p := c.make(member, "port", `"network_id": "`+n+`", "tags": ["a"], "extra_dhcp_opts": [{"opt_name": "ntp-server",
		"opt_value": "1.2.3.4"}, {"opt_name": "tftp", "opt_value": "x"}]`)
	v := c.put(member, "/ports/"+p, `{"port": {"extra_dhcp_opts": [{"opt_name": "tftp", "opt_value": null},
		{"opt_name": "mtu", "opt_value": "9", "ip_version": "6"}]}}`).want(200).json("port")
	text, err := json.Marshal(v["extra_dhcp_opts"])
	require.NoError(t, err)
	require.JSONEq(t, `[{"opt_name": "ntp-server", "opt_value": "1.2.3.4", "ip_version": 4},
		{"opt_name": "mtu", "opt_value": "9", "ip_version": 6}]`, string(text))
	require.Equal(t, []any{"a"}, v["tags"])
	v = c.put(member, "/ports/"+p, `{"port": {"port_security_enabled": "false", "security_groups": []}}`).want(200).
		json("port")
	require.Equal(t, false, v["port_security_enabled"])
	c.put(member, "/ports/"+p, `{"port": {}}`).want(200)
}

func TestPortBinding(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.host("host1")
	c.core.AddHost("bare") // without a network agent
	n, _ := c.network(member, "blue")
	p := c.make(member, "port", `"network_id": "`+n+`"`)
	bind := func(host string) map[string]any {
		t.Helper()
		return c.put(serviceFor, "/ports/"+p, `{"port": {"binding:host_id": `+host+`}}`).want(200).json("port")
	}
	for host, want := range map[string]string{`"mars"`: "binding_failed", `"bare"`: "binding_failed", `"host1"`: "tap",
		`""`: "unbound", "null": "unbound"} {
		v := bind(host)
		require.Equal(t, want, v["binding:vif_type"], host)
		if host != "null" {
			require.Equal(t, host, `"`+v["binding:host_id"].(string)+`"`)
		}
	}
	bind(`"host1"`)
	c.wired(p)
	require.Equal(t, "ACTIVE", c.get(member, "/ports/"+p).json("port")["status"])
	require.Len(t, c.get(admin, "/ports?binding:host_id=host1").list("ports"), 1)
	require.Empty(t, c.get(member, "/ports?binding:host_id=host1").list("ports"), "members may not see it")
	require.Equal(t, "DOWN", bind("null")["status"])
	c.put(serviceFor, "/ports/"+p, `{"port": {"binding:profile": {"a": 1}, "binding:host_id": "host1"}}`).want(200)
	require.Equal(t, map[string]any{"a": 1.0}, bind("null")["binding:profile"], "the profile stays")
	require.Empty(t, c.get(member, "/ports/"+p+"/bindings").list("bindings"))
}

func TestFloatingIPAssociation(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	w := newWorld(c)
	f := w.paths["floatingips"].one
	port := func(body string) any {
		t.Helper()
		return c.put(admin, f, body).want(200).json("floatingip")["port_id"]
	}
	id := c.get(admin, f).json("floatingip")["port_id"].(string)
	require.Equal(t, id, port(`{"floatingip": {"description": "x"}}`), "a description alone keeps the association")
	require.Nil(t, port(`{"floatingip": {}}`), "an empty object disassociates")
	require.Equal(t, id, port(`{"floatingip": {"port_id": "`+id+`"}}`))
	require.Nil(t, port(`{"floatingip": {"port_id": null}}`))
	require.Equal(t, id, port(`{"floatingip": {"port_id": "`+id+`"}}`))
	c.delete(admin, "/ports/"+id).want(204)
	v := c.get(admin, f).want(200).json("floatingip")
	require.Nil(t, v["port_id"], "a deleted port disassociates")
	require.Nil(t, v["router_id"])
}

func TestTags(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n := c.make(member, "network", `"name": "a"`)
	other := c.make(member, "network", `"name": "b"`)
	tags := "/networks/" + n + "/tags"
	a := c.put(member, tags+"/red", "").want(201)
	require.Equal(t, "null", string(a.body))
	c.post(member, tags, `{"tags": ["blue", "red"]}`).want(200)
	c.put(member, "/networks/"+other+"/tags", `{"tags": ["red"]}`).want(200)
	for query, want := range map[string]int{"tags=red,blue": 1, "tags=red": 2, "tags-any=blue,x": 1,
		"not-tags=red,blue":   1,
		"not-tags-any=blue,x": 1, "not-tags=red": 0} {
		require.Len(t, c.get(member, "/networks?"+query).list("networks"), want, query)
	}
	c.get(member, tags+"/red").want(204)
	c.delete(member, tags+"/red").want(204)
	require.Equal(t, []any{"blue"}, c.get(member, tags).json()["tags"])
	c.delete(member, tags).want(204)
	require.Equal(t, []any{}, c.get(member, "/networks/"+n).json("network")["tags"])
}

func TestVersions(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	res, err := http.Get(c.url + "/network")
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	var v map[string]any
	require.NoError(t, json.NewDecoder(res.Body).Decode(&v))
	require.Equal(t, map[string]any{"versions": []any{map[string]any{"id": "v2.0", "status": "CURRENT",
		"links": []any{map[string]any{"rel": "self", "href": c.url + "/network/v2.0/"}}}}}, v)
	http.DefaultClient.CloseIdleConnections()
}

func TestPortHasOneKindOfGroups(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, _ := c.network(member, "blue")
	stateless := c.make(member, "security_group", `"name": "a", "stateful": false`)
	both := `"security_groups": ["` + stateless + `", "` + c.make(member, "security_group", `"name": "b"`) + `"]`
	c.post(member, "/ports", `{"port": {"network_id": "`+n+`", `+both+`}}`).refused(409, "SecurityGroupConflict")
	port := "/ports/" + c.make(member, "port", `"network_id": "`+n+`"`)
	c.put(member, port, `{"port": {`+both+`}}`).refused(409, "SecurityGroupConflict")
	c.put(member, port, `{"port": {"security_groups": ["`+stateless+`"]}}`).want(200)
}

func TestOwnerOfAGroupListsAllItsRules(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	group := c.make(other, "security_group", `"name": "a"`)
	before := len(c.get(other, "/security-group-rules").list("security_group_rules"))
	c.make(admin, "security_group_rule", `"direction": "ingress", "security_group_id": "`+group+`"`)
	require.Len(t, c.get(other, "/security-group-rules").list("security_group_rules"), before+1)
}

func TestPortKeepsTheAddressOfItsFloatingIP(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	n, subnet := c.network(member, "blue")
	public, _ := c.external()
	router := c.make(member, "router", `"external_gateway_info": {"network_id": "`+public+`"}`)
	c.put(member, "/routers/"+router+"/add_router_interface", `{"subnet_id": "`+subnet+`"}`).want(200)
	port := c.make(member, "port", `"network_id": "`+n+`"`)
	address := c.make(member, "floatingip", `"floating_network_id": "`+public+`", "port_id": "`+port+`"`)
	c.put(member, "/ports/"+port, `{"port": {"fixed_ips": []}}`).refused(400, "BadRequest")
	wish := `{"subnet_id": "` + subnet + `"}`
	c.put(member, "/ports/"+port, `{"port": {"fixed_ips": [`+wish+`, `+wish+`]}}`).want(200)
	require.Equal(t, port, c.get(member, "/floatingips/"+address).json("floatingip")["port_id"])
}

// Answers sort the addresses as text. The guest keeps its first one when a client sends them back.
func TestOrderOfFixedIPs(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	ids := c.runCases(`
		member POST /ports {"port":{"network_id":"$net","fixed_ips":[{"ip_address":"10.0.0.9"}]}} -> 201 >p
		member PUT /ports/$p {"port":{"fixed_ips":[{"ip_address":"10.0.0.9"},{"ip_address":"10.0.0.10"}]}} -> 200
		member GET /ports/$p?fields=fixed_ips -> 200 "10.0.0.9"}]
		member PUT /ports/$p {"port":{"fixed_ips":[{"ip_address":"10.0.0.10"},{"ip_address":"10.0.0.9"}]}} -> 200`)
	stored := networks.GetPort(c.core.Stale(), structs.PortID(ids["p"]))
	require.Equal(t, "10.0.0.9", stored.FixedIPs[0].Address.String())

	for _, order := range [][]any{{"10.0.0.8", "10.0.0.9"}, {"10.0.0.9", "10.0.0.8"}} {
		body := fmt.Sprintf(`{"port": {"fixed_ips": [{"ip_address": %q}, {"ip_address": %q}]}}`, order...)
		c.put(member, "/ports/"+ids["p"], body).want(200)
		require.Equal(t, order[0], networks.GetPort(c.core.Stale(), stored.ID).FixedIPs[0].Address.String())
	}
}

func TestGatewayKeepsItsFirstAddress(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	const gateway = `{"router":{"external_gateway_info":{"network_id":"$ext","external_fixed_ips":[`
	const nine, ten = `{"ip_address":"198.51.100.9"}`, `{"ip_address":"198.51.100.10"}`
	ids := c.runCases(`
		admin POST /routers ` + gateway + nine + `,` + ten + `]}}} -> 201 >r "198.51.100.9"}]
		admin PUT /routers/$r ` + gateway + ten + `,` + nine + `,{"ip_address":"198.51.100.20"}]}}} -> 200`)
	stored := networks.GatewayPort(c.core.Stale(), structs.RouterID(ids["r"]))
	require.Len(t, stored.FixedIPs, 3)
	require.Equal(t, "198.51.100.9", stored.FixedIPs[0].Address.String())
}

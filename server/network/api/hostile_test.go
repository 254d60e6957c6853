package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// tenantCloud returns a cloud in which project p1 has a routed network and an instance, and the ids
// of the resources by short names.
func tenantCloud(t *testing.T) (*cloud, map[string]string) {
	c, ids := newCloud(t), map[string]string{}
	subnet := func(token, net, version, cidr string) string {
		return c.make(token, "subnet", `"network_id": "`+ids[net]+`", "ip_version": `+version+`, "cidr": "`+cidr+`"`)
	}
	ids["ext"], _ = c.external()
	ids["ext6"] = subnet(admin, "ext", "6", "2001:db8::/64")
	ids["shared"], ids["sharedsub"] = c.network(admin, "shared")
	c.put(admin, "/networks/"+ids["shared"], `{"network": {"shared": true}}`).want(200)
	ids["net"], ids["sub"] = c.network(member, "blue")
	ids["sub6"], ids["likeext"] = subnet(member, "net", "6", "fd00::/64"), subnet(member, "net", "4", "198.51.100.0/25")
	ids["dhcp"] = string(networks.ServicePortID(structs.NetworkID(ids["net"])))
	ids["router"] = c.make(member, "router", `"external_gateway_info": {"network_id": "`+ids["ext"]+`"}`)
	c.addInterface(member, ids["router"], "subnet_id", ids["sub6"])
	ids["ifport"] = c.addInterface(member, ids["router"], "subnet_id", ids["sub"])
	ids["port"] = c.make(member, "port", `"network_id": "`+ids["net"]+`",
		"fixed_ips": [{"ip_address": "10.0.0.7"}, {"ip_address": "fd00::7"}]`)
	ids["nic"] = c.make(member, "port", `"network_id": "`+ids["net"]+`", "fixed_ips": [{"ip_address": "10.0.0.8"}]`)
	c.core.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: "vm", ProjectID: "p1"})
		_, err := networks.ConnectDevice(tx, networks.Device{ID: "vm", Hostname: "vm"},
			[]networks.DevicePort{{PortID: structs.PortID(ids["nic"])}}, 1)
		require.NoError(t, err)
	})
	return c, ids
}

// addInterface connects a router to a subnet or port, and returns the id of the port.
func (c *cloud) addInterface(token, router, key, id string) string {
	c.t.Helper()
	a := c.put(token, "/routers/"+router+"/add_router_interface", `{"`+key+`": "`+id+`"}`)
	return a.want(200).json()["port_id"].(string)
}

// numbered returns the items of a JSON list. Each has its number in place of #.
func numbered(n int, item string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", fmt.Sprint(i+1))
	}
	return strings.Join(items, ",")
}

func TestDevicesOfPortsCannotBeForged(t *testing.T) {
	t.Parallel()
	c, ids := tenantCloud(t)
	c.refuses(ids, []string{
		// NUL separates the parts of an index key, so this port would be found as one of the instance.
		`other POST /ports 400 HTTPBadRequest {"port": {"network_id": "<shared>", "device_id": "vm\u0000x"}}`,
		`other POST /ports 409 DeviceIDNotOwnedByTenant {"port": {"network_id": "<shared>", "device_id": "vm"}}`,
		`other POST /ports 409 DeviceIDNotOwnedByTenant {"port": {"network_id": "<shared>", "device_id": "<router>"}}`,
		`member PUT /ports/<port> 400 InvalidInput {"port": {"device_id": "<router>"}}`,
		`member PUT /ports/<port> 400 InvalidInput {"port": {"device_id": "vm"}}`,
		`member PUT /ports/<port> 400 InvalidInput {"port": {"device_owner": "network:dhcp"}}`,
		`member PUT /ports/<nic> 409 PortInUse {"port": {"device_owner": "network:x"}}`,
		`member PUT /ports/<nic> 409 PortInUse {"port": {"device_id": ""}}`,
		`member PUT /ports/<dhcp> 409 PortInUse {"port": {"device_id": "", "device_owner": ""}}`,
		`member PUT /ports/<dhcp> 409 ServicePortInUse {"port": {"fixed_ips": []}}`,
		`member PUT /ports/<ifport> 409 ServicePortInUse {"port": {"fixed_ips": [{"subnet_id": "<likeext>"}]}}`,
	})
	c.put(member, "/ports/"+ids["ifport"], `{"port": {"fixed_ips": [{"ip_address": "10.0.0.99"}]}}`).want(200)
	c.put(member, "/ports/"+ids["nic"], `{"port": {"name": "x", "device_id": "vm"}}`).want(200)
}

func TestInputThatHostsCannotApply(t *testing.T) {
	t.Parallel()
	c, ids := tenantCloud(t)
	ids["inner"] = c.make(member, "router", "")
	c.addInterface(member, ids["inner"], "port_id", c.make(member, "port", `"network_id": "`+ids["net"]+`",
		"fixed_ips": [{"subnet_id": "`+ids["likeext"]+`"}]`))
	ids["routed"] = c.make(member, "router", `"external_gateway_info": {"network_id": "`+ids["ext"]+`"}`)
	c.put(member, "/routers/"+ids["routed"], `{"router": {"routes": [{"destination": "172.16.0.0/16",
		"nexthop": "198.51.100.9"}]}}`).want(200)
	c.make(member, "floatingip", `"floating_network_id": "`+ids["ext"]+`", "port_id": "`+ids["port"]+`"`)
	c.refuses(ids, []string{
		`member POST /ports 400 HTTPBadRequest {"port": {"network_id": "<net>", "mac_address": "01:00:5e:00:00:01"}}`,
		`member POST /ports 400 InvalidIpForNetwork {"port": {"network_id": "<net>", "fixed_ips": [{"ip_address": "10.0.0.255"}]}}`,
		`member POST /ports 400 InvalidIpForSubnet {"port": {"network_id": "<net>", "fixed_ips": [{"subnet_id": "<sub>", "ip_address": "10.0.0.0"}]}}`,
		`member PUT /ports/<port> 400 HTTPBadRequest {"port": {"allowed_address_pairs": [{"ip_address": "::ffff:10.0.0.1"}]}}`,
		`member POST /subnets 400 HTTPBadRequest {"subnet": {"network_id": "<net>", "ip_version": 6, "cidr": "::ffff:10.0.0.0/120"}}`,
		`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 6, "cidr": "fe80::/64"}}`,
		`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "126.0.0.0/7"}}`,
		`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "169.254.169.0/24"}}`,
		`member POST /subnets 400 InvalidInput {"subnet": {"network_id": "<net>", "ip_version": 4, "cidr": "10.1.0.0/24", "gateway_ip": "224.0.0.1"}}`,
		`member PUT /routers/<router> 400 InvalidRoutes {"router": {"routes": [{"destination": "172.16.0.0/16", "nexthop": "10.0.0.255"}]}}`,
		`member PUT /routers/<router>/add_router_interface 400 BadRequest {"subnet_id": "<likeext>"}`,
		`member PUT /routers/<inner> 400 BadRequest {"router": {"external_gateway_info": {"network_id": "<ext>"}}}`,
		`member PUT /routers/<routed> 400 InvalidRoutes {"router": {"external_gateway_info": null}}`,
		`member POST /floatingips 400 BadRequest {"floatingip": {"floating_network_id": "<ext>", "subnet_id": "<ext6>"}}`,
		`member POST /floatingips 400 BadRequest {"floatingip": {"floating_network_id": "<ext>", "port_id": "<port>", "fixed_ip_address": "fd00::7"}}`,
		`manager POST /floatingips 400 BadRequest {"floatingip": {"floating_network_id": "<ext>", "floating_ip_address": "198.51.100.1"}}`,
		`member PUT /routers/<inner>/add_router_interface 409 PortInUse {"port_id": "<port>"}`,
	})
}

func TestListsAreBounded(t *testing.T) {
	t.Parallel()
	c, ids := tenantCloud(t)
	ids["tags"], ids["zones"] = numbered(51, `"t#"`), numbered(1001, `"z#"`)
	ids["own"] = numbered(101, `{"subnet_id": "`+ids["sub"]+`"}`)
	ids["foreign"] = numbered(6, `{"subnet_id": "`+ids["sharedsub"]+`"}`)
	ids["pools"] = numbered(101, `{"start": "fd00::#:1", "end": "fd00::#:2"}`)
	ids["order"] = strings.Repeat("sort_key=name&sort_dir=asc&", 100)
	c.refuses(ids, []string{
		`member POST /ports 400 InvalidInput {"port": {"network_id": "<net>", "tags": [<tags>]}}`,
		`member POST /ports 400 InvalidInput {"port": {"network_id": "<net>", "fixed_ips": [<own>]}}`,
		`member POST /ports 400 InvalidInput {"port": {"network_id": "<shared>", "fixed_ips": [<foreign>]}}`,
		`member PUT /subnets/<sub6> 400 InvalidInput {"subnet": {"allocation_pools": [<pools>]}}`,
		`member POST /networks 400 HTTPBadRequest {"network": {"availability_zone_hints": [<zones>]}}`,
		`member GET /ports?<order> 400 HTTPBadRequest`,
	})
}

// A router that another user of a shared network connects to it must not get a project's traffic.
func TestFloatingIPAvoidsRoutersOfNeighbours(t *testing.T) {
	t.Parallel()
	c, ids := tenantCloud(t)
	port := func(token string) string { return c.make(token, "port", `"network_id": "`+ids["shared"]+`"`) }
	router := c.make(other, "router", `"external_gateway_info": {"network_id": "`+ids["ext"]+`"}`)
	c.put(other, "/routers/"+router+"/add_router_interface", `{"port_id": "`+port(other)+`"}`).want(400)
	c.addInterface(admin, router, "port_id", port(other))
	floating := func(token string) answer {
		return c.post(token, "/floatingips", `{"floatingip": {"floating_network_id": "`+ids["ext"]+`",
			"port_id": "`+port(token)+`"}}`)
	}
	floating(member).refused(404, "ExternalGatewayForFloatingIPNotFound")
	floating(other).want(201)
}

// TestEveryRouteProtectsItsResource calls each route with an id as a member of another project, and
// each one that writes as a reader.
func TestEveryRouteProtectsItsResource(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	w := newWorld(c)
	before, tried := c.snapshot(), 0
	for _, r := range allRoutes(network.New(nil, network.Options{})) {
		collection, rest, _ := strings.Cut(r.Path, "/{id}")
		kind := strings.ReplaceAll(strings.TrimPrefix(collection, "/"), "-", "_")
		paths, known := w.paths[kind]
		if !known || collection == r.Path {
			continue
		}
		path, body := paths.one+pathVariable.ReplaceAllString(rest, "host1"), validBody(r.Method, kind, rest)
		require.Equal(t, 404, c.do(other, r.Method, path, body).status, "%s %s", r.Method, r.Path)
		if r.Method != http.MethodGet {
			require.Equal(t, 403, c.do("reader@boss", r.Method, path, body).status, "%s %s", r.Method, r.Path)
		}
		tried++
	}
	require.Greater(t, tried, 70)
	require.Equal(t, before, c.snapshot())
}

// validBody returns a well-formed body for a route. rest is the path after the id.
func validBody(method, kind, rest string) string {
	switch {
	case method == http.MethodGet || method == http.MethodDelete:
		return ""
	case strings.HasSuffix(rest, "_prefixes"):
		return `{"prefixes": []}`
	case rest == "/onboard_network_subnets":
		return `{"network_id": "00000000-0000-0000-0000-000000000000"}`
	case kind == "address_scopes":
		return `{"address_scope": {}}`
	case kind == "rbac_policies":
		return `{"rbac_policy": {}}`
	case rest == "":
		return `{"` + strings.TrimSuffix(kind, "s") + `": {"description": "x"}}`
	case strings.HasSuffix(rest, "_subports"):
		return `{"sub_ports": []}`
	case strings.HasSuffix(rest, "_addresses"):
		return `{"addresses": []}`
	case rest == "/tags":
		return `{"tags": ["a"]}`
	case strings.HasPrefix(rest, "/bindings"):
		return `{"binding": {"host": "host1"}}`
	case strings.HasSuffix(rest, "_extraroutes"):
		return `{"router": {"routes": []}}`
	}
	return "{}"
}

package api

import (
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// randomRequests are: method, path, body. <KIND> is the id of a resource, (A|B) one of the choices.
var randomRequests = []string{
	`POST /networks {"network": {"router:external": (false|true), "shared": (false|true)}}`,
	`PUT /networks/<network> {"network": {"(shared|router:external|port_security_enabled)": (false|true)}}`,
	`POST /subnets {"subnet": {"network_id": "<network>", "ip_version": 4, "cidr": "10.0.(0|1|2|3).0/(23|28|30)"}}`,
	`POST /subnets {"subnet": {"network_id": "<network>", "ip_version": 6, "cidr": "fd0(0|1)::/(64|64|127|128)",
		"ipv6_address_mode": (null|"slaac")}}`,
	`PUT /subnets/<subnet> {"subnet": {("enable_dhcp": false|"enable_dhcp": true|"gateway_ip": null)}}`,
	`POST /ports {"port": {"network_id": "<network>"(|, "binding:host_id": "host1")}}`,
	`PUT /ports/<port> {"port": {"fixed_ips": [(|{"subnet_id": "<subnet>"}|{"ip_address": "10.0.0.2"})]}}`,
	`PUT /ports/<port> {"port": {("device_id": "<router>"|"device_id": ""|"device_owner": "network:dhcp")}}`,
	`PUT /ports/<port> {"port": {("mac_address": "02:00:00:00:00:01"|"security_groups": ["<group>"])}}`,
	`POST /routers {"router": {"external_gateway_info": (null|{"network_id": "<network>"})}}`,
	`PUT /routers/<router> {"router": {"external_gateway_info": (null|{"network_id": "<network>"})}}`,
	`PUT /routers/<router>/(add|add|remove)_router_interface {("subnet_id": "<subnet>"|"port_id": "<port>")}`,
	`POST /floatingips {"floatingip": {"floating_network_id": "<network>"(|, "subnet_id": "<subnet>")}}`,
	`PUT /floatingips/<floatingip> {"floatingip": {"port_id": "<port>"}}`,
	`POST /security-group-rules {"security_group_rule": {"security_group_id": "<group>", "direction": "ingress",
		"remote_group_id": "<group>"}}`,
	`DELETE /(networks/<network>|subnets/<subnet>|ports/<port>) `,
	`DELETE /(routers/<router>|floatingips/<floatingip>|security-groups/<group>) `,
}

var choicePattern, kindPattern = regexp.MustCompile(`\([^)]*\)`), regexp.MustCompile(`<\w+>`)

// TestRandomRequests sends requests that refer to each other's resources. None may cause an internal
// error or leave a reference to something that is gone.
func TestRandomRequests(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		c, rnd := newCloud(t), rand.New(rand.NewPCG(seed, 0))
		newWorld(c)
		pick := func(from []string) string { return from[rnd.IntN(len(from))] }
		for range 200 {
			line := choicePattern.ReplaceAllStringFunc(pick(randomRequests), func(choices string) string {
				return pick(strings.Split(strings.Trim(choices, "()"), "|"))
			})
			ids := idsByKind(c.core.Stale())
			line = kindPattern.ReplaceAllStringFunc(line, func(kind string) string {
				return pick(append(ids[kind], "00000000-0000-4000-8000-000000000000"))
			})
			f := strings.SplitN(line, " ", 3)
			a := c.do(pick([]string{admin, admin, "member@boss", member}), f[0], f[1], f[2])
			require.Less(t, a.status, http.StatusInternalServerError, "%s\n%s", line, a.body)
			checkReferences(t, c.core.Stale(), line)
		}
	}
}

// idsByKind returns the ids of resources in the order of their creation, because ids are random.
func idsByKind(rd state.Reader) map[string][]string {
	created := map[string]map[uint64]string{"<network>": {}, "<subnet>": {}, "<port>": {}, "<router>": {},
		"<floatingip>": {}, "<group>": {}}
	for v := range networks.Networks(rd) {
		created["<network>"][v.CreateIndex] = string(v.ID)
	}
	for v := range networks.Subnets(rd) {
		created["<subnet>"][v.CreateIndex] = string(v.ID)
	}
	for v := range networks.Ports(rd) {
		created["<port>"][v.CreateIndex] = string(v.ID)
	}
	for v := range networks.Routers(rd) {
		created["<router>"][v.CreateIndex] = string(v.ID)
	}
	for v := range networks.FloatingIPs(rd) {
		created["<floatingip>"][v.CreateIndex] = string(v.ID)
	}
	for v := range networks.SecurityGroups(rd) {
		created["<group>"][v.CreateIndex] = string(v.ID)
	}
	ids := map[string][]string{}
	for kind, byIndex := range created {
		for _, index := range slices.Sorted(maps.Keys(byIndex)) {
			ids[kind] = append(ids[kind], byIndex[index])
		}
	}
	return ids
}

func checkReferences(t *testing.T, rd state.Reader, request string) {
	t.Helper()
	for p := range networks.Ports(rd) {
		require.NotNil(t, networks.GetNetwork(rd, p.NetworkID), request)
		for _, ip := range p.FixedIPs {
			require.NotNil(t, networks.GetSubnet(rd, ip.SubnetID), request)
			require.Same(t, p, networks.AddressOwner(rd, ip.SubnetID, ip.Address), request)
		}
	}
	for f := range networks.FloatingIPs(rd) {
		if f.PortID != "" {
			require.NotNil(t, networks.GetPort(rd, f.PortID), request)
			require.True(t, slices.ContainsFunc(networks.GetPort(rd, f.PortID).FixedIPs,
				func(ip networks.FixedIP) bool { return ip.Address == f.FixedIP }), request)
			require.NotNil(t, networks.GatewayPort(rd, f.RouterID), request)
		}
	}
	require.EqualValues(t, len(slices.Collect(networks.ProjectPorts(rd, "boss"))),
		networks.QuotaUsage(rd, "boss")[networks.QuotaPort], request)
	for a := range networks.Agents(rd) {
		require.NotPanics(t, func() { networks.ViewOf(rd, a.HostID) }, request)
	}
}

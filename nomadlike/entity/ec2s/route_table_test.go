package ec2s

import (
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// TestRouteAmongFullTables gives every table as many nested routes as a VPC can have. All other changes of the
// cluster wait while a route is checked.
func TestRouteAmongFullTables(t *testing.T) {
	t.Parallel()
	m, own, at := fsmtest.New(), networks.Resource{ProjectID: "p"}, netip.MustParseAddr
	for _, err := range []error{
		fsmtest.Propose(m, networks.NetworkCreate, &networks.NetworkCreateRequest{
			Networks: []networks.Network{{Resource: own, ID: "n", Type: networks.TypeVXLAN, MTU: 1450}}}),
		fsmtest.Propose(m, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{
			Resource: own, ID: "s", NetworkID: "n", CIDR: netip.MustParsePrefix("10.0.0.0/24"), Gateway: at("10.0.0.1"),
			Pools: []networks.AddressRange{{First: at("10.0.0.2"), Last: at("10.0.0.9")}}}}}),
		fsmtest.Propose(m, networks.PortCreate, &networks.PortCreateRequest{Ports: []networks.PortSpec{{
			Port: networks.Port{Resource: own, ID: "eni", NetworkID: "n"}, AutoAddresses: true}}}),
		fsmtest.Propose(m, networks.RouterCreate, &networks.RouterCreateRequest{
			Routers: []networks.RouterSpec{{Router: networks.Router{Resource: own, ID: "vpc"}}}}),
		fsmtest.Propose(m, networks.RouterInterfaceAdd,
			&networks.RouterInterfaceRequest{RouterID: "vpc", SubnetID: "s"}),
		fsmtest.Propose(m, VPCCreate, &VPCCreateRequest{VPC: VPC{ID: "vpc", ProjectID: "p"}}),
	} {
		require.NoError(t, err)
	}
	var routes []Route
	for bits := range networks.MaxRoutes {
		routes = append(routes, Route{netip.PrefixFrom(at("192.168.0.0"), bits).Masked(), Target{PortID: "eni"}})
	}
	m.Write(func(tx *state.Txn) {
		for n := range maxRecords - 1 {
			tableTable.Put(tx, &RouteTable{ID: strconv.Itoa(n), ProjectID: "p", VPCID: "vpc", Routes: routes})
		}
	})
	began := time.Now()
	require.NoError(t, fsmtest.Propose(m, RouteChange,
		&RouteRequest{VPCID: "vpc", TableID: "0", Route: routes[0], Replace: true}))
	require.Less(t, time.Since(began), 3*time.Second, "it takes milliseconds on an idle machine")
}

package commands_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestBalancerFromItsCreationToItsDeletion(t *testing.T) {
	t.Parallel()
	w, own := emptyWorld(t, fsm.FormatCurrent), networks.Resource{ProjectID: "p"}
	commit(w, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{
		{Resource: own, ID: "net", Type: networks.TypeVXLAN, MTU: 1450}}})
	commit(w, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{
		{Resource: own, ID: "sub", NetworkID: "net", CIDR: netip.MustParsePrefix("10.0.0.0/24"), NoDHCP: true,
			Pools: []networks.AddressRange{{First: madeAddress, Last: givenAddress}}}}})
	require.NoError(t, w.createPort("given", givenAddress))
	create := func() error {
		return fsmtest.Propose(w, instances.BalancerCreate, &instances.BalancerCreateRequest{
			Spec: networks.BalancerSpec{Balancer: networks.Balancer{ID: "lb", Resource: own, PortID: "given"}}})
	}
	addHost := func(name string, i byte) {
		commit(w, networks.AgentRegister, &networks.AgentRegisterRequest{
			Agent: networks.Agent{HostID: w.addHost(name).ID, Tunnel: netip.AddrFrom4([4]byte{198, 18, 0, i})}})
	}
	addHost("older", 9)
	require.Equal(t, structs.KindUnavailable, structs.KindOf(create()))
	w.verify = true // the further hosts are of this version
	addHost("host-0", 1)
	addHost("host-1", 2)
	require.NoError(t, create())
	b := func() *networks.Balancer { return networks.GetBalancer(w.Store.Snapshot(), "lb") }
	host := func() structs.HostID { return b().HostID(w.Store.Snapshot()) }
	require.Equal(t, firstHost, host())

	move := &instances.BalancerMoveRequest{ID: "lb", PlacedAt: b().PlacedAt}
	commit(w, instances.BalancerMove, move)
	require.True(t, structs.IsChanged(fsmtest.Propose(w, instances.BalancerMove, move)))
	require.Equal(t, secondHost, host())
	for _, drained := range []structs.HostID{secondHost, firstHost} { // it stays on the last one
		commit(w, commands.DrainStart, &commands.DrainStartRequest{HostIDs: []structs.HostID{drained}})
		require.Equal(t, firstHost, host())
	}

	changed := b().Copy()
	changed.Pools = []networks.Pool{{Part: networks.Part{ID: "pool"}, Protocol: "TCP", Algorithm: networks.RoundRobin}}
	commit(w, networks.BalancerUpdate, &networks.BalancerUpdateRequest{Balancer: *changed})
	require.ErrorContains(t, fsmtest.Propose(w, networks.BalancerDelete, &networks.BalancerDeleteRequest{ID: "lb"}),
		"with children")
	commit(w, networks.BalancerDelete, &networks.BalancerDeleteRequest{ID: "lb", Cascade: true})
	require.Nil(t, b())
	require.Empty(t, networks.GetPort(w.Store.Snapshot(), "given").DeviceID)
}

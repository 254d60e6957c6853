package networks_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestAgentKeepsWhatAdministratorsSet(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	register := &networks.AgentRegisterRequest{Agent: networks.Agent{HostID: "h"}}
	down := &networks.AgentUpdateRequest{HostID: "h", AdminDown: new(true)}
	require.ErrorContains(t, fsmtest.Propose(m, networks.AgentUpdate, down), "could not be found")
	require.NoError(t, fsmtest.Propose(m, networks.AgentRegister, register))
	require.NoError(t, fsmtest.Propose(m, networks.AgentUpdate, down))
	require.NoError(t, fsmtest.Propose(m, networks.AgentRegister, register))
	require.True(t, networks.GetAgent(m.Store.Snapshot(), "h").AdminDown)
}

func TestGatewayMovesOncePerGeneration(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	require.NoError(t, fsmtest.Propose(m, networks.RouterCreate, &networks.RouterCreateRequest{
		Routers: []networks.RouterSpec{{Router: networks.Router{Resource: networks.Resource{ProjectID: "p"}, ID: "r"}}}}))
	move := &networks.RouterGatewayHostRequest{ID: "r", HostID: "h"}
	require.NoError(t, fsmtest.Propose(m, networks.RouterGatewayHost, move))
	require.True(t, structs.IsChanged(fsmtest.Propose(m, networks.RouterGatewayHost, move)))
}

func TestZonesOfNetworks(t *testing.T) {
	t.Parallel()
	m, tunnel := fsmtest.New(), netip.MustParseAddr("192.0.2.1")
	for i, a := range []networks.Agent{
		{Zone: "a", Tunnel: tunnel, Missing: map[networks.NetworkType]string{networks.TypeVXLAN: "no module"}},
		{Zone: "b"}, {Zone: "b"}, {Zone: "b", Tunnel: tunnel}, {Zone: "b", Tunnel: tunnel, Physical: []string{"x"}},
		{Zone: "c", Physical: []string{"x"}}, {Zone: "c", Physical: []string{"x", "y"}}, {Tunnel: tunnel},
	} {
		a.HostID = structs.HostID(fmt.Sprint(i))
		require.NoError(t, fsmtest.Propose(m, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: a}))
	}
	zones := func(kind networks.NetworkType, physical string) []string {
		return networks.ZonesOf(m.Store.Snapshot(), &networks.Network{Type: kind, PhysicalNetwork: physical})
	}
	require.Equal(t, []string{"b"}, zones(networks.TypeVXLAN, ""))
	require.Equal(t, []string{"b", "c"}, zones(networks.TypeFlat, "x"))
	require.Equal(t, []string{"c"}, zones(networks.TypeVLAN, "y"))
	require.Equal(t, []string{}, zones(networks.TypeFlat, "z"))
}

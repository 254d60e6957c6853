package cluster

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks/networkstest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestGatewayMoves(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	_, err := networkstest.New(m, 1, "outside")
	require.NoError(t, err)
	// set stores a host, and returns the gateway hosts of the two routers afterwards.
	set := func(id structs.HostID, status instances.HostStatus, a networks.Agent,
		failed ...instances.FailedCheck) (hosts []string) {
		a.HostID = id
		m.Write(func(tx *state.Txn) {
			instances.PutHost(tx, &instances.Host{ID: id, Name: string(id), Status: status, FailedChecks: failed})
			networks.PutAgent(tx, &a)
		})
		for _, move := range gatewayMoves(m.Store.Snapshot()) {
			require.NoError(t, fsmtest.Propose(m, networks.RouterGatewayHost, &move))
		}
		for v := range networks.Routers(m.Store.Snapshot()) {
			hosts = append(hosts, string(v.GatewayHostID))
		}
		return hosts
	}
	fit := networks.Agent{Tunnel: netip.MustParseAddr("192.0.2.1"), Physical: []string{"outside"}}
	require.Equal(t, []string{"", ""}, set("no-external", instances.HostUp, networks.Agent{Tunnel: fit.Tunnel}))
	require.Equal(t, []string{"", ""}, set("no-tunnel", instances.HostUp, networks.Agent{Physical: fit.Physical}))
	require.Equal(t, []string{"", ""}, set("a", instances.HostSuspect, fit))
	require.Equal(t, []string{"a", "a"}, set("a", instances.HostUp, fit))
	require.Equal(t, []string{"a", "a"}, set("a", instances.HostDown, fit), "no other host fits")
	set("a", instances.HostSuspect, fit)
	set("b", instances.HostUp, fit)
	require.Equal(t, []string{"a", "a"}, set("c", instances.HostUp, fit), "a restart of the agent moves nothing")
	require.Equal(t, []string{"b", "c"}, set("a", instances.HostDown, fit))
	fit.AdminDown = true
	require.Equal(t, []string{"c", "c"}, set("b", instances.HostUp, fit))

	fit.AdminDown = false
	noBridge := instances.FailedCheck{Blocks: instances.AbilityPhysical("outside")}
	set("a", instances.HostUp, fit, noBridge)
	require.Equal(t, []string{"c", "c"}, set("c", instances.HostUp, fit, noBridge), "no other host has the bridge")
	require.Equal(t, []string{"b", "b"}, set("b", instances.HostUp, fit))
}

func TestHostWithOnlySwitchesIsNoGateway(t *testing.T) {
	t.Parallel()
	a := &networks.Agent{Physical: []string{"outside"}}
	external := []*networks.Network{{Type: networks.TypeFlat, PhysicalNetwork: "outside"}}
	require.True(t, a.CanRoute(external))
	a.Missing = map[networks.NetworkType]string{networks.TypeLocal: "no", networks.TypeVXLAN: "no"}
	require.False(t, a.CanRoute(external))
}

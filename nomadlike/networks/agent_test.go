package networks_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/networks"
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

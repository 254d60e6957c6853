package network

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks/networkstest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestPlanChangeIsSmall checks that the plans for a new port are as large among many ports as among
// few, and that the port causes no review of connections.
func TestPlanChangeIsSmall(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	hosts := []structs.HostID{"here", "there"}
	for i, id := range hosts {
		a := networks.Agent{HostID: id, Tunnel: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})}
		require.NoError(t, fsmtest.Propose(m, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: a}))
	}
	n := networkstest.NewLargeNetwork(t, m)
	grow := func(ports int) *networks.HostView {
		for _, id := range hosts {
			n.AddPorts(id, ports)
		}
		return networks.ViewOf(m.Store.Snapshot(), hosts[0])
	}
	sizes := func(others int) []int {
		old, next := grow(others), grow(1)
		before, after := planChange(old, next, old.ChangeTo(next), &Config{})
		require.False(t, before.filters.revokes(&after.filters))
		require.Empty(t, after.filters.chains[groupEgress+string(n.Group)], "rules that did not change")
		s := after.segments[0]
		return []int{len(s.taps), len(s.forwarding), len(s.neighbours), len(after.filters.chains),
			len(after.filters.members[n.Group]), len(after.namespaces[1].links[0].neighbours)}
	}
	require.Equal(t, sizes(2), sizes(200))
}

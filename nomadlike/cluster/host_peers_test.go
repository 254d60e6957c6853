package cluster

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestPeersFollowTheHostByName(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	l, ctx, tunnel := c.leader(), testContext(t), netip.MustParseAddr("192.0.2.1")
	peers := func(id structs.HostID) (names string) {
		resp, err := l.hostPeers(ctx, &instances.HostPeersRequest{HostID: id})
		require.NoError(t, err)
		require.WithinDuration(t, time.Now(), resp.Now.Time(), time.Minute)
		for _, p := range resp.Peers {
			require.Equal(t, instances.HostPeer{Name: p.Name, RPCAddr: p.Name + ":1", Tunnel: tunnel}, p)
			names += p.Name
		}
		return names
	}
	for _, step := range [][2]string{{"d", ""}, {"b", "b"}, {"e", "eb"}, {"a", "eab"}, {"c", "eab"}} {
		_, err := callAny[instances.HostRegisterResponse](&compute{t: t, c: c}, "Host.Register",
			&instances.HostRegisterRequest{Network: &networks.Agent{Tunnel: tunnel},
				Host: instances.Host{ID: structs.HostID(step[0]), Name: step[0], RPCAddr: step[0] + ":1",
					Format: fsm.FormatCurrent}})
		require.NoError(t, err)
		require.Equal(t, step[1], peers("d"))
	}
	require.Empty(t, peers(""))
}

package network

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestChecksPassSecurityGroups connects to an instance whose group has no rules.
func TestChecksPassSecurityGroups(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	_, err := h.agent.Dial(t.Context(), "none", netip.MustParseAddrPort("10.0.1.5:80"))
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
	for prefix, stateless := range map[string]bool{"10.0.1.0/24": false, "10.0.2.0/24": true, "fd00:3::/64": false} {
		n := l.network(networks.Network{}, prefix)
		p := l.port(h, n, inGroup(l.group(stateless)))
		other := l.port(h, n, func(p *networks.Port) { p.NoSecurity = true })
		check := func(checks ...networks.Check) {
			l.m.Write(func(tx *state.Txn) {
				networks.SetMember(tx, p.ID, structs.InstanceID(p.DeviceID), &networks.Member{Checks: checks})
			})
			l.apply()
		}
		check(networks.Check{Port: 80}, networks.Check{Port: 81})
		g, address := h.boot(p), p.FixedIPs[0].Address
		g.serve(80)
		g.serve(22)
		g.serve(23)
		dial := func(port uint16, limit time.Duration) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			return h.agent.Dial(ctx, n, netip.AddrPortFrom(address, port))
		}
		const long, short = 20 * time.Second, 200 * time.Millisecond

		c, err := dial(80, long)
		require.NoError(t, err, prefix)
		require.NoError(t, h.agent.Check())
		require.True(t, echoes(c, long), "a review of connections keeps those of checks")
		require.NoError(t, c.Close())
		_, err = dial(81, long)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		c, err = dial(SSHPort, long)
		require.NoError(t, err)
		require.NoError(t, c.Close())
		_, err = dial(23, short)
		require.Error(t, err)
		neighbour := h.boot(other)
		require.Nil(t, neighbour.dial(l, address, 80, short), "only the services are admitted")
		require.Nil(t, neighbour.dial(l, address, SSHPort, short))
		check()
		_, err = dial(80, short)
		require.Error(t, err)
	}
}

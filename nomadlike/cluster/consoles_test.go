package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// The leader's reaper deletes expired console tokens, and no others. It keeps the revocations that
// may concern a console.
func TestConsoleTokensAreReaped(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := newClusterWith(t, 1, options{memory: true})
	l := c.leader()
	unlimited(t, l)
	h := c.host("h")
	require.Eventually(t, func() bool {
		x := instances.GetHost(l.Stale(), h.id)
		return x != nil &&
			x.Status == instances.HostUp
	}, testwait.Timeout, 2*time.Millisecond)
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(1))
	require.NoError(t, err)
	c.waitActive(ids)
	ins := instances.GetInstance(l.Stale(), ids[0])
	for hash, ends := range map[string]structs.Time{"over": now().Add(-time.Second), "on": now().Add(time.Hour)} {
		_, err := instances.ConsoleTokenCreate.Propose(ctx, l, &instances.ConsoleTokenCreateRequest{
			Token: instances.ConsoleToken{Hash: hash, InstanceID: ins.ID, HostID: ins.HostID,
				CreatedAt: now().Add(-time.Minute), ExpiresAt: ends}})
		require.NoError(t, err)
	}
	for id, ago := range map[string]time.Duration{"before": time.Hour, "since": time.Second} {
		_, err := identities.TokenRevoke.Propose(ctx, l, &identities.TokenRevokeRequest{
			Revocation: identities.Revocation{AuditID: id, ExpiresAt: now().Add(-ago)}})
		require.NoError(t, err)
	}
	require.NotNil(t, instances.GetConsoleToken(l.Stale(), "over"))
	l.signals.wake("reaper")
	require.Eventually(t, func() bool { return instances.GetConsoleToken(l.Stale(), "over") == nil }, testwait.Timeout,
		2*time.Millisecond)
	require.NotNil(t, instances.GetConsoleToken(l.Stale(), "on"))
	var left []*identities.Revocation
	require.Eventually(t, func() bool {
		left = slices.Collect(identities.Revocations(l.Stale()))
		return len(left) < 2
	}, testwait.Timeout, 2*time.Millisecond)
	require.Len(t, left, 1)
	require.Equal(t, "since", left[0].AuditID)
}

// For a console that listens on all addresses of its host, the address of the client is returned.
func TestReachable(t *testing.T) {
	t.Parallel()
	h := &instances.Host{RPCAddr: "[fd00::5]:4747"}
	for addr, want := range map[string]string{"0.0.0.0": "fd00::5", "::": "fd00::5", "127.0.0.1": "127.0.0.1",
		"10.0.0.9": "10.0.0.9", "spice.example": "spice.example"} {
		require.Equal(t, want, reachable(addr, h))
	}
	require.Equal(t, "::", reachable("::", &instances.Host{}))
}

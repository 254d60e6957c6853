package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
)

// A follower that revokes a token refuses it from then on.
func TestFollowerKnowsItsRevocations(t *testing.T) {
	t.Parallel()
	f := newClusterWith(t, 3, options{memory: true}).follower()
	for range 10 {
		r := identities.Revocation{AuditID: nomadlike.NewUUID(), ExpiresAt: now().Add(time.Hour)}
		_, err := identities.TokenRevoke.Propose(testContext(t), f, &identities.TokenRevokeRequest{Revocation: r})
		require.NoError(t, err)
		require.True(t, identities.Revoked(f.Stale(), r.AuditID))
	}
}

// Once a revocation is acknowledged, every server either knows it or refuses to check tokens.
func TestRevocationCountsOnEveryServer(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	ctx := testContext(t)
	o := options{memory: true, net: newFaultNet(t)}
	c := newClusterWith(t, 3, o)
	revoke := func(through *member) string {
		r := identities.Revocation{AuditID: nomadlike.NewUUID(), ExpiresAt: now().Add(time.Hour)}
		require.Eventually(t, func() bool {
			_, err := identities.TokenRevoke.Propose(ctx, through, &identities.TokenRevokeRequest{Revocation: r})
			return err == nil
		}, testwait.Timeout, time.Millisecond)
		return r.AuditID
	}
	for i := range 12 {
		id := revoke(c.members[i%3])
		for _, m := range c.members {
			require.True(t, m.AwaitIdentities(ctx) != nil || identities.Revoked(m.Stale(), id), m.id)
		}
	}
	cutOff := c.follower()
	require.Eventually(t, func() bool { return cutOff.AwaitIdentities(ctx) == nil }, testwait.Timeout, time.Millisecond)
	o.net.isolate(c, cutOff, refused, refused)
	revoke(c.others(cutOff)[0])
	soon, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	require.Error(t, cutOff.AwaitIdentities(soon))
}

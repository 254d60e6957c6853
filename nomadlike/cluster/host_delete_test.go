package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// If the record of a host is deleted while its client is running, the client registers again. The
// host gets a higher epoch and a lease, and continues to work.
func TestDeletedHostComesBack(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	ctx := testContext(t)
	c := newClusterWith(t, 1, options{memory: true})
	l := c.leader()
	unlimited(t, l)
	h := c.host("h")
	at := func(ok func(*instances.Host) bool, what string) *instances.Host {
		t.Helper()
		var found *instances.Host
		require.Eventually(t, func() bool {
			found = instances.GetHost(l.Stale(), h.id)
			return found != nil && ok(found)
		}, testwait.Timeout, 2*time.Millisecond, what)
		return found
	}
	before := at(func(x *instances.Host) bool { return x.Status == instances.HostUp }, "the host does not register")
	down := true
	_, err := commands.HostAdmin.Propose(ctx, l, &instances.HostAdminRequest{
		HostID: h.id, ForcedDown: &down, Now: now()})
	require.NoError(t, err)
	_, err = commands.HostDelete.Propose(ctx, l, &instances.HostDeleteRequest{HostID: h.id})
	require.NoError(t, err)
	after := at(func(x *instances.Host) bool { return x.Epoch > before.Epoch }, "the host does not register again")
	require.Equal(t, instances.HostUp, after.Status)
	require.False(t, after.ForcedDown, "the new record must not have the old one's forced_down")
	req := createRequest(1)
	ids, err := commands.InstanceCreate.Propose(ctx, l, req)
	require.NoError(t, err)
	c.waitActive(ids)
	h.stop()
	at(func(x *instances.Host) bool { return x.Status == instances.HostDown && x.Epoch == after.Epoch },
		"the new epoch has no lease that ends")
}

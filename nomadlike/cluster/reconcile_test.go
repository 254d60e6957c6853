package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestBriefReconciliationHasOnlyDifferences(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	l, ctx := c.leader(), testContext(t)
	unlimited(t, l)
	h := c.host("a")
	require.Eventually(t, func() bool { return instances.GetHost(l.Stale(), h.id) != nil }, testwait.Timeout,
		2*time.Millisecond, "the host does not register")
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(4))
	require.NoError(t, err)
	c.waitActive(ids)
	answered := func(brief bool) (got []structs.InstanceID) {
		resp, err := l.hostReconcile(ctx, &instances.HostReconcileRequest{HostID: h.id, Brief: brief,
			Epoch: instances.GetHost(l.Stale(), h.id).Epoch, Guests: []instances.Guest{
				{InstanceID: ids[0], Power: instances.PowerRunning},
				{InstanceID: ids[1], Power: instances.PowerShutdown},
				{InstanceID: ids[2], Power: instances.PowerRunning, Busy: true}}})
		require.NoError(t, err)
		for _, w := range resp.Instances {
			got = append(got, w.Instance.ID)
		}
		return got
	}
	require.ElementsMatch(t, ids, answered(false))
	require.ElementsMatch(t, ids[1:], answered(true))
}

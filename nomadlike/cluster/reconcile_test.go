package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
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

// A live migration was cancelled, but its transfer goes on. The destination's orphan record must stay,
// or an evacuation could start a second guest beside the one that arrives.
func TestOrphanStaysWhileItsGuestMayArrive(t *testing.T) {
	t.Parallel()
	expected := instances.Guest{InstanceID: "vm", Generation: 2}
	report := func(step instances.StepName, remove bool, listed ...instances.Guest) *instances.OrphanReportRequest {
		tx := state.NewStore().Begin(1)
		defer tx.Abort()
		settings.PutClusterSettings(tx, &settings.ClusterSettings{Format: fsm.FormatCurrent})
		op := &instances.Operation{ID: "op", InstanceID: "vm", Kind: instances.OpLiveMigrate}
		op.Status, op.Step, op.DestID, op.Generation = instances.OpCancelled, step, "b", 2
		instances.PutOperation(tx, op)
		instances.PutOrphan(tx, &instances.Orphan{HostID: "b", Guest: expected, LeftByMove: true, Remove: remove})
		return orphanReport(tx, &instances.HostReconcileRequest{HostID: "b", Guests: listed})
	}
	require.Nil(t, report(instances.StepMigrate, false), "the record must not change")
	require.Nil(t, report(instances.StepHalt, false), "the source has not ended the transfer yet")
	require.Empty(t, report(instances.StepPrepare, false).Guests, "no transfer has begun")
	require.Empty(t, report(instances.StepMigrate, true).Guests, "the orphan is to be removed")
	arrived := instances.Guest{InstanceID: "vm", Generation: 2, Power: instances.PowerRunning}
	require.Equal(t, []instances.Guest{arrived}, report(instances.StepMigrate, false, arrived).Guests)
}

package cluster

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Each of these instances may have a guest that was in use after the backup.
func TestLeaderDestroysNoGuestBecauseOfBackup(t *testing.T) {
	t.Parallel()
	saved, file := state.NewStore(), new(bytes.Buffer)
	tx := saved.Begin(1)
	instances.PutHost(tx, &instances.Host{ID: "h", Name: "h", Status: instances.HostUp, SelfFences: true,
		DriverHealthy: true})
	all := []*instances.Instance{{ID: "deleted", VM: instances.VMSoftDeleted, DeletedAt: 1},
		{ID: "shelved", VM: instances.VMShelved, ShelvedAt: 1}, {ID: "moved", VM: instances.VMActive}}
	for _, ins := range all {
		ins.ProjectID, ins.HostID, ins.LaunchedAt, ins.StopOnPartition = "p", "h", 1, true
		instances.PutInstance(tx, ins)
	}
	tx.Commit()
	require.NoError(t, saved.Snapshot().Persist(file))
	l, ctx := newClusterWith(t, 1, options{memory: true, ttl: time.Hour, reclaim: time.Hour}).leader(), testContext(t)
	_, err := l.Restore(ctx, file.Bytes())
	require.NoError(t, err)

	require.NoError(t, l.reclaim(ctx))
	require.NoError(t, l.offloadAfter(ctx, time.Hour))
	h := instances.GetHost(l.Stale(), "h")
	_, err = commands.HostStatus.Propose(ctx, l, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostDown}}})
	require.NoError(t, err)
	require.NoError(t, (&lostHosts{s: l.Server}).recoverHost(ctx, h))
	for _, ins := range all {
		require.Empty(t, slices.Collect(instances.OperationsOfInstance(l.Stale(), ins.ID)), ins.ID)
	}
}

func TestRestoredResizeEndsOnlyWithoutItsGuest(t *testing.T) {
	t.Parallel()
	saved, file := state.NewStore(), new(bytes.Buffer)
	tx := saved.Begin(1)
	instances.PutHost(tx, &instances.Host{ID: "h", Name: "h", Status: instances.HostUp, Format: fsm.FormatCurrent})
	for _, ins := range []*instances.Instance{{ID: "here", MigrationID: "m1"}, {ID: "gone", MigrationID: "m2"}} {
		ins.ProjectID, ins.HostID, ins.VM = "p", "h", instances.VMResized
		instances.PutInstance(tx, ins)
		instances.PutMigration(tx, &instances.Migration{ID: ins.MigrationID, InstanceID: ins.ID, ProjectID: "p",
			SourceID: "old", DestID: "h", Status: instances.MigrationFinished})
	}
	tx.Commit()
	require.NoError(t, saved.Snapshot().Persist(file))
	l, ctx := newClusterWith(t, 1, options{memory: true, ttl: time.Hour}).leader(), testContext(t)
	_, err := l.Restore(ctx, file.Bytes())
	require.NoError(t, err)

	_, err = l.hostReconcile(ctx, &instances.HostReconcileRequest{HostID: "h",
		Epoch: instances.GetHost(l.Stale(), "h").Epoch, Guests: []instances.Guest{{InstanceID: "here"}}})
	require.NoError(t, err)
	require.Equal(t, instances.VMResized, instances.GetInstance(l.Stale(), "here").VM)
	require.Equal(t, instances.VMError, instances.GetInstance(l.Stale(), "gone").VM)
}

package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// evacuate loses and fences the host of an instance, and evacuates the instance.
func (w *world) evacuate(id structs.InstanceID) {
	host := instances.GetInstance(w.Store.Snapshot(), id).HostID
	w.lose(host)
	w.confirmOff(host)
	_, err := w.start(id, instances.OpEvacuate)
	require.NoError(w.t, err)
	w.settle()
	require.NotEqual(w.t, host, instances.GetInstance(w.Store.Snapshot(), id).HostID)
}

func (w *world) kept() []*instances.Orphan { return collect(instances.KeptOrphans(w.Store.Snapshot())) }

func (w *world) losses() []*instances.DiskLoss {
	return collect(instances.DiskLosses(w.Store.Snapshot()))
}

func (w *world) changeInstance(id structs.InstanceID, change func(*instances.Instance)) {
	w.Write(func(tx *state.Txn) {
		ins := instances.GetInstance(tx, id).Copy()
		change(ins)
		instances.PutInstance(tx, ins)
	})
}

func TestEvacuationKeepsTheOldDisksUntilAPersonDecides(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.evacuate(id)
	w.backAll()
	require.Contains(t, w.hosts[firstHost].guests, id)
	require.Len(t, w.kept(), 1)
	kept := w.kept()[0].Kept
	require.True(t, kept.Off)
	require.Zero(t, kept.Until)
	require.Equal(t, instances.Resources{DiskGiB: 1}, instances.GetHostUsage(w.Store.Snapshot(), firstHost).Used)
	w.check()

	// Neither a report without the guest, nor the leader, nor the deletion of the instance ends that.
	epoch := instances.GetHost(w.Store.Snapshot(), firstHost).Epoch
	commit(w, commands.OrphanReport, &instances.OrphanReportRequest{HostID: firstHost, Epoch: epoch})
	commit(w, commands.KeptRemove, &commands.KeptRemoveRequest{ID: kept.ID, Expired: structs.MaxTime})
	_, err := w.start(id, instances.OpDelete)
	require.NoError(t, err)
	w.settle()
	require.Contains(t, w.hosts[firstHost].guests, id)
	require.Len(t, w.losses(), 1)

	loss := w.losses()[0]
	commit(w, commands.LossAcknowledge, &commands.LossAcknowledgeRequest{InstanceID: id, Index: loss.Index - 1})
	require.Len(t, w.losses(), 1, "the owner has not seen it")
	commit(w, commands.LossAcknowledge, &commands.LossAcknowledgeRequest{InstanceID: id, Index: loss.Index})
	require.Empty(t, w.losses())
	require.Len(t, w.kept(), 1)

	commit(w, commands.KeptRemove, &commands.KeptRemoveRequest{ID: kept.ID})
	w.back("host-0")
	require.Empty(t, w.hosts[firstHost].guests)
	require.Empty(t, w.kept())
	w.check()
}

func TestKeptDisksOutlastTheRecordOfTheirHost(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.evacuate(id)
	require.NoError(t, w.deleteHost(firstHost, false))
	w.check()
	w.back("host-0")
	require.Contains(t, w.hosts[firstHost].guests, id)

	w.lose(firstHost)
	require.NoError(t, w.deleteHost(firstHost, false))
	commit(w, commands.KeptRemove, &commands.KeptRemoveRequest{ID: w.kept()[0].Kept.ID})
	require.Empty(t, w.kept())
	w.check()
}

func TestKeyOfKeptDisksOutlastsTheirInstance(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.Write(func(tx *state.Txn) { volumes.SetInstanceKey(tx, id, []byte("key")) })
	w.evacuate(id)
	_, err := w.start(id, instances.OpDelete)
	require.NoError(t, err)
	w.settle()
	require.NotNil(t, volumes.InstanceKey(w.Store.Snapshot(), id))
	commit(w, commands.KeptRemove, &commands.KeptRemoveRequest{ID: w.kept()[0].Kept.ID})
	require.Nil(t, volumes.InstanceKey(w.Store.Snapshot(), id))
}

func TestEvacuationThatLosesNothingKeepsNothing(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.inherits = true
	w.evacuate(id)
	w.backAll()
	require.Empty(t, w.kept())
	require.Empty(t, w.losses())
	require.Empty(t, w.hosts[firstHost].guests)
	w.check()
}

func TestUpgradeKeepsTheDisksOfEarlierEvacuations(t *testing.T) {
	t.Parallel()
	w := emptyWorld(t, fsm.FormatVersions).withHosts(2)
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	w.evacuate(ids[0])
	require.Empty(t, w.kept())
	commit(w, settings.FormatRaise, &settings.FormatRaiseRequest{Format: fsm.FormatKeeping})
	w.backAll()
	require.Contains(t, w.hosts[firstHost].guests, ids[0])
	require.Len(t, w.losses(), 1)
	w.check()
}

func TestUpgradeKeepsTheDisksOfAnEvacuationThatRuns(t *testing.T) {
	t.Parallel()
	w := emptyWorld(t, fsm.FormatVersions).withHosts(2)
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	w.lose(firstHost)
	w.confirmOff(firstHost)
	_, err = w.start(ids[0], instances.OpEvacuate)
	require.NoError(t, err)
	commit(w, settings.FormatRaise, &settings.FormatRaiseRequest{Format: fsm.FormatKeeping})
	w.settle()
	w.backAll()
	require.Contains(t, w.hosts[firstHost].guests, ids[0])
	require.Len(t, w.losses(), 1)
	w.check()
}

func TestAdoptionKeepsTheGuestThatItReplaces(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.evacuate(id)
	w.backAll()
	second := instances.GetInstance(w.Store.Snapshot(), id).HostID
	_, err := w.start(id, instances.OpStop)
	require.NoError(t, err)
	w.settle()
	commit(w, commands.OrphanReport, &instances.OrphanReportRequest{HostID: firstHost,
		Epoch:  instances.GetHost(w.Store.Snapshot(), firstHost).Epoch,
		Guests: []instances.Guest{{InstanceID: id, Power: instances.PowerShutdown, VCPUs: 1, MemoryMiB: 512}}})
	commit(w, commands.OrphanAdopt,
		&instances.OrphanAdoptRequest{OrphanRequest: instances.OrphanRequest{InstanceID: id, HostID: firstHost}})
	w.backAll()
	require.Len(t, w.kept(), 1)
	require.Equal(t, second, w.kept()[0].HostID)
	require.Contains(t, w.hosts[second].guests, id)
	w.check()
}

// An operator has adopted and started the guest in a history that a restore has lost.
func TestKeptGuestWithAHigherGenerationIsNotStopped(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.evacuate(id)
	kept := w.kept()[0].Kept
	commit(w, commands.KeptRemove, &commands.KeptRemoveRequest{ID: kept.ID})
	o := instances.AsOrphan(w.Store.Snapshot(), firstHost,
		instances.Guest{InstanceID: id, Generation: kept.Generation + 1, Power: instances.PowerRunning})
	require.Nil(t, o.Kept)
	require.False(t, o.Remove)
}

func TestInstanceWithoutLocalDataLeavesItsFencedHostInAnyState(t *testing.T) {
	t.Parallel()
	for kind, want := range map[instances.OperationKind]instances.VMState{instances.OpMigrate: instances.VMActive,
		instances.OpPause: instances.VMStopped, instances.OpStop: instances.VMStopped} {
		w := newWorld(t, 2)
		w.Write(func(tx *state.Txn) {
			s := *settings.GetClusterSettings(tx)
			s.RestartAfterFence = true
			settings.PutClusterSettings(tx, &s)
		})
		ids, err := w.create(1)
		require.NoError(t, err)
		id := ids[0]
		w.changeInstance(id, func(ins *instances.Instance) { ins.Flavor.RootOnVolume = true })
		w.settle()
		_, err = w.start(id, kind)
		require.NoError(t, err)
		w.settle()

		r := w.Store.Snapshot()
		ins := instances.GetInstance(r, id)
		require.Empty(t, commands.NoRestart(r, instances.GetHost(r, ins.HostID), ins), kind)
		w.evacuate(id)
		require.Equal(t, want, instances.GetInstance(w.Store.Snapshot(), id).VM, kind)
		require.Empty(t, w.losses(), kind)
		w.backAll()
		w.check()
	}
}

package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestOrphansTakeRoomUntilResolved(t *testing.T) {
	t.Parallel()
	const other structs.HostID = "id-host-1"
	w, id := activeInstance(t)
	used := func() int64 { return instances.GetHostUsage(w.Store.Snapshot(), other).Used.MemoryMiB }
	report := func(guests ...instances.Guest) {
		_, err := commands.OrphanReport.Propose(t.Context(), w, &instances.OrphanReportRequest{
			HostID: other, Epoch: 1, Guests: guests})
		require.NoError(t, err)
	}
	adopt := func(id structs.InstanceID) error {
		_, err := commands.OrphanAdopt.Propose(t.Context(), w, &instances.OrphanAdoptRequest{
			OrphanRequest: instances.OrphanRequest{HostID: other, InstanceID: id}})
		return err
	}
	newer := instances.Guest{InstanceID: id, Generation: 2, Power: instances.PowerRunning, VCPUs: 2, MemoryMiB: 512}
	for range 2 {
		report(newer, instances.Guest{InstanceID: "unknown", Generation: 1, MemoryMiB: 100})
		require.EqualValues(t, 612, used())
	}
	require.ErrorContains(t, adopt("unknown"), "name a project and a flavor")
	_, err := commands.OrphanRemove.Propose(t.Context(), w, &instances.OrphanRequest{
		HostID: other, InstanceID: "unknown"})
	require.NoError(t, err)
	require.ErrorContains(t, adopt("unknown"), "being removed")
	require.EqualValues(t, 612, used())

	_, err = w.start(id, instances.OpMigrate)
	require.ErrorContains(t, err, "kilonova host orphans")
	require.ErrorContains(t, adopt(id), "has a running guest on host host-0")
	w.lose(firstHost)
	require.ErrorContains(t, adopt(id), "has 2 VCPUs")
	newer.VCPUs = 1
	report(newer)
	require.NoError(t, adopt(id))
	report(newer) // was on its way
	require.Nil(t, instances.GetOrphan(w.Store.Snapshot(), id, other))
	require.NotNil(t, instances.GetOrphan(w.Store.Snapshot(), id, firstHost).Kept, "the replaced guest")
	require.Len(t, w.losses(), 1)
	require.EqualValues(t, 512, used())
	w.hosts[other].guests[id] = 2
	w.backAll()
	w.check()
}

// A host can invent an orphan of another host's instance, and never remove it.
func TestOrphanOfForcedDownHostBlocksNothing(t *testing.T) {
	t.Parallel()
	const liar structs.HostID = "id-host-1"
	w, id := activeInstance(t)
	_, err := commands.OrphanReport.Propose(t.Context(), w, &instances.OrphanReportRequest{
		HostID: liar, Epoch: 1, Guests: []instances.Guest{{InstanceID: id, Generation: 99}}})
	require.NoError(t, err)
	_, err = w.start(id, instances.OpMigrate)
	require.ErrorContains(t, err, "kilonova host orphans")

	_, err = commands.HostAdmin.Propose(t.Context(), w, &instances.HostAdminRequest{
		HostID: liar, ForcedDown: new(true)})
	require.NoError(t, err)
	_, err = w.start(id, instances.OpMigrate)
	require.NoError(t, err)
	require.NotNil(t, instances.GetOrphan(w.Store.Snapshot(), id, liar))
}

// The destination of an abandoned live migration returns while the copy still runs.
func TestGuestThatArrivesLateIsKept(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpLiveMigrate, 4)
	w.lose(op.SourceID)
	w.lose(op.DestID)
	w.back("host-1")
	report := func(guests ...instances.Guest) *instances.Orphan {
		commit(w, commands.OrphanReport, &instances.OrphanReportRequest{
			HostID: op.DestID, Epoch: w.hosts[op.DestID].epoch, Guests: guests})
		return instances.GetOrphan(w.Store.Snapshot(), op.InstanceID, op.DestID)
	}
	require.Nil(t, report())
	require.Nil(t, report(instances.Guest{InstanceID: op.InstanceID, Generation: op.Generation - 1}), "a leftover")
	arrived := instances.Guest{InstanceID: op.InstanceID, Generation: op.Generation, Power: instances.PowerRunning}
	require.NotNil(t, report(arrived))
	commit(w, commands.OrphanAdopt, &instances.OrphanAdoptRequest{
		OrphanRequest: instances.OrphanRequest{HostID: op.DestID, InstanceID: op.InstanceID}})
	require.Nil(t, report(arrived))
}

package volumes_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestCopyThatWasSetAsideBecomesAKeptVolume(t *testing.T) {
	s := newSite(t, 1)
	require.NoError(t, fsmtest.Propose(s.Machine, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatKeeping}))
	const restored, deleted = "8f1d2a64-31c7-4f0e-8d55-0b7c9e4a6d12", "3b0c5e52-7d0e-4c1b-9a52-6f0d3c1e8a47"
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeCreate, &volumes.CreateRequest{Now: 1,
		Spec: volumes.Spec{ID: restored, ProjectID: "p", SizeGiB: 3, TypeID: volumes.DefaultTypeID,
			Attributes: volumes.Attributes{Name: new("data")}}}))
	require.NoError(t, s.hosts.Finish())
	aside := func(id structs.VolumeID) backups.UnknownCopy {
		id, err := volumes.AsideID(id, "c", 7)
		require.NoError(t, err)
		return backups.UnknownCopy{Store: volumes.GetVolume(s.read(), restored).Store, VolumeID: id, Generation: 7,
			SizeGiB: 2}
	}

	for range 2 { // the host may repeat its report
		require.NoError(t, fsmtest.Propose(s.Machine, commands.VolumeReport, &volumes.ReportRequest{Now: 2,
			HostSession: volumes.HostSession{HostID: "c", Epoch: instances.GetHost(s.read(), "c").Epoch},
			Unknown:     &[]backups.UnknownCopy{aside(restored), aside(deleted)}}))
	}
	kept := slices.Collect(volumes.KeptRoots(s.read(), "p"))
	require.Len(t, kept, 1)
	require.Equal(t, []string{"data-before-restore", volumes.CauseRestore}, []string{kept[0].Slot, kept[0].Cause})
	v := volumes.GetVolume(s.read(), aside(restored).VolumeID)
	require.Equal(t, []any{"data-before-restore", volumes.Available, int64(2), "west", volumes.Healthy},
		[]any{*v.Name, v.Status, v.SizeGiB, v.Zone, v.Health(s.read())})
	require.Greater(t, volumes.AssignmentOf(s.read(), "c", v.ID).Generation, uint64(7))

	unknown := slices.Collect(volumes.UnknownData(s.read()))
	require.Len(t, unknown, 1, "a deleted volume has no owner, so its copy is left to the operator")
	require.Equal(t, aside(deleted).VolumeID, unknown[0].Volume.VolumeID)
}

func TestCopyOfAFormerOwnerIsNotGivenToTheNewOne(t *testing.T) {
	s := newSite(t, 1)
	require.NoError(t, fsmtest.Propose(s.Machine, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatKeeping}))
	const id = "8f1d2a64-31c7-4f0e-8d55-0b7c9e4a6d12"
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeCreate, &volumes.CreateRequest{Now: 1,
		Spec: volumes.Spec{ID: id, ProjectID: "p", SizeGiB: 1, TypeID: volumes.DefaultTypeID}}))
	require.NoError(t, s.hosts.Finish())
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.TransferCreate,
		&volumes.TransferCreateRequest{Transfer: volumes.Transfer{ID: "t", VolumeID: id}, Now: 2}))
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.TransferEnd,
		&volumes.TransferEndRequest{ID: "t", ProjectID: "q", UserID: "u", Now: 3}))

	v := volumes.GetVolume(s.read(), id)
	aside := func(generation uint64) backups.UnknownCopy {
		id, err := volumes.AsideID(id, "c", generation)
		require.NoError(t, err)
		return backups.UnknownCopy{Store: v.Store, VolumeID: id, Generation: generation, SizeGiB: 1}
	}
	before, since := aside(v.Generation-1), aside(v.Generation)
	require.NoError(t, fsmtest.Propose(s.Machine, commands.VolumeReport, &volumes.ReportRequest{Now: 4,
		HostSession: volumes.HostSession{HostID: "c", Epoch: instances.GetHost(s.read(), "c").Epoch},
		Unknown:     &[]backups.UnknownCopy{before, since}}))

	require.Nil(t, volumes.GetVolume(s.read(), before.VolumeID))
	unknown := slices.Collect(volumes.UnknownData(s.read()))
	require.Len(t, unknown, 1)
	require.Equal(t, before.VolumeID, unknown[0].Volume.VolumeID)
	require.EqualValues(t, "q", volumes.GetKeptRoot(s.read(), since.VolumeID).ProjectID)
}

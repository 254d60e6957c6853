package volumes_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestReimageFromASnapshot(t *testing.T) {
	t.Parallel()
	failure := structs.Errorf(structs.KindInvalid, "no data")
	for name, c := range map[string]struct {
		during  func(s *site, source, target *volumes.Volume)
		status  volumes.Status
		written bool
	}{
		"success": {func(*site, *volumes.Volume, *volumes.Volume) {}, volumes.Available, true},
		"the host of the snapshot is lost": {func(s *site, source, target *volumes.Volume) {
			s.lose(source.Engine)
			a := volumes.AssignmentOf(s.read(), target.Engine, target.ID)
			require.NotNil(s, a.Job)
			require.Nil(s, a.Image)
			require.NoError(s, s.hosts.EndJob(target.ID, failure))
		}, volumes.Available, false},
		"the host of the volume is lost": {func(s *site, _, target *volumes.Volume) {
			s.lose(target.Engine)
		}, volumes.Available, false},
		"the write fails": {func(s *site, source, target *volumes.Volume) {
			require.NoError(s, s.hosts.EndJob(source.ID, nil))
			require.NoError(s, s.hosts.EndJob(target.ID, failure))
		}, volumes.Error, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 1)
			require.NoError(t, fsmtest.Propose(s.Machine, settings.FormatRaise,
				&settings.FormatRaiseRequest{Format: fsm.FormatOwners}))
			source, target := s.request(volumes.Spec{Zone: "east"}), s.request(volumes.Spec{Zone: "west"})
			require.NoError(t, s.hosts.Finish())
			require.NoError(t, fsmtest.Propose(s.Machine, volumes.SnapshotCreate,
				&volumes.SnapshotCreateRequest{Snapshot: volumes.Snapshot{ID: "s", VolumeID: source.ID}}))
			require.NoError(t, s.hosts.Finish())
			require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeReimage,
				&volumes.ReimageRequest{Action: on(target), SnapshotID: "s", BackupID: "b"}))
			require.Nil(t, volumes.AssignmentOf(s.read(), target.Engine, target.ID).Job, "it waits for the data")
			require.Error(t, fsmtest.Propose(s.Machine, volumes.BackupDelete,
				&volumes.BackupDeleteRequest{ID: "b", Force: true}))

			c.during(s, source, target)
			require.NoError(t, s.hosts.Finish())
			require.Equal(t, c.status, s.get(target).Status)
			require.Equal(t, c.written, s.get(target).Bootable)
			require.Empty(t, slices.Collect(volumes.Backups(s.read())))
			require.Nil(t, images.GetImage(s.read(), "b"))
			require.Zero(t, volumes.QuotaUsage(s.read(), "p")[volumes.QuotaBackups])
		})
	}
}

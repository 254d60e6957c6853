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

// chainSite has one volume, whose host sends increments.
type chainSite struct {
	*site
	v *volumes.Volume
}

func newChainSite(t *testing.T) *chainSite {
	s := newSite(t, 1)
	require.NoError(t, fsmtest.Propose(s.Machine, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatGroups}))
	return &chainSite{s, s.available()}
}

func (s *chainSite) assignment() *volumes.Assignment {
	return volumes.AssignmentOf(s.read(), s.v.Engine, s.v.ID)
}

// backUp makes a backup at a time. All but "full" are incremental. It returns the work that the host got.
func (s *chainSite) backUp(id structs.BackupID, of structs.SnapshotID, at structs.Time) (*volumes.BackupWork, error) {
	if err := fsmtest.Propose(s.Machine, volumes.BackupCreate, &volumes.BackupCreateRequest{Incremental: id != "full",
		Action: volumes.Action{VolumeID: s.v.ID, Now: at},
		Backup: volumes.Backup{ID: id, SnapshotID: of}}); err != nil {
		return nil, err
	}
	a, format := s.assignment(), "qcow2"
	if a.Backup.Parent != nil {
		format = volumes.IncrementFormat
	}
	for _, image := range []structs.ImageID{a.Image.ID, a.Backup.IndexID} {
		require.True(s, a.Job.Uploads(image))
		require.True(s, volumes.IsBackupData(s.read(), images.GetImage(s.read(), image)))
		require.NoError(s, fsmtest.Propose(s.Machine, images.ImageFinish, &images.ImageFinishRequest{ID: image,
			DiskFormat: format, Size: 1, SHA512: string(image)}))
	}
	return a.Backup, s.hosts.Report(s.v.Engine, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: s.v.ID,
		Job: a.Job.Number}}})
}

func (s *chainSite) snapshot(id structs.SnapshotID, at structs.Time) {
	require.NoError(s, fsmtest.Propose(s.Machine, volumes.SnapshotCreate, &volumes.SnapshotCreateRequest{
		Snapshot: volumes.Snapshot{ID: id, VolumeID: s.v.ID}, Now: at}))
	require.NoError(s, s.hosts.Finish())
}

func TestChainOfBackups(t *testing.T) {
	s := newChainSite(t)
	s.snapshot("early", 5)
	_, err := s.backUp("full", "", 10)
	require.NoError(t, err)
	_, err = s.backUp("refused", "early", 11)
	require.ErrorContains(t, err, "No backups available")
	s.snapshot("between", 15)
	for i, c := range [][3]string{{"second", "", "full"}, {"of-snapshot", "between", "full"}, {"third", "", "second"}} {
		w, err := s.backUp(structs.BackupID(c[0]), structs.SnapshotID(c[1]), structs.Time(20+i))
		require.NoError(t, err)
		require.Equal(t, []string{c[2], c[2]}, []string{w.Parent.SHA512, w.ParentIndex.Properties["index_of_backup"]})
	}

	require.NoError(t, fsmtest.Propose(s.Machine, volumes.BackupRestore, &volumes.BackupRestoreRequest{Action: on(s.v),
		BackupID: "third"}))
	a := s.assignment()
	require.Equal(t, volumes.JobRestoreChain, a.Job.Kind, "an older host would write the full backup alone")
	require.Equal(t, []structs.ImageID{"full", "second", "third"},
		[]structs.ImageID{a.Image.ID, a.Increments[0].ID, a.Increments[1].ID})
	for img := range images.Images(s.read()) {
		require.Equal(t, slices.Contains([]structs.ImageID{"full", "second", "third"}, img.ID),
			s.get(s.v).Jobs[0].Reads(s.read(), func(read *images.Image) bool { return read.ID == img.ID }), img.ID)
	}
	require.NoError(t, s.hosts.Finish())

	remove := func(id structs.BackupID) error {
		return fsmtest.Propose(s.Machine, volumes.BackupDelete, &volumes.BackupDeleteRequest{ID: id, Force: true})
	}
	require.ErrorContains(t, remove("second"), "Incremental backups exist")
	for _, id := range []structs.BackupID{"third", "second", "of-snapshot", "full"} {
		require.NoError(t, remove(id))
	}
	require.Empty(t, slices.Collect(images.Images(s.read())))
}

func TestBackupOfAnOlderHostHasAllDataAndNoIndex(t *testing.T) {
	s := newChainSite(t)
	for _, id := range []structs.BackupID{"full", "second"} {
		require.NoError(t, fsmtest.Propose(s.Machine, volumes.BackupCreate, &volumes.BackupCreateRequest{
			Action: on(s.v), Incremental: id != "full", Backup: volumes.Backup{ID: id}}))
		require.NoError(t, s.hosts.Finish())
	}
	require.Len(t, slices.Collect(images.Images(s.read())), 2)
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.BackupRestore, &volumes.BackupRestoreRequest{Action: on(s.v),
		BackupID: "second"}))
	a := s.assignment()
	require.Equal(t, []any{volumes.JobRestore, structs.ImageID("second")}, []any{a.Job.Kind, a.Image.ID})
}

func TestImportOfRecords(t *testing.T) {
	s := newChainSite(t)
	require.NoError(t, fsmtest.Propose(s.Machine, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatOwners}))
	records := map[structs.BackupID]volumes.BackupRecord{}
	for i, id := range []structs.BackupID{"full", "second"} {
		_, err := s.backUp(id, "", structs.Time(10+i))
		require.NoError(t, err)
		record, err := volumes.ExportBackup(s.read(), volumes.GetBackup(s.read(), id))
		require.NoError(t, err)
		records[id] = *record
	}
	load := func(of, id structs.BackupID, project structs.ProjectID) error {
		record := records[of]
		record.Backup.ID, record.Backup.ProjectID = id, project
		record.Passphrase = []byte("key")
		return fsmtest.Propose(s.Machine, volumes.BackupImport, &volumes.BackupImportRequest{Record: record})
	}
	require.ErrorContains(t, load("full", "full", "new"), "exists already")
	require.ErrorContains(t, load("full", structs.BackupID(s.v.ID), "new"), "another resource")
	require.ErrorContains(t, load("second", "child", "new"), "lacks its parent")
	require.NoError(t, load("full", "parent", "new"))
	require.NoError(t, load("second", "child", "new"))
	require.EqualValues(t, "parent", volumes.GetBackup(s.read(), "child").ParentID)
	require.EqualValues(t, 2, volumes.QuotaUsage(s.read(), "new")[volumes.QuotaBackups])
}

package volumes_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func on(v *volumes.Volume) volumes.Action { return volumes.Action{VolumeID: v.ID, Now: 2} }

func (s *site) newType(id structs.VolumeTypeID, specs map[string]string) {
	require.NoError(s, fsmtest.Propose(s.Machine, volumes.TypeCreate, &volumes.TypeRequest{ID: id,
		Changes: volumes.TypeChanges{Name: string(id), ExtraSpecs: volumes.MapEdit{Set: specs}}}))
}

func (s *site) backUp(v *volumes.Volume) {
	require.NoError(s, fsmtest.Propose(s.Machine, volumes.BackupCreate,
		&volumes.BackupCreateRequest{Action: on(v), Backup: volumes.Backup{ID: "b1"}}))
	require.NoError(s, s.hosts.Finish())
}

func TestHostDeleteKeepsTheCopyThatIsUp(t *testing.T) {
	s := newSite(t, 3)
	v := s.available()
	first, second, alive := v.Copies[0].HostID, v.Copies[1].HostID, v.Copies[2].HostID
	s.lose(first)
	s.lose(second)
	require.NoError(t, fsmtest.Propose(s.Machine, commands.HostDelete, &instances.HostDeleteRequest{HostID: first}))
	require.Contains(t, s.get(v).InSync(), alive)
}

func TestForcedHostDeleteKeepsTheStaleCopy(t *testing.T) {
	s := newSite(t, 2)
	v := s.available()
	other := v.Copies[1].HostID
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.CopiesChange, &volumes.CopyChangeRequest{HostID: v.Engine,
		Change: volumes.CopyChange{VolumeID: v.ID, Generation: v.Generation, Failed: []structs.HostID{other}}}))
	s.lose(v.Engine)
	require.ErrorContains(t, fsmtest.Propose(s.Machine, commands.HostDelete,
		&instances.HostDeleteRequest{HostID: v.Engine, Force: true}), "kilonova volume recover")
}

func TestFailedRestoreKeepsTheKey(t *testing.T) {
	s := newSite(t, 1)
	s.newType("enc", nil)
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.TypeEncrypt, &volumes.EncryptionRequest{ID: "enc",
		Encryption: &volumes.Encryption{ID: "e", Provider: "luks"}}))
	create := func(id structs.VolumeID) *volumes.Volume {
		v, err := volumes.VolumeCreate.Propose(s.Context(), s.Machine, &volumes.CreateRequest{Spec: volumes.Spec{
			ID: id, ProjectID: "p", TypeID: "enc", SizeGiB: 1, Passphrase: []byte("key-" + id)}})
		require.NoError(t, err)
		require.NoError(t, s.hosts.Finish())
		return v
	}
	x, y := create("x"), create("y")
	s.backUp(x)
	s.lose(y.Engine)
	_ = fsmtest.Propose(s.Machine, volumes.BackupRestore, &volumes.BackupRestoreRequest{Action: on(y), BackupID: "b1"})
	require.Empty(t, s.get(y).Jobs, "no host has seen the job, so the data is untouched")
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeReset,
		&volumes.ResetRequest{Action: on(y), Reset: volumes.Reset{Status: volumes.Available}}))
	clone, err := volumes.VolumeCreate.Propose(s.Context(), s.Machine, &volumes.CreateRequest{Spec: volumes.Spec{
		ID: "z", ProjectID: "p", TypeID: "enc", Origin: volumes.Origin{VolumeID: "y"}}}) // shows the key of y
	require.NoError(t, err)
	require.Equal(t, "key-y", string(volumes.AssignmentOf(s.read(), clone.Engine, "z").Passphrase))
}

func TestSourceOfACloneIsNotOverwrittenOrGivenAway(t *testing.T) {
	s := newSite(t, 1)
	v := s.available()
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.SnapshotCreate,
		&volumes.SnapshotCreateRequest{Snapshot: volumes.Snapshot{ID: "s", VolumeID: v.ID}}))
	require.NoError(t, s.hosts.Finish())
	s.request(volumes.Spec{Origin: volumes.Origin{VolumeID: v.ID}})
	if fsmtest.Propose(s.Machine, volumes.TransferCreate,
		&volumes.TransferCreateRequest{Transfer: volumes.Transfer{ID: "t", VolumeID: v.ID}}) == nil &&
		fsmtest.Propose(s.Machine, volumes.TransferEnd, &volumes.TransferEndRequest{ID: "t", ProjectID: "q"}) == nil {
		t.Error("project p still has a job that reads the volume of project q")
	}
	require.Error(t, fsmtest.Propose(s.Machine, volumes.VolumeRevert,
		&volumes.RevertRequest{Action: on(v), SnapshotID: "s"}), "revert under a pending clone")
}

func TestBackupIsKeptWhileItIsRestored(t *testing.T) {
	s := newSite(t, 1)
	s.backUp(s.available())
	s.request(volumes.Spec{Origin: volumes.Origin{BackupID: "b1"}})
	require.Error(t, fsmtest.Propose(s.Machine, volumes.BackupDelete, &volumes.BackupDeleteRequest{ID: "b1"}))
}

func TestRetypeSpreadsCopiesOverZones(t *testing.T) {
	s := newSite(t, 2)
	v := s.request(volumes.Spec{Zone: "east"})
	require.NoError(t, s.hosts.Finish())
	s.newType("zones", map[string]string{volumes.SpecCopies: "2", volumes.SpecDistinctZones: "<is> True"})
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeRetype,
		&volumes.RetypeRequest{Action: on(v), TypeID: "zones", Migrate: true}))
	require.NoError(t, s.hosts.Finish())
	require.Contains(t, s.get(v).InSync(), structs.HostID("c"))
}

func TestMigrationEndsWithItsHost(t *testing.T) {
	s := newSite(t, 1)
	v := s.available()
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeMigrate,
		&volumes.MigrateRequest{Action: on(v), HostID: "c"}))
	s.lose(v.Engine)
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeRecover,
		&volumes.RecoverRequest{Action: on(v), HostID: "c"}))
	require.NoError(t, fsmtest.Propose(s.Machine, commands.HostDelete,
		&instances.HostDeleteRequest{HostID: v.Engine, Force: true}))
	require.NotEqual(t, volumes.MigrationRunning, s.get(v).Migration)
}

func TestSizeCannotOverflowTheUsage(t *testing.T) {
	s := newSite(t, 1)
	require.ErrorContains(t, fsmtest.Propose(s.Machine, volumes.VolumeCreate, &volumes.CreateRequest{
		Spec: volumes.Spec{ID: "huge", ProjectID: "p", TypeID: volumes.DefaultTypeID, SizeGiB: 1<<63 - 1}}), "too large")
}

func TestMissingCopyOfAnIdleVolumeIsRebuilt(t *testing.T) {
	s := newSite(t, 2)
	v := s.available()
	first, second := v.Copies[0].HostID, v.Copies[1].HostID
	for _, host := range []structs.HostID{first, second} {
		require.NoError(t, s.hosts.Report(host, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: v.ID,
			Generation: s.get(v).Generation, Missing: true}}}))
		require.Equal(t, []any{second, []structs.HostID{second}}, []any{s.get(v).Engine, s.get(v).InSync()})
	}
	require.NoError(t, s.hosts.Finish())
	require.Len(t, s.get(v).InSync(), 2)
}

func TestGrowthThatWasGivenUpIsMeasured(t *testing.T) {
	s := newSite(t, 1).upgraded()
	v := s.available()
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeExtend,
		&volumes.ExtendRequest{Action: on(v), SizeGiB: 3}))
	s.lose(v.Engine)
	require.EqualValues(t, 1, s.get(v).SizeGiB)
	require.NoError(t, s.hosts.AddHost(string(v.Engine), v.Zone))
	job := volumes.AssignmentOf(s.read(), v.Engine, v.ID).Job
	require.Equal(t, volumes.JobMeasure, job.Kind)
	require.NoError(t, s.hosts.Report(v.Engine, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: v.ID,
		Job: job.Number, SizeGiB: 3}}}))
	require.EqualValues(t, 3, s.get(v).SizeGiB)
	require.EqualValues(t, 3, volumes.QuotaUsage(s.read(), "p")[volumes.QuotaGigabytes])
	require.Empty(t, s.get(v).Jobs)
}

func TestRecoveryWithoutDataCanBeRepeated(t *testing.T) {
	s := newSite(t, 2).upgraded()
	v := s.available()
	first, second := v.Copies[0].HostID, v.Copies[1].HostID
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.CopiesChange, &volumes.CopyChangeRequest{HostID: first,
		Change: volumes.CopyChange{VolumeID: v.ID, Generation: v.Generation, Failed: []structs.HostID{second}}}))
	s.lose(first)
	recoverOn := func(host structs.HostID) error {
		return fsmtest.Propose(s.Machine, volumes.VolumeRecover, &volumes.RecoverRequest{Action: on(v), HostID: host})
	}
	require.NoError(t, recoverOn(second))
	require.NoError(t, s.hosts.EndJob(v.ID, structs.Errorf(structs.KindNotFound, "no data")))
	require.Equal(t, []any{volumes.Error, volumes.InDoubt}, []any{s.get(v).Status, s.get(v).Health(s.read())})
	require.NoError(t, s.hosts.AddHost(string(first), v.Zone))
	require.NoError(t, recoverOn(first))
}

func TestCloneReadsTheCopyThatIsUp(t *testing.T) {
	for _, lostFirst := range []bool{true, false} {
		t.Run(fmt.Sprint(lostFirst), func(t *testing.T) {
			s := newSite(t, 2).upgraded()
			v := s.available()
			if lostFirst {
				s.lose(v.Engine)
			}
			s.request(volumes.Spec{Origin: volumes.Origin{VolumeID: v.ID}})
			s.lose(v.Engine)
			require.Equal(t, v.Copies[1].HostID, s.get(v).Engine)
		})
	}
}

func TestOwnerGetsPastAFailedRevert(t *testing.T) {
	s := newSite(t, 1).upgraded()
	v := s.available()
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.SnapshotCreate,
		&volumes.SnapshotCreateRequest{Snapshot: volumes.Snapshot{ID: "s", VolumeID: v.ID}}))
	require.NoError(t, s.hosts.Finish())
	revert := func(failure *structs.Error) volumes.Status {
		require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeRevert,
			&volumes.RevertRequest{Action: on(v), SnapshotID: "s"}))
		require.NoError(t, s.hosts.EndJob(v.ID, failure))
		return s.get(v).Status
	}
	require.Equal(t, volumes.Available, revert(structs.Errorf(structs.KindInvalid, "the snapshot is missing")))
	require.Equal(t, volumes.Error, revert(structs.Errorf(structs.KindNoCapacity, "the disk is full")))
	require.Equal(t, volumes.Error, revert(structs.Errorf(structs.KindInvalid, "the snapshot is missing")))
	require.Equal(t, volumes.Available, revert(nil))

	require.NoError(t, fsmtest.Propose(s.Machine, volumes.BackupCreate,
		&volumes.BackupCreateRequest{Action: on(v), Backup: volumes.Backup{ID: "b", SnapshotID: "s"}}))
	require.ErrorContains(t, fsmtest.Propose(s.Machine, volumes.VolumeDelete,
		&volumes.DeleteRequest{Action: on(v), Cascade: true}), "being backed up")
}

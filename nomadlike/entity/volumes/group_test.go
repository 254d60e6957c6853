package volumes_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// groupSite has the group g with three volumes in a shared store: one with guests on a and b, one with a
// guest on c, and one without.
type groupSite struct {
	*site
	double, single, idle *volumes.Volume
}

func newGroupSite(t *testing.T) *groupSite {
	s := &groupSite{site: newSharedSite(t)}
	s.addGroup()
	for _, v := range []**volumes.Volume{&s.double, &s.single, &s.idle} {
		*v = s.request(volumes.Spec{GroupID: "g"})
	}
	require.NoError(t, s.hosts.Finish())
	s.attach(s.double, "a")
	s.Write(func(tx *state.Txn) { volumes.PrepareInstance(tx, structs.InstanceID(s.double.ID), "a", "b", 1) })
	s.attach(s.single, "c")
	return s
}

// addGroup creates the group g.
func (s *site) addGroup() {
	require.NoError(s, fsmtest.Propose(s.Machine, volumes.GroupTypeWrite,
		&volumes.GroupTypeRequest{ID: "t", Create: true, Changes: volumes.TypeChanges{Name: "t"}}))
	require.NoError(s, fsmtest.Propose(s.Machine, volumes.GroupCreate, &volumes.GroupCreateRequest{Group: volumes.Group{
		ID: "g", ProjectID: "p", TypeID: "t", VolumeTypes: []structs.VolumeTypeID{volumes.DefaultTypeID}}}))
}

// attach gives a volume to an instance with its id.
func (s *site) attach(v *volumes.Volume, host structs.HostID) {
	s.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: structs.InstanceID(v.ID), ProjectID: "p", HostID: host})
		a, err := volumes.AddDisk(tx, volumes.Instance{ID: structs.InstanceID(v.ID), HostID: host},
			&volumes.DiskSpec{AttachmentID: structs.AttachmentID(v.ID), VolumeID: v.ID}, "", 1)
		require.NoError(s, err)
		volumes.CompleteDisk(tx, a, 1)
	})
}

func (s *groupSite) take(id string) {
	require.NoError(s, fsmtest.Propose(s.Machine, volumes.GroupSnapshotCreate,
		&volumes.GroupSnapshotCreateRequest{Snapshot: volumes.GroupSnapshot{ID: id, GroupID: "g"}}))
}

func (s *groupSite) report(v *volumes.Volume, host structs.HostID, err *structs.Error) {
	j := s.get(v).Jobs[0]
	require.NoError(s, s.hosts.Report(host, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: v.ID,
		Job: j.Number, Phase: j.Phase, Error: err}}}))
}

// reach brings a group snapshot to a phase, and requires that each begins with the last report of the one before.
func (s *groupSite) reach(want volumes.Phase) {
	phase := func() volumes.Phase { return s.get(s.single).Jobs[0].Phase }
	if want == volumes.PhaseWait {
		return
	}
	require.Nil(s, volumes.AssignmentOf(s.read(), "c", s.single.ID).Job, "the idle volume comes first")
	require.NoError(s, s.hosts.EndJob(s.idle.ID, nil))
	for p := phase(); p != want; p = phase() {
		require.NotNil(s, volumes.AssignmentOf(s.read(), "b", s.double.ID).Hold)
		for _, host := range []structs.HostID{"a", "a", "c"} { // a repetition and a stranger do not count
			s.report(s.double, host, nil)
		}
		s.report(s.single, "c", nil)
		require.Equal(s, p, phase())
		s.report(s.double, "b", nil)
	}
}

func (s *groupSite) requireStatus(id string, want volumes.Status) {
	s.Helper()
	require.Equal(s, want, volumes.GetGroupSnapshot(s.read(), id).Status)
	for part := range volumes.MemberSnapshots(s.read(), id) {
		require.Equal(s, want, part.Status)
	}
}

func TestGroupSnapshotIsAvailableWhenAllHostsHaveConfirmed(t *testing.T) {
	s := newGroupSite(t)
	s.take("s")
	s.take("next")
	s.reach(volumes.PhaseFinish)
	require.NoError(t, s.hosts.EndJob(s.double.ID, nil))
	s.requireStatus("s", volumes.Creating)
	require.NoError(t, s.hosts.Finish())
	s.requireStatus("s", volumes.Available)
	s.requireStatus("next", volumes.Available)
}

func TestGroupSnapshotFailsInEachPhase(t *testing.T) {
	t.Parallel()
	faults := map[string]func(*groupSite){
		"attachment": func(s *groupSite) { s.attach(s.idle, "a") },
		"restore":    func(s *groupSite) { s.Write(volumes.Restored) },
		"reset": func(s *groupSite) {
			require.NoError(s, fsmtest.Propose(s.Machine, volumes.GroupSnapshotReset,
				&volumes.GroupSnapshotRequest{ID: "s", Status: volumes.Error}))
		},
		"held: expired hold": func(s *groupSite) {
			s.report(s.double, "b", structs.Errorf(structs.KindInternal, "late"))
		},
		"held: older host": func(s *groupSite) {
			require.NoError(s, s.hosts.EndJob(s.single.ID, structs.Errorf(structs.KindNotSupported, "upgrade")))
		},
		"held: detachment": func(s *groupSite) {
			s.Write(func(tx *state.Txn) { volumes.BindInstance(tx, structs.InstanceID(s.double.ID), "a", 1) })
		},
		"held: lost host": func(s *groupSite) { s.lose("c") },
	}
	phases := []volumes.Phase{volumes.PhaseWait, volumes.PhaseHold, volumes.PhaseFix, volumes.PhaseRelease}
	for name, fault := range faults {
		for _, p := range phases {
			if p == volumes.PhaseWait && name[:5] == "held:" {
				continue
			}
			t.Run(name+"/"+string(p), func(t *testing.T) {
				s := newGroupSite(t)
				s.take("s")
				s.reach(p)
				fault(s)
				s.requireStatus("s", volumes.Error)
				require.NoError(t, fsmtest.Propose(s.Machine, volumes.GroupSnapshotDelete,
					&volumes.GroupSnapshotRequest{ID: "s"}))
				require.NoError(t, s.hosts.Finish())
				require.Empty(t, slices.Collect(volumes.GroupSnapshots(s.read())))
				require.Zero(t, volumes.QuotaUsage(s.read(), "p")[volumes.QuotaSnapshots])
				for v := range volumes.Volumes(s.read()) {
					require.Empty(t, v.Jobs)
				}
			})
		}
	}
}

func TestCloneOfAGroupWaitsForItsSnapshot(t *testing.T) {
	t.Parallel()
	for want, end := range map[volumes.Status]func(*groupSite){
		volumes.Available: func(*groupSite) {},
		volumes.Error:     func(s *groupSite) { s.attach(s.idle, "a") },
		volumes.Deleting: func(s *groupSite) {
			require.NoError(s, fsmtest.Propose(s.Machine, volumes.GroupDelete,
				&volumes.GroupDeleteRequest{ID: "clone", Volumes: true}))
		},
	} {
		t.Run(string(want), func(t *testing.T) {
			s := newGroupSite(t)
			require.NoError(t, fsmtest.Propose(s.Machine, volumes.GroupCreate, &volumes.GroupCreateRequest{
				Group: volumes.Group{ID: "clone", ProjectID: "p", SourceID: "g"}}))
			s.reach(volumes.PhaseRelease)
			for v := range volumes.GroupVolumes(s.read(), "clone") {
				require.Nil(t, volumes.AssignmentOf(s.read(), v.Engine, v.ID).Job)
			}
			end(s)
			require.Equal(t, want == volumes.Deleting, volumes.GetGroup(s.read(), "clone").Status == volumes.Deleting)
			require.NoError(t, s.hosts.Finish())
			require.Empty(t, slices.Collect(volumes.Snapshots(s.read())))
			require.Empty(t, slices.Collect(volumes.GroupSnapshots(s.read())))
			if want == volumes.Deleting {
				require.Nil(t, volumes.GetGroup(s.read(), "clone"))
				return
			}
			require.Equal(t, want, volumes.GetGroup(s.read(), "clone").Status)
			for v := range volumes.GroupVolumes(s.read(), "clone") {
				require.Equal(t, want, v.Status)
			}
		})
	}
}

func TestVolumeOfAGroupCanLeaveADrainedHost(t *testing.T) {
	s := newSite(t, 1)
	s.addGroup()
	v := s.request(volumes.Spec{GroupID: "g"})
	require.NoError(t, s.hosts.Finish())
	to, err := s.get(v).Destination(s.read(), nil)
	require.NoError(t, err)
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeMigrate,
		&volumes.MigrateRequest{Action: on(v), HostID: to}))
}

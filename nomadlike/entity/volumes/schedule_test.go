package volumes_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// site has the hosts a and b in the zone east, and c in west.
type site struct {
	*testing.T
	*fsmtest.Machine
	hosts volumestest.Hosts
}

func newSite(t *testing.T, copies int) *site {
	t.Parallel()
	s := &site{T: t, Machine: fsmtest.New()}
	s.hosts = volumestest.Hosts{Proposer: s.Machine, State: s.read, Copies: copies}
	for _, h := range [][2]string{{"a", "east"}, {"b", "east"}, {"c", "west"}} {
		require.NoError(t, s.hosts.AddHost(h[0], h[1]))
	}
	return s
}

// read also compares Unhealthy with the health of every volume, so that all tests check it.
func (s *site) read() state.Reader {
	r := s.Store.Snapshot()
	want := state.Where(volumes.Volumes(r), func(v *volumes.Volume) bool { return v.Health(r) != volumes.Healthy })
	require.Equal(s.T, slices.Collect(want), volumes.Unhealthy(r))
	return r
}

func (s *site) get(v *volumes.Volume) *volumes.Volume { return volumes.GetVolume(s.read(), v.ID) }

// request asks for a volume, and leaves its creation to the test.
func (s *site) request(spec volumes.Spec) *volumes.Volume {
	spec.ID, spec.ProjectID, spec.SizeGiB = structs.VolumeID(fmt.Sprint("v", s.Index())), "p", 1
	spec.TypeID = volumes.DefaultTypeID
	v, err := volumes.VolumeCreate.Propose(s.Context(), s.Machine, &volumes.CreateRequest{Spec: spec, Now: 1})
	require.NoError(s, err)
	return v
}

func (s *site) available() *volumes.Volume {
	v := s.request(volumes.Spec{})
	require.NoError(s, s.hosts.Finish())
	return s.get(v)
}

func (s *site) lose(host structs.HostID) {
	require.NoError(s, fsmtest.Propose(s.Machine, commands.HostStatus, &instances.HostStatusRequest{Now: 1,
		Changes: []instances.HostStatusChange{{HostID: host, Epoch: instances.GetHost(s.read(), host).Epoch,
			Status: instances.HostDown}}}))
}

func (s *site) cause() string { return slices.Collect(volumes.ProjectMessages(s.read(), "p"))[0].Cause }

func TestVolumesSpreadOverStores(t *testing.T) {
	s := newSite(t, 1)
	for range 6 {
		s.request(volumes.Spec{})
	}
	for store := range volumes.Stores(s.read()) {
		require.EqualValues(t, 2, store.Volumes, store.Host)
	}
}

func TestRefusalCountsTheStoresByReason(t *testing.T) {
	s := newSite(t, 2)
	s.lose("b")
	v := s.request(volumes.Spec{Zone: "east"})
	require.Equal(t, []any{volumes.Error, true}, []any{v.Status, v.NoData})
	require.Equal(t, "No store was found for copy 2 of the volume: every store has another copy (1) or is down (1) or "+
		"is in another availability zone (1)", s.cause())
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeDelete,
		&volumes.DeleteRequest{Action: volumes.Action{VolumeID: v.ID}}))
	require.Nil(t, s.get(v))
	require.Empty(t, volumes.QuotaUsage(s.read(), "p"))
}

func TestFailedCreationIsTriedElsewhere(t *testing.T) {
	s := newSite(t, 1)
	v := s.request(volumes.Spec{})
	var tried []structs.HostID
	for s.get(v).Status == volumes.Creating {
		tried = append(tried, s.get(v).Engine)
		require.NoError(t, s.hosts.EndJob(v.ID, structs.Errorf(structs.KindNoCapacity, "/data/volumes is full")))
	}
	require.ElementsMatch(t, []structs.HostID{"a", "b", "c"}, tried)
	require.Equal(t, "the store is full", s.cause())
	require.True(t, volumes.AssignmentOf(s.read(), tried[0], v.ID).Remove)
}

func TestDeletionDoesNotWaitForALostHost(t *testing.T) {
	s := newSite(t, 1)
	v := s.available()
	s.lose(v.Engine)
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeDelete,
		&volumes.DeleteRequest{Action: volumes.Action{VolumeID: v.ID}}))
	require.Nil(t, s.get(v))
	require.True(t, volumes.AssignmentOf(s.read(), v.Engine, v.ID).Remove, "the host removes the data when it is back")
}

func TestLostCopyIsReplacedAfterAWhile(t *testing.T) {
	s := newSite(t, 2)
	v := s.available()
	lost, kept := v.Copies[0].HostID, v.Copies[1].HostID
	s.lose(lost)
	later := structs.Time(1).Add(volumes.RepairAfter)
	require.Empty(t, volumes.Repairable(s.read(), later.Add(-time.Second), 10))
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeRepair,
		&volumes.RepairRequest{VolumeIDs: volumes.Repairable(s.read(), later, 10), Now: later}))
	require.Equal(t, []structs.HostID{kept}, s.get(v).InSync())
	require.NoError(t, s.hosts.Finish())
	require.Equal(t, []structs.HostID{kept, "c"}, s.get(v).InSync())
	require.Empty(t, volumes.Repairable(s.read(), later, 10))
}

func TestHostWithTheOnlyCopyIsDeletedOnlyByForce(t *testing.T) {
	s := newSite(t, 1)
	v := s.available()
	s.lose(v.Engine)
	require.ErrorContains(t, fsmtest.Propose(s.Machine, commands.HostDelete,
		&instances.HostDeleteRequest{HostID: v.Engine}), "has the only copy")
	require.NoError(t, fsmtest.Propose(s.Machine, commands.HostDelete,
		&instances.HostDeleteRequest{HostID: v.Engine, Force: true}))
	require.Equal(t, volumes.Error, s.get(v).Status)
	require.Empty(t, volumes.Assigned(s.read(), v.Engine))
}

func TestMigrationKeepsTheOldCopyUntilTheNewOneIsInSync(t *testing.T) {
	s := newSite(t, 1)
	v := s.available()
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeMigrate,
		&volumes.MigrateRequest{Action: volumes.Action{VolumeID: v.ID}, HostID: "c"}))
	require.Equal(t, v.InSync(), s.get(v).InSync())
	require.NoError(t, s.hosts.Finish())
	moved := s.get(v)
	require.Equal(t, []any{[]volumes.Copy{{HostID: "c"}}, volumes.MigrationSuccess, "west"},
		[]any{moved.Copies, moved.Migration, moved.Zone})
}

func TestOnlyTheEngineEndsAJob(t *testing.T) {
	s := newSite(t, 2)
	v := s.request(volumes.Spec{})
	for _, host := range without(v.Engine, "a", "b", "c") {
		require.NoError(t, s.hosts.Report(host, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: v.ID,
			Job: v.Jobs[0].Number}}}))
	}
	require.Equal(t, volumes.Creating, s.get(v).Status)
}

func without(host structs.HostID, all ...structs.HostID) []structs.HostID {
	return slices.DeleteFunc(all, func(h structs.HostID) bool { return h == host })
}

func TestJobFailsWhenItsStoreIsDisabledInTheConfiguration(t *testing.T) {
	s := newSite(t, 1)
	v := s.available()
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeExtend,
		&volumes.ExtendRequest{Action: volumes.Action{VolumeID: v.ID}, SizeGiB: 2}))
	require.NoError(t, s.hosts.Report(v.Engine, &volumes.ReportRequest{Stores: &[]volumes.StoreFacts{}}))
	require.Equal(t, volumes.Available, s.get(v).Status)
	require.Equal(t, "the store was not available", s.cause())
	require.False(t, volumes.CanConnect(s.read(), v.Engine, ""))
}

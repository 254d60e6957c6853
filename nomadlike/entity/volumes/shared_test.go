package volumes_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// newSharedSite returns a site whose hosts also have a shared store.
func newSharedSite(t *testing.T) *site {
	s := newSite(t, 1).upgraded()
	s.mount("pool-1", "a", "b", "c")
	return s
}

func (s *site) upgraded() *site {
	require.NoError(s, fsmtest.Propose(s.Machine, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatStores}))
	return s
}

// mount gives hosts the shared storage with an id, or with "" takes their shared store.
func (s *site) mount(id string, hosts ...structs.HostID) {
	s.hosts.Shared = id
	for _, host := range hosts {
		require.NoError(s, s.hosts.AddStore(host))
	}
}

func (s *site) shared() *volumes.Store {
	for store := range volumes.Pools(s.read()) {
		if store.Name == volumestest.SharedName {
			return store
		}
	}
	return nil
}

func TestSharedStoreIsTheDefaultAndCountsOnce(t *testing.T) {
	s := newSharedSite(t)
	engines := map[structs.HostID]bool{}
	for range 3 {
		v := s.available()
		require.Equal(t, []any{"ceph", "pool-1", 0}, []any{v.Store, v.Shared, len(v.Copies)})
		engines[v.Engine] = true
	}
	require.Len(t, engines, 3)
	require.Len(t, slices.Collect(volumes.Pools(s.read())), 4)
	require.Equal(t, []any{"shared@ceph#ceph", int64(3), int64(3)},
		[]any{s.shared().Pool(), s.shared().Volumes, s.shared().PromisedGiB})

	require.NoError(t, fsmtest.Propose(s.Machine, volumes.StoreDisable,
		&volumes.StoreDisableRequest{Name: "ceph", Disabled: true}))
	require.Equal(t, "local", s.available().Store)
}

func TestJobsOfASharedVolumeOutliveTheirHost(t *testing.T) {
	s := newSharedSite(t)
	v := s.request(volumes.Spec{})
	s.lose(v.Engine)
	moved := s.get(v)
	require.NotEqual(t, v.Engine, moved.Engine)
	require.Greater(t, moved.Generation, v.Generation)
	require.Equal(t, volumes.JobCreate, volumes.AssignmentOf(s.read(), moved.Engine, v.ID).Job.Kind)
	require.Empty(t, volumes.AssignmentOf(s.read(), v.Engine, v.ID).Engine, "the lost host would delete the data")
	require.NoError(t, s.hosts.Finish())

	s.lose(moved.Engine)
	require.NoError(t, fsmtest.Propose(s.Machine, commands.HostDelete,
		&instances.HostDeleteRequest{HostID: moved.Engine}))
	require.Equal(t, []any{volumes.Available, volumes.Healthy}, []any{s.get(v).Status, s.get(v).Health(s.read())})
	s.lose(s.get(v).Engine)
	require.Equal(t, volumes.Lost, s.get(v).Health(s.read()))
	require.NotZero(t, s.shared().DownAt)
}

func TestDataOfADeletedSharedVolumeIsRemovedInTheEnd(t *testing.T) {
	all := []structs.HostID{"a", "b", "c"}
	deleteHost := func(s *site, host structs.HostID) {
		s.lose(host)
		require.NoError(s, fsmtest.Propose(s.Machine, commands.HostDelete, &instances.HostDeleteRequest{HostID: host}))
	}
	for name, leave := range map[string]func(*site, structs.HostID){
		"the host is lost":     (*site).lose,
		"the host is deleted":  deleteHost,
		"the block is removed": func(s *site, host structs.HostID) { s.mount("", host) },
		"no host has the store for a while": func(s *site, host structs.HostID) {
			s.mount("", all...)
			deleteHost(s, host)
			s.mount("pool-1", "c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSharedSite(t)
			v := s.available()
			require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeDelete, &volumes.DeleteRequest{Action: on(v)}))
			require.NoError(t, s.hosts.EndJob(v.ID, structs.Errorf(structs.KindUnavailable, "no monitor answers")))
			leave(s, v.Engine)
			var removers []structs.HostID
			for _, host := range all {
				if a := volumes.AssignmentOf(s.read(), host, v.ID); a != nil && a.Engine == host && a.Shared == "pool-1" {
					removers = append(removers, host)
				}
			}
			require.Len(t, removers, 1)
			require.NotContains(t, removers, v.Engine)
		})
	}
}

func TestRestoredCloudDeletesNothingInASharedStore(t *testing.T) {
	s := newSharedSite(t)
	require.NoError(t, fsmtest.Propose(s.Machine, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatKeeping}))
	v := s.available()
	require.NoError(t, fsmtest.Propose(s.Machine, volumes.VolumeDelete, &volumes.DeleteRequest{Action: on(v)}))
	require.NoError(t, fsmtest.Propose(s.Machine, restore.Recovered, &fsm.None{}))
	before := s.get(v)
	require.Nil(t, volumes.AssignmentOf(s.read(), before.Engine, v.ID).Job)

	require.NoError(t, fsmtest.Propose(s.Machine, commands.TakeOver, &commands.TakeOverRequest{Since: 1}))
	require.Equal(t, volumes.JobDelete, volumes.AssignmentOf(s.read(), before.Engine, v.ID).Job.Kind)
	require.Greater(t, s.get(v).ModifyIndex, before.ModifyIndex, "its host learns of the job")
}

func TestHostWithOtherStorageIsCutOff(t *testing.T) {
	s := newSharedSite(t)
	v := s.request(volumes.Spec{})
	s.mount("an empty mount point", v.Engine)
	require.NotEqual(t, v.Engine, s.get(v).Engine)
	require.False(t, volumes.CanConnect(s.read(), v.Engine, "ceph"))
	require.Contains(t, slices.Collect(volumes.CutOff(s.read()))[0].Problem, "check its mount")
	for range 3 {
		require.Equal(t, "pool-1", s.available().Shared)
	}
}

func TestJobOutlastsAStorageThatIsSlowToAnswer(t *testing.T) {
	s := newSharedSite(t)
	v := s.request(volumes.Spec{})
	for _, host := range []structs.HostID{"a", "b", "c"} {
		require.NoError(t, s.hosts.Report(host, &volumes.ReportRequest{Stores: &[]volumes.StoreFacts{{Name: "ceph",
			Problem: "no answer"}}}))
	}
	require.NoError(t, s.hosts.Finish())
	require.Equal(t, volumes.Available, s.get(v).Status)
}

func TestUnusedSharedStoreCanBeReplacedAndRemoved(t *testing.T) {
	s := newSharedSite(t)
	s.mount("pool-2", "a", "b", "c")
	require.Equal(t, "pool-2", s.shared().Shared)
	s.mount("", "a", "b", "c")
	require.Nil(t, s.shared())
}

func TestOtherStorageTakesTheNameOfOneThatHasGone(t *testing.T) {
	s := newSite(t, 1).upgraded()
	s.mount("wrong", "a")
	s.mount("right", "b", "c")
	s.mount("", "a")
	require.Equal(t, "right", s.request(volumes.Spec{}).Shared)
}

func TestSharedVolumeHasNoCopiesToMove(t *testing.T) {
	s := newSharedSite(t)
	v := s.available()
	s.newType("local", map[string]string{"volume_backend_name": "local"})
	s.newType("ceph", map[string]string{"volume_backend_name": "ceph"})
	retype := func(id structs.VolumeTypeID) error {
		return fsmtest.Propose(s.Machine, volumes.VolumeRetype,
			&volumes.RetypeRequest{Action: on(v), TypeID: id, Migrate: true})
	}
	require.ErrorContains(t, retype("local"), "does not match the type")
	require.NoError(t, retype("ceph"))
	require.ErrorContains(t, fsmtest.Propose(s.Machine, volumes.VolumeMigrate,
		&volumes.MigrateRequest{Action: on(v), HostID: "c"}), "shared store")
	require.ErrorContains(t, fsmtest.Propose(s.Machine, volumes.VolumeRecover,
		&volumes.RecoverRequest{Action: on(v), HostID: "c"}), "shared store")
}

func TestFailedCreationIsNoLoss(t *testing.T) {
	s := newSite(t, 1)
	require.Equal(t, volumes.Empty, s.request(volumes.Spec{Zone: "north"}).Health(s.read()))
	v := s.available()
	s.lose(v.Engine)
	require.NoError(t, fsmtest.Propose(s.Machine, commands.HostDelete,
		&instances.HostDeleteRequest{HostID: v.Engine, Force: true}))
	require.Equal(t, volumes.Lost, s.get(v).Health(s.read()))
}

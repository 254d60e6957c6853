package commands_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// follow makes one round of the leader's duty, and returns the number of volumes in it.
func (w *storageWorld) follow(refusing ...structs.HostID) int {
	plan := volumes.PlanFollows(w.state(), w.now, 100, func(h structs.HostID) bool {
		return slices.Contains(refusing, h)
	})
	commit(w.world, volumes.VolumeFollow, plan)
	return len(plan.Begin) + len(plan.End)
}

func (w *storageWorld) hostOf(id structs.InstanceID) structs.HostID {
	return instances.GetInstance(w.state(), id).HostID
}

func (w *storageWorld) path(id structs.VolumeID) volumes.Path {
	return w.volume(id).Path(w.state(), w.now)
}

// attachRemote gives an instance a new volume whose copies are on other hosts.
func (w *storageWorld) attachRemote(ins structs.InstanceID, change ...func(*volumes.Spec)) structs.VolumeID {
	s := w.spec()
	for _, f := range change {
		f(s)
	}
	disable := &volumes.StoreDisableRequest{HostID: w.hostOf(ins), Name: "local", Disabled: true}
	commit(w.world, volumes.StoreDisable, disable)
	commit(w.world, volumes.VolumeCreate, &volumes.CreateRequest{Spec: *s, Now: w.now})
	disable.Disabled = false
	commit(w.world, volumes.StoreDisable, disable)
	w.rest()
	require.NoError(w.t, w.attach(ins, s.ID))
	w.rest()
	return s.ID
}

func newGuestWorld(t *testing.T, hosts, copies int) (*storageWorld, structs.InstanceID, structs.VolumeID) {
	t.Parallel()
	w := newStorageWorld(t, hosts, copies)
	ins, root := w.bootFromVolume()
	w.rest()
	return w, ins, root
}

func (w *storageWorld) setSpec(id structs.VolumeTypeID, key, value string) error {
	return fsmtest.Propose(w, volumes.TypeUpdate, &volumes.TypeRequest{ID: id,
		Changes: volumes.TypeChanges{ExtraSpecs: volumes.MapEdit{Set: map[string]string{key: value}}}})
}

func TestVolumesFollowTheirGuestOneAtATime(t *testing.T) {
	w, ins, _ := newGuestWorld(t, 3, 1)
	ids := []structs.VolumeID{w.attachRemote(ins), w.attachRemote(ins)}
	for range ids {
		require.Equal(t, 1, w.follow())
		require.Zero(t, w.follow(), "the guest's host is busy")
		require.Empty(t, volumes.Unhealthy(w.state()))
		for _, id := range ids {
			require.Empty(t, w.volume(id).Migration)
		}
		w.rest()
	}
	for _, id := range ids {
		require.Equal(t, []volumes.Copy{{HostID: w.hostOf(ins)}}, w.volume(id).Copies)
		require.Equal(t, volumes.Path{Kind: volumes.PathLocal, Why: "its type lacks kilonova:direct"}, w.path(id))
	}
	w.checkAtRest()
}

func TestVolumeWaitsForAGuestThatKeepsMoving(t *testing.T) {
	w, ins, root := newGuestWorld(t, 3, 1)
	home := w.hostOf(ins)
	for moves := 0; moves < 3 || w.hostOf(ins) == home; moves++ {
		w.now = w.now.Add(volumes.FollowAfter - time.Second)
		require.Zero(t, w.follow())
		_, err := w.start(ins, instances.OpLiveMigrate)
		require.NoError(t, err)
		w.rest()
	}
	require.Contains(t, w.path(root).Why, "its data follows its guest from")
	require.Equal(t, w.hostOf(ins), w.volume(root).Engine, "it has two daemons meanwhile")
	w.now = w.now.Add(volumes.FollowAfter)
	require.Equal(t, 1, w.follow())
	w.rest()
	require.Equal(t, []structs.HostID{w.hostOf(ins)}, w.volume(root).InSync())
}

func TestChosenPlacesStay(t *testing.T) {
	w, ins, root := newGuestWorld(t, 3, 1)
	hinted := w.attachRemote(ins, func(s *volumes.Spec) { s.Hints.Avoid = []structs.HostID{w.hostOf(ins)} })
	commit(w.world, volumes.VolumeMigrate, &volumes.MigrateRequest{Action: w.action(root), Chosen: true,
		HostID: w.volume(hinted).Copies[0].HostID})
	w.rest()
	require.NoError(t, w.setSpec(volumes.DefaultTypeID, volumes.SpecFollowGuest, "<is> True"))
	w.now = w.now.Add(time.Hour)
	require.Zero(t, w.follow())
	require.Contains(t, w.path(root).Why, "a hint or an administrator has placed it")
}

func TestVolumeThatAHintNamesStays(t *testing.T) {
	w, ins, _ := newGuestWorld(t, 3, 1)
	first := w.attachRemote(ins)
	mirror := w.spec()
	mirror.Hints.Avoid = w.volume(first).InSync()
	commit(w.world, volumes.VolumeCreate, &volumes.CreateRequest{Spec: *mirror, Now: w.now,
		Hinted: []structs.VolumeID{first, "deleted"}})
	w.rest()
	require.Zero(t, w.follow())
	require.Len(t, volumes.InstanceShares(w.state(), ins), 1, "only the root volume attracts the guest")
}

func TestTypeDecidesWhichVolumesFollow(t *testing.T) {
	t.Parallel()
	w := withStores(emptyWorld(t, fsm.FormatOwners).withHosts(3), 1)
	ins, _ := w.bootFromVolume()
	w.rest()
	old := w.attachRemote(ins)
	require.Equal(t, w.volume(old).Copies[0].HostID, w.volume(old).Engine)
	commit(w.world, settings.FormatRaise, &settings.FormatRaiseRequest{Format: fsm.FormatLocality})
	require.Zero(t, w.follow(), "the operator has not said so")
	require.Empty(t, volumes.InstanceShares(w.state(), ins))

	require.ErrorContains(t, w.setSpec(volumes.DefaultTypeID, volumes.SpecCopies, "2"), "in use")
	require.ErrorContains(t, w.setSpec(volumes.DefaultTypeID, volumes.SpecFollowGuest, "no"), "Invalid extra spec")
	require.NoError(t, w.setSpec(volumes.DefaultTypeID, volumes.SpecFollowGuest, "<is> False"))
	fresh := w.attachRemote(ins)
	require.Zero(t, w.follow())
	require.Empty(t, volumes.InstanceShares(w.state(), ins), "nor does the guest go to them")

	require.NoError(t, w.setSpec(volumes.DefaultTypeID, volumes.SpecFollowGuest, "<is> True"))
	for w.follow() > 0 {
		w.rest()
	}
	require.Equal(t, []volumes.PathKind{volumes.PathLocal, volumes.PathLocal},
		[]volumes.PathKind{w.path(old).Kind, w.path(fresh).Kind})
}

func TestFollowingGivesWay(t *testing.T) {
	for name, interrupt := range map[string]func(w *storageWorld, ins structs.InstanceID, v *volumes.Volume){
		"detach": func(w *storageWorld, ins structs.InstanceID, v *volumes.Volume) {
			require.NoError(w.t, w.detach(ins, v.ID))
			for w.work() {
				continue // the store does not get to its copy
			}
		},
		"retype": func(w *storageWorld, _ structs.InstanceID, v *volumes.Volume) {
			commit(w.world, volumes.TypeCreate,
				&volumes.TypeRequest{ID: "direct", Changes: volumes.TypeChanges{Name: "t"}})
			commit(w.world, volumes.VolumeRetype, &volumes.RetypeRequest{Action: w.action(v.ID), TypeID: "direct"})
		},
		"loss of the guest's agent": func(w *storageWorld, _ structs.InstanceID, v *volumes.Volume) {
			w.down(v.Following)
			require.Equal(w.t, v.Engine, w.volume(v.ID).Engine, "the guest may still run")
		},
		"loss of the copy": func(w *storageWorld, _ structs.InstanceID, v *volumes.Volume) { w.down(v.InSync()[0]) },
		"drain": func(w *storageWorld, _ structs.InstanceID, v *volumes.Volume) {
			require.Equal(w.t, 1, w.follow(v.Following))
		},
		"time": func(w *storageWorld, _ structs.InstanceID, _ *volumes.Volume) {
			w.now = w.now.Add(2 * time.Hour)
			require.Equal(w.t, 1, w.follow())
			require.Contains(w.t, slices.Collect(volumes.Messages(w.state()))[0].Cause, "stays where it is for a day")
			w.now = w.now.Add(23 * time.Hour)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, ins, _ := newGuestWorld(t, 3, 1)
			id := w.attachRemote(ins)
			before := w.volume(id).Copies
			require.Equal(t, 1, w.follow())
			interrupt(w, ins, w.volume(id))
			require.Equal(t, before, w.volume(id).Copies)
			require.Zero(t, w.follow())
		})
	}
}

func TestRepairsGoBeforeFollowing(t *testing.T) {
	w, ins, root := newGuestWorld(t, 3, 2)
	id, v := w.attachRemote(ins), w.volume(root)
	commit(w.world, volumes.CopiesChange, &volumes.CopyChangeRequest{HostID: v.Engine,
		Change: volumes.CopyChange{VolumeID: root, Generation: v.Generation,
			Failed: []structs.HostID{v.Copies[1].HostID}}, Now: w.now})
	require.Zero(t, w.follow())
	stuck := volumes.PlanFollows(w.state(), w.now.Add(2*time.Hour), 1, func(structs.HostID) bool { return false })
	require.Len(t, stuck.Begin, 1, "a repair that does not end holds nothing up")
	w.rest()
	require.Equal(t, 1, w.follow())
	w.rest()
	require.Len(t, w.volume(id).Copies, 2)
	require.Contains(t, w.volume(id).InSync(), w.hostOf(ins))
}

func TestRetypeKeepsTheCopyBesideTheGuest(t *testing.T) {
	w, ins, _ := newGuestWorld(t, 3, 2)
	id := w.attachRemote(ins)
	w.follow()
	w.rest()
	require.Equal(t, "it has several copies", w.path(id).Why)
	commit(w.world, volumes.TypeCreate, &volumes.TypeRequest{ID: "direct", Changes: volumes.DirectType()})
	commit(w.world, volumes.VolumeRetype, &volumes.RetypeRequest{Action: w.action(id), TypeID: "direct"})
	w.rest()
	require.Equal(t, volumes.PathDirect, w.path(id).Kind)
}

func TestEngineOfARemoteCopyReturnsForBackups(t *testing.T) {
	w, ins, _ := newGuestWorld(t, 2, 1)
	id := w.attachRemote(ins)
	require.Equal(t, w.hostOf(ins), w.volume(id).Engine)
	commit(w.world, volumes.BackupCreate, &volumes.BackupCreateRequest{Action: w.action(id), InUse: true,
		Backup: volumes.Backup{ID: "b"}})
	for range 2 { // during the backup, and for the next one
		require.Equal(t, w.volume(id).Copies[0].HostID, w.volume(id).Engine)
		w.rest()
	}
}

func TestEngineOfARemoteCopyReturnsForAGroup(t *testing.T) {
	w, ins, _ := newGuestWorld(t, 2, 1)
	id := w.attachRemote(ins)
	commit(w.world, volumes.GroupTypeWrite, &volumes.GroupTypeRequest{ID: "t", Create: true,
		Changes: volumes.TypeChanges{Name: "t"}})
	commit(w.world, volumes.GroupCreate, &volumes.GroupCreateRequest{Group: volumes.Group{ID: "g", TypeID: "t",
		ProjectID: w.volume(id).ProjectID, VolumeTypes: []structs.VolumeTypeID{volumes.DefaultTypeID}}})
	commit(w.world, volumes.GroupUpdate, &volumes.GroupUpdateRequest{ID: "g", Add: []structs.VolumeID{id}})
	require.Equal(t, w.volume(id).Copies[0].HostID, w.volume(id).Engine)
}

func TestSizeStaysInDoubtWhileTheOnlyCopyIsDown(t *testing.T) {
	w, ins, _ := newGuestWorld(t, 2, 1)
	id := w.attachRemote(ins)
	commit(w.world, volumes.VolumeExtend, &volumes.ExtendRequest{Action: w.action(id), InUse: true, SizeGiB: 2})
	w.down(w.volume(id).Copies[0].HostID)
	require.Empty(t, w.volume(id).Jobs)
	require.True(t, w.volume(id).Unmeasured)
}

func TestOnlyAnIdleDirectVolumeBesideItsGuestIsOffered(t *testing.T) {
	w, ins, root := newGuestWorld(t, 2, 1)
	borrower := func(id structs.VolumeID) structs.InstanceID {
		return volumes.AssignmentOf(w.state(), w.hostOf(ins), id).Borrower
	}
	commit(w.world, volumes.TypeCreate, &volumes.TypeRequest{ID: "direct", Changes: volumes.DirectType()})
	require.ErrorContains(t, w.setSpec("direct", volumes.SpecCopies, "2"), "needs one copy")
	id := w.attachRemote(ins, func(s *volumes.Spec) { s.TypeID = "direct" })
	require.Empty(t, borrower(root)+borrower(id))
	w.follow()
	require.Empty(t, borrower(id))
	w.rest()
	require.Equal(t, ins, borrower(id))

	commit(w.world, volumes.BackupCreate, &volumes.BackupCreateRequest{Action: w.action(id), InUse: true,
		Backup: volumes.Backup{ID: "b"}})
	w.rest()
	require.Empty(t, borrower(id))
	commit(w.world, volumes.BackupDelete, &volumes.BackupDeleteRequest{ID: "b"})
	require.Equal(t, ins, borrower(id))
}

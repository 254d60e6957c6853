package commands_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// moveWorld has a volume in the store local, and hosts that also have the store ceph. The types local and
// ceph choose a store, and double has two local copies.
type moveWorld struct {
	*storageWorld
	id       structs.VolumeID
	instance structs.InstanceID
}

func newMoveWorld(t *testing.T) *moveWorld {
	t.Parallel()
	w := &moveWorld{storageWorld: newStorageWorld(t, 0, 1)}
	w.verify = true // the hosts are of this version
	for id := range w.withHosts(3).hosts {
		require.NoError(t, w.stores.AddStore(id))
	}
	w.id = w.newVolume()
	w.rest()
	w.stores.Shared = "pool"
	for _, id := range slices.Sorted(maps.Keys(w.hosts)) {
		require.NoError(t, w.stores.AddStore(id))
	}
	for name, specs := range map[string]map[string]string{"local": {"volume_backend_name": "local"},
		"ceph": {"volume_backend_name": "ceph"}, "double": {volumes.SpecCopies: "2"}} {
		commit(w.world, volumes.TypeCreate, &volumes.TypeRequest{ID: structs.VolumeTypeID(name),
			Changes: volumes.TypeChanges{Name: name, ExtraSpecs: volumes.MapEdit{Set: specs}}})
	}
	return w
}

// attached gives the volume to a new instance, which then gets some operations.
func (w *moveWorld) attached(then ...instances.OperationKind) *moveWorld {
	ids, err := w.create(1)
	require.NoError(w.t, err)
	w.rest()
	w.instance = ids[0]
	require.NoError(w.t, w.attach(w.instance, w.id))
	w.rest()
	for _, k := range then {
		_, err := w.start(w.instance, k)
		require.NoError(w.t, err)
		w.rest()
	}
	return w
}

func (w *moveWorld) retype(to structs.VolumeTypeID) error {
	return fsmtest.Propose(w, commands.VolumeMove, &volumes.MoveRequest{Action: w.action(w.id), TypeID: to})
}

// swapping begins a move to ceph, and creates its target.
func (w *moveWorld) swapping() {
	require.NoError(w.t, w.retype("ceph"))
	require.NoError(w.t, w.stores.Finish())
	require.True(w.t, w.volume(w.id).Move.Swapping())
}

// requireIn lets all work end. Then only one store may know the volume.
func (w *moveWorld) requireIn(store string, typeID structs.VolumeTypeID, migration string, status volumes.Status) {
	w.rest()
	w.checkVolumes()
	v := w.volume(w.id)
	require.Equal(w.t, []any{store, typeID, migration, status}, []any{v.Store, v.TypeID, v.Migration, v.Status})
	require.Nil(w.t, v.Move)
	for host := range w.hosts {
		require.Empty(w.t, slices.Collect(volumes.Remnants(w.state(), host)))
		for s := range volumes.HostStores(w.state(), host) {
			require.True(w.t, s.Name == store || s.Volumes == 0, "%+v", s)
		}
	}
	require.Len(w.t, volumes.QuotaUsage(w.state(), "p"), 4, "two quotas of the project, and two of one type")
	if migration == volumes.MigrationError {
		require.Equal(w.t, volumes.JobMove, slices.Collect(volumes.ProjectMessages(w.state(), "p"))[0].Action)
	}
}

func TestVolumeMovesBetweenStores(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*moveWorld) *moveWorld{
		"detached":  func(w *moveWorld) *moveWorld { return w },
		"running":   func(w *moveWorld) *moveWorld { return w.attached() },
		"stopped":   func(w *moveWorld) *moveWorld { return w.attached(instances.OpStop) },
		"offloaded": func(w *moveWorld) *moveWorld { return w.attached(instances.OpShelve) },
	} {
		t.Run(name, func(t *testing.T) {
			w := prepare(newMoveWorld(t))
			if ins := instances.GetInstance(w.state(), w.instance); ins != nil && ins.VM == instances.VMShelved {
				_, err := w.start(w.instance, instances.OpShelveOffload)
				require.NoError(t, err)
				w.rest()
			}
			status := w.volume(w.id).Status
			for _, to := range [][2]string{{"ceph", "ceph"}, {"local", "local"}, {"ceph", "ceph"}, {"local", "double"}} {
				typeID := structs.VolumeTypeID(to[1])
				require.NoError(t, w.retype(typeID))
				require.Equal(t, volumes.Retyping, w.volume(w.id).Status)
				require.EqualValues(t, 1, volumes.QuotaUsage(w.state(), "p")[volumes.TypeQuota("volumes", typeID)])
				if w.instance != "" {
					_, err := w.start(w.instance, instances.OpUnshelve)
					require.True(t, structs.IsKind(err, structs.KindConflict), err)
				}
				w.requireIn(to[0], typeID, volumes.MigrationSuccess, status)
			}
			require.Len(t, w.volume(w.id).InSync(), 2)
		})
	}
}

func TestMoveIsRefused(t *testing.T) {
	t.Parallel()
	for want, prepare := range map[string]func(*moveWorld){
		"must not have snapshots": func(w *moveWorld) {
			commit(w.world, volumes.SnapshotCreate, &volumes.SnapshotCreateRequest{Snapshot: volumes.Snapshot{ID: "s",
				VolumeID: w.id}})
		},
		"must not be migrating": func(w *moveWorld) {
			commit(w.world, commands.VolumeMove, &volumes.MoveRequest{Action: w.action(w.id), Store: "ceph",
				Lock: true})
			require.Equal(w.t, volumes.Maintenance, w.volume(w.id).Status)
		},
		"volumes_ceph": func(w *moveWorld) {
			commit(w.world, volumes.QuotaSet, &volumes.QuotaRequest{ProjectID: "p",
				Limits: map[string]int64{"volumes_ceph": 0}})
		},
		"is disabled": func(w *moveWorld) {
			commit(w.world, volumes.StoreDisable, &volumes.StoreDisableRequest{Name: "ceph", Disabled: true})
		},
		"but is suspended": func(w *moveWorld) { w.attached(instances.OpSuspend) },
		"upgrade of its hosts": func(w *moveWorld) {
			h := *instances.GetHost(w.state(), w.volume(w.id).Engine)
			h.Format = fsm.FormatCertificates
			commit(w.world, commands.HostRegister, &instances.HostRegisterRequest{Host: h, Now: w.now})
		},
		"still being removed": func(w *moveWorld) {
			require.NoError(w.t, w.retype("ceph"))
			require.NoError(w.t, w.stores.EndJob(w.id, structs.Errorf(structs.KindNoCapacity, "full")))
		},
	} {
		t.Run(want, func(t *testing.T) {
			w := newMoveWorld(t)
			prepare(w)
			require.ErrorContains(t, w.retype("ceph"), want)
		})
	}
}

func TestFailedMoveKeepsTheOldStore(t *testing.T) {
	t.Parallel()
	full := structs.Errorf(structs.KindNoCapacity, "full")
	for name, fail := range map[string]func(*moveWorld){
		"the creation fails": func(w *moveWorld) { require.NoError(w.t, w.stores.EndJob(w.id, full)) },
		"the copy fails": func(w *moveWorld) {
			require.NoError(w.t, w.stores.EndJob(w.id, nil))
			require.NoError(w.t, w.stores.EndJob(w.id, full))
		},
		"the host is lost": func(w *moveWorld) {
			w.down(w.volume(w.id).Move.HostID)
			require.Nil(w.t, w.volume(w.id).Move)
			w.backAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newMoveWorld(t)
			require.NoError(t, w.retype("ceph"))
			fail(w)
			w.requireIn("local", volumes.DefaultTypeID, volumes.MigrationError, volumes.Available)
		})
	}
}

func TestOnlyTheGuestsHostDecidesASwap(t *testing.T) {
	t.Parallel()
	t.Run("undone", func(t *testing.T) {
		w := newMoveWorld(t).attached()
		w.swapping()
		w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
			if step == instances.StepSwap {
				return &instances.Outcome{Error: "full"}
			}
			return nil
		}
		w.requireIn("local", volumes.DefaultTypeID, volumes.MigrationError, volumes.InUse)
	})
	t.Run("the host returns", func(t *testing.T) {
		w := newMoveWorld(t).attached()
		w.swapping()
		w.down(w.volume(w.id).Move.HostID)
		for _, k := range []instances.OperationKind{instances.OpEvacuate, instances.OpDelete} {
			_, err := w.start(w.instance, k)
			require.ErrorContains(t, err, "is being migrated")
		}
		require.ErrorContains(t, volumes.CheckForget(w.state(), volumes.Host{ID: w.volume(w.id).Move.HostID}, true),
			"takes part in the move")
		w.backAll()
		w.requireIn("ceph", "ceph", volumes.MigrationSuccess, volumes.InUse)
	})
	t.Run("a reset is refused", func(t *testing.T) {
		w := newMoveWorld(t).attached()
		reset := func(vm instances.VMState, abandon structs.VolumeID) error {
			return fsmtest.Propose(w, commands.InstanceReset,
				&instances.InstanceResetRequest{ID: w.instance, VM: vm, AbandonMove: abandon, Now: w.now})
		}
		w.swapping()
		require.ErrorContains(t, reset(instances.VMError, ""), "abandon-move")
		w.down(w.volume(w.id).Move.HostID)
		require.ErrorContains(t, reset(instances.VMActive, ""), "abandon-move")
		w.backAll()
		w.requireIn("ceph", "ceph", volumes.MigrationSuccess, volumes.InUse)
		require.ErrorContains(t, reset(instances.VMError, w.id), "No guest is copying")
	})
	t.Run("an administrator gives it up", func(t *testing.T) {
		w := newMoveWorld(t).attached()
		w.swapping()
		w.down(w.volume(w.id).Move.HostID)
		commit(w.world, commands.InstanceReset, &instances.InstanceResetRequest{ID: w.instance, VM: instances.VMError,
			AbandonMove: w.id, Now: w.now})
		w.backAll()
		w.requireIn("local", volumes.DefaultTypeID, volumes.MigrationError, volumes.InUse)
	})
	t.Run("the instance is deleted before", func(t *testing.T) {
		w := newMoveWorld(t).attached()
		require.NoError(t, w.retype("ceph"))
		_, err := w.start(w.instance, instances.OpDelete)
		require.NoError(t, err)
		w.requireIn("local", volumes.DefaultTypeID, volumes.MigrationError, volumes.Available)
	})
}

func TestMoveOutlastsAStorageThatIsSlowToAnswer(t *testing.T) {
	w := newMoveWorld(t)
	require.NoError(t, w.retype("ceph"))
	w.rest()
	require.NoError(t, w.retype("local"))
	for host := range w.hosts {
		facts := []volumes.StoreFacts{volumes.GetStore(w.state(), host, "local").StoreFacts, {Name: "ceph",
			Problem: "no answer"}}
		require.NoError(t, w.stores.Report(host, &volumes.ReportRequest{Stores: &facts}))
	}
	w.requireIn("local", "local", volumes.MigrationSuccess, volumes.Available)
}

func TestRestoreKeepsTheDataOfBothStores(t *testing.T) {
	w := newMoveWorld(t)
	require.NoError(t, w.retype("ceph"))
	host := w.volume(w.id).Move.HostID
	w.restore(t)
	require.Nil(t, w.volume(w.id).Move)
	a := volumes.AssignmentOf(w.state(), host, w.id)
	require.True(t, a.Verify && len(a.Others) == 0, "the move may have ended: %+v", a)
}

// The guest may write to the target already, so a restore must not go back to the source.
func TestSwapGoesOnAfterARestore(t *testing.T) {
	t.Parallel()
	restored := func(t *testing.T) *moveWorld {
		w := newMoveWorld(t).attached()
		w.swapping()
		w.restore(t)
		require.True(t, w.volume(w.id).Move.Swapping())
		return w
	}
	t.Run("it succeeds", func(t *testing.T) {
		w := restored(t)
		for _, id := range slices.Sorted(maps.Keys(w.hosts)) {
			h := *instances.GetHost(w.state(), id)
			h.Session = "new"
			commit(w.world, commands.HostRegister, &instances.HostRegisterRequest{Host: h, Now: w.now})
			w.reportGuests(id)
		}
		w.settle()
		v := w.volume(w.id)
		require.Equal(t, []any{"ceph", volumes.InUse, true}, []any{v.Store, v.Status, v.Doubt == nil && v.Move == nil})
	})
	t.Run("it fails", func(t *testing.T) {
		w := restored(t)
		host := w.volume(w.id).Move.HostID
		tx := w.Store.Begin(w.Index() + 1)
		defer tx.Abort()
		volumes.EndMove(tx, w.id, structs.KindNotFound, "the source is gone", w.now)
		require.Empty(t, slices.Collect(volumes.Remnants(tx, host)), "the target may have the only data")
	})
}

func TestVolumeInUseMovesOnlyToTheLocalStoreOfItsGuest(t *testing.T) {
	w := newMoveWorld(t).attached()
	commit(w.world, commands.VolumeMove, &volumes.MoveRequest{Action: w.action(w.id), Store: "ceph"})
	w.rest()
	for host := range w.hosts {
		if !slices.Contains(w.volume(w.id).Hosts, host) {
			require.ErrorContains(t, fsmtest.Propose(w, commands.VolumeMove, &volumes.MoveRequest{
				Action: w.action(w.id), Store: "local", HostID: host}), "only on the host of its instance")
		}
	}
}

func TestDataInASharedStoreIsManagedOnce(t *testing.T) {
	w := newMoveWorld(t)
	manage := func(id structs.VolumeID) error {
		return fsmtest.Propose(w, volumes.VolumeManage, &volumes.ManageRequest{Store: "ceph", Name: "disk",
			Spec: volumes.Spec{ID: id, ProjectID: "p", SizeGiB: 1, TypeID: "ceph"}})
	}
	require.NoError(t, manage("first"))
	require.ErrorContains(t, manage("second"), volumes.AlreadyManaged)
}

func TestDeletionDuringAMoveEmptiesBothStores(t *testing.T) {
	w := newMoveWorld(t)
	require.NoError(t, w.retype("ceph"))
	host := w.volume(w.id).Engine
	w.down(host)
	commit(w.world, volumes.VolumeDelete, &volumes.DeleteRequest{Action: w.action(w.id)})
	w.backAll()
	a := volumes.AssignmentOf(w.state(), host, w.id)
	require.Len(t, a.Others, 1)
	require.ElementsMatch(t, []string{"local", "ceph"}, []string{a.Store, a.Others[0].Store})
	w.rest()
	w.checkVolumes()
	require.Empty(t, volumes.Assigned(w.state(), host))
}

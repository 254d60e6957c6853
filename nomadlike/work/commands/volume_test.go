package commands_test

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// storageWorld is a world whose hosts have stores.
type storageWorld struct {
	*world
	stores  volumestest.Hosts
	layouts map[structs.VolumeID]volumes.Layout // at the last check
	// imageProps are those of new instances.
	imageProps map[string]string
}

func newStorageWorld(t require.TestingT, hosts, copies int) *storageWorld {
	return withStores(newWorld(t, hosts), copies)
}

func withStores(base *world, copies int) *storageWorld {
	w := &storageWorld{world: base, layouts: map[structs.VolumeID]volumes.Layout{}}
	w.stores = volumestest.Hosts{Proposer: w, State: w.state, Copies: copies}
	for _, id := range slices.Sorted(maps.Keys(w.hosts)) {
		require.NoError(w.t, w.stores.AddStore(id))
	}
	return w
}

func (w *storageWorld) state() state.Reader { return w.Store.Snapshot() }

func (w *storageWorld) spec() *volumes.Spec {
	return &volumes.Spec{ID: structs.VolumeID(w.id("volume")), ProjectID: "p", SizeGiB: 1,
		TypeID: volumes.DefaultTypeID}
}

func (w *storageWorld) newVolume() structs.VolumeID {
	s := w.spec()
	_ = fsmtest.Propose(w, volumes.VolumeCreate, &volumes.CreateRequest{Spec: *s, Now: w.now}) // the quota may be full
	return s.ID
}

// bootFromVolume creates an instance with a root volume that goes with it.
func (w *storageWorld) bootFromVolume() (structs.InstanceID, structs.VolumeID) {
	id, op, s := structs.InstanceID(w.id("instance")), structs.OperationID(w.id("op")), w.spec()
	_ = fsmtest.Propose(w, commands.InstanceCreate, &instances.InstanceCreateRequest{Now: w.now,
		Instances: []instances.Instance{{ID: id, ProjectID: "p", UserID: "u",
			Flavor:     instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 512, RootGiB: 1, RootOnVolume: true},
			ImageProps: w.imageProps}},
		Operations: []instances.Operation{{ID: op, InstanceID: id, ProjectID: "p", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(w.id("eval")), InstanceID: id, OperationID: op,
			Status: instances.EvalPending}},
		Disks: [][]volumes.DiskSpec{{{AttachmentID: structs.AttachmentID(w.id("attachment")), New: s,
			Disk: volumes.Disk{DeleteOnTermination: true}}}}})
	return id, s.ID
}

func (w *storageWorld) request(id structs.InstanceID) instances.VolumeRequest {
	return instances.VolumeRequest{InstanceID: id, By: volumes.Pending{RequestID: w.id("req")}, Now: w.now}
}

func (w *storageWorld) attach(id structs.InstanceID, v structs.VolumeID) error {
	return fsmtest.Propose(w, commands.InstanceVolumeAttach, &instances.VolumeAttachRequest{
		VolumeRequest: w.request(id),
		Spec: volumes.DiskSpec{AttachmentID: structs.AttachmentID(w.id("attachment")), VolumeID: v,
			Disk: volumes.Disk{BootIndex: -1}}})
}

func (w *storageWorld) detach(id structs.InstanceID, v structs.VolumeID) error {
	return fsmtest.Propose(w, commands.InstanceVolumeDetach, &instances.VolumeDetachRequest{
		VolumeRequest: w.request(id), VolumeID: v})
}

func (w *storageWorld) action(v structs.VolumeID) volumes.Action {
	return volumes.Action{VolumeID: v, RequestID: w.id("req"), Now: w.now}
}

func (w *storageWorld) rest() {
	require.NoError(w.t, w.stores.Finish())
	for w.schedule() || w.work() {
		require.NoError(w.t, w.stores.Finish())
	}
	require.NoError(w.t, w.stores.Finish())
}

func (w *storageWorld) down(id structs.HostID) {
	w.hosts[id].lost = true
	commit(w.world, commands.HostStatus, &instances.HostStatusRequest{Now: w.now,
		Changes: []instances.HostStatusChange{{HostID: id, Epoch: w.hosts[id].epoch, Status: instances.HostDown}}})
}

func (w *storageWorld) volume(id structs.VolumeID) *volumes.Volume {
	return volumes.GetVolume(w.state(), id)
}

// checkVolumes checks what holds after every command.
func (w *storageWorld) checkVolumes() {
	r := w.state()
	var count, gib int64
	promised := map[structs.HostID]int64{} // a shared store has no host
	for v := range volumes.Volumes(r) {
		count, gib = count+1, gib+v.PromisedGiB()
		for _, s := range v.Pools(r) {
			promised[s.HostID] += v.PromisedGiB()
		}
		if v.Engine != "" {
			w.checkLayout(&v.Layout)
			require.True(w.t, len(v.Jobs) == 0 || volumes.GetStore(r, v.Engine, v.Store).DownAt == 0, "a job waits")
		}
	}
	for s := range volumes.Snapshots(r) {
		gib += s.SizeGiB
	}
	used := volumes.QuotaUsage(r, "p")
	require.Equal(w.t, []int64{count, gib}, []int64{used[volumes.QuotaVolumes], used[volumes.QuotaGigabytes]})
	for s := range volumes.Pools(r) {
		require.Equal(w.t, promised[s.HostID], s.PromisedGiB)
	}
	for a := range volumes.Attachments(r) {
		ins := instances.GetInstance(r, a.InstanceID)
		require.False(w.t, ins.Deleted(), "a deleted instance has a volume")
		require.True(w.t, a.Disk.Pending == nil || ins.OperationID != "", "an idle instance has a pending change")
		if ins.OperationID == "" && ins.HostID != "" {
			require.Equal(w.t, []structs.HostID{ins.HostID}, a.Disk.Hosts)
		}
	}
}

// checkLayout checks that no host has lost a right without a new generation.
func (w *storageWorld) checkLayout(l *volumes.Layout) {
	require.Equal(w.t, l.Shared == "", len(l.InSync()) > 0)
	require.True(w.t, len(l.Copies) != 1 || l.Engine == l.Copies[0].HostID || slices.Contains(l.Hosts, l.Engine))
	if old, known := w.layouts[l.ID]; known && old.Generation >= l.Generation {
		require.Equal(w.t, []any{old.Generation, old.Engine, old.InSync()}, []any{l.Generation, l.Engine, l.InSync()})
		require.Subset(w.t, l.Hosts, old.Hosts)
	}
	w.layouts[l.ID] = *l
}

func TestVolumesAreNeverLeftInTransition(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newStorageWorld(t, 3, rapid.IntRange(1, 2).Draw(t, "copies"))
		w.imageProps = map[string]string{rapid.SampledFrom(freezeProperties).Draw(t, "property"): "yes"}
		hosts := slices.Sorted(maps.Keys(w.hosts))
		if rapid.Bool().Draw(t, "shared") {
			w.verify, w.stores.Shared = true, "pool"
			for _, h := range hosts {
				w.addHost(string(h[len("id-"):]))
				require.NoError(t, w.stores.AddStore(h))
			}
		}
		first, root := w.bootFromVolume()
		ids, vols := []structs.InstanceID{first}, []structs.VolumeID{root, w.newVolume()}
		w.rest()
		instance := func() structs.InstanceID { return rapid.SampledFrom(ids).Draw(t, "instance") }
		volume := func() structs.VolumeID { return rapid.SampledFrom(vols).Draw(t, "volume") }
		host := func() structs.HostID { return rapid.SampledFrom(hosts).Draw(t, "host") }
		kinds := slices.DeleteFunc(operation.Kinds()[1:], func(k instances.OperationKind) bool {
			return operation.Of(k).ChangesDisk
		})
		t.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) { w.checkVolumes() },
			"boot": func(*rapid.T) {
				id, v := w.bootFromVolume()
				ids, vols = append(ids, id), append(vols, v)
			},
			"create":  func(*rapid.T) { vols = append(vols, w.newVolume()) },
			"attach":  func(*rapid.T) { _ = w.attach(instance(), volume()) },
			"detach":  func(*rapid.T) { _ = w.detach(instance(), volume()) },
			"operate": func(*rapid.T) { _, _ = w.start(instance(), rapid.SampledFrom(kinds).Draw(t, "kind")) },
			"act":     func(*rapid.T) { w.act(t, volume(), host()) },
			"image":   func(*rapid.T) { _, _ = w.snapshotVolumes(instance()) },
			"step":    func(*rapid.T) { _ = w.schedule() || w.work() },
			"rest":    func(*rapid.T) { w.rest() },
			"fail steps": func(*rapid.T) {
				w.fail = func(*instances.Operation, instances.StepName) *instances.Outcome {
					return &instances.Outcome{Error: "injected"}
				}
				w.work()
				w.fail = nil
			},
			"fail job": func(*rapid.T) {
				if v := w.volume(volume()); v != nil && len(v.Jobs) > 0 && v.Engine != "" {
					require.NoError(t, w.stores.EndJob(v.ID, structs.Errorf(structs.KindNoCapacity, "injected")))
				}
			},
			"down":   func(*rapid.T) { w.down(host()) },
			"up":     func(*rapid.T) { w.addHost(string(host()[len("id-"):])) },
			"follow": func(*rapid.T) { w.follow() },
			"repair": func(*rapid.T) {
				w.now = w.now.Add(volumes.RepairAfter)
				commit(w.world, volumes.VolumeRepair, &volumes.RepairRequest{Now: w.now,
					VolumeIDs: volumes.Repairable(w.state(), w.now, 100)})
			},
		})
		for _, h := range hosts {
			w.addHost(string(h[len("id-"):]))
		}
		w.rest()
		w.checkAtRest()
		require.Equal(t, w.Bytes(t), w.Replay(t))
	})
}

// act asks for any work on a volume, which may be refused.
func (w *storageWorld) act(t *rapid.T, id structs.VolumeID, host structs.HostID) {
	switch rapid.IntRange(0, 4).Draw(t, "action") {
	case 0:
		_ = fsmtest.Propose(w, volumes.VolumeDelete, &volumes.DeleteRequest{Action: w.action(id), Cascade: true})
	case 1:
		_ = fsmtest.Propose(w, volumes.VolumeExtend, &volumes.ExtendRequest{Action: w.action(id), InUse: true,
			SizeGiB: int64(w.ids)})
	case 2:
		_ = fsmtest.Propose(w, volumes.SnapshotCreate, &volumes.SnapshotCreateRequest{InUse: true, Now: w.now,
			Snapshot: volumes.Snapshot{ID: structs.SnapshotID(w.id("snapshot")), VolumeID: id}})
	case 3:
		_ = fsmtest.Propose(w, volumes.VolumeMigrate, &volumes.MigrateRequest{Action: w.action(id), HostID: host})
	case 4:
		s := w.spec()
		s.SizeGiB, s.Origin.VolumeID = 0, id
		_ = fsmtest.Propose(w, volumes.VolumeCreate, &volumes.CreateRequest{Spec: *s, Now: w.now})
	}
}

// checkAtRest checks what holds when all hosts are up and have no work.
func (w *storageWorld) checkAtRest() {
	w.checkVolumes()
	r := w.state()
	for v := range volumes.Volumes(r) {
		allowed := []volumes.Status{volumes.Available, volumes.InUse, volumes.Error}
		for a := range volumes.VolumeAttachments(r, v.ID) {
			if instances.GetInstance(r, a.InstanceID).HostID == "" {
				allowed = append(allowed, volumes.Reserved) // as in Nova, while its instance is offloaded
			}
		}
		require.Contains(w.t, allowed, v.Status, v.ID)
		require.Empty(w.t, v.Jobs)
		require.Len(w.t, v.InSync(), len(v.Copies))
		require.NotEqual(w.t, volumes.MigrationRunning, v.Migration)
	}
	for id := range w.hosts {
		require.Empty(w.t, slices.Collect(volumes.Remnants(r, id)))
	}
}

func TestAttachmentsWaitForEachOther(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 1, 1)
	id, _ := w.bootFromVolume()
	a, b := w.newVolume(), w.newVolume()
	w.rest()
	require.NoError(t, w.attach(id, a))
	require.NoError(t, w.attach(id, b))
	require.Equal(t, volumes.Attaching, w.volume(b).Status)
	require.Len(t, volumes.GuestDisks(w.state(), id, a), 2, "the guest gets one volume at a time")

	w.fail = func(op *instances.Operation, step instances.StepName) *instances.Outcome {
		if op.Args.VolumeID == a && step == instances.StepAttach {
			return &instances.Outcome{Error: "no slot", ErrorKind: structs.KindInvalid}
		}
		return nil
	}
	w.rest()
	require.Equal(t, volumes.Available, w.volume(a).Status)
	require.Equal(t, "no slot", slices.Collect(volumes.Messages(w.state()))[0].Cause)
	require.Equal(t, volumes.InUse, w.volume(b).Status)
	require.Equal(t, "/dev/vdc", volumes.DiskOf(w.state(), id, b).Device)
}

func TestEvacuationFencesBeforeTheNewGuestStarts(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 3, 2)
	id, root := w.bootFromVolume()
	w.rest()
	old := w.volume(root)
	require.Equal(t, []structs.HostID{old.Engine}, old.Hosts)
	require.Equal(t, old.Engine, old.Copies[0].HostID, "the first copy is on the guest's host")

	w.down(old.Engine)
	require.Equal(t, old.Generation, w.volume(root).Generation, "the guest may still run")
	_, err := commands.HostAdmin.Propose(context.Background(), w, &instances.HostAdminRequest{HostID: old.Engine,
		ForcedDown: new(true), Now: w.now})
	require.NoError(t, err)
	_, err = w.start(id, instances.OpEvacuate)
	require.NoError(t, err)
	w.schedule()
	v := w.volume(root)
	require.Greater(t, v.Generation, old.Generation)
	require.NotContains(t, v.Hosts, old.Engine)
	require.Equal(t, []structs.HostID{old.Copies[1].HostID}, v.InSync())
	err = fsmtest.Propose(w, volumes.CopiesChange, &volumes.CopyChangeRequest{HostID: old.Engine,
		Change: volumes.CopyChange{VolumeID: root, Generation: old.Generation, Failed: v.InSync()}})
	require.True(t, structs.IsKind(err, structs.KindConflict), "the old host cannot drop the other copy: %v", err)
}

func TestRestoredVolumes(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 2, 2)
	same, newer := w.newVolume(), w.newVolume()
	w.rest()
	commit(w.world, volumes.VolumeExtend, &volumes.ExtendRequest{Action: w.action(same), SizeGiB: 2})
	w.restore(t)
	require.Empty(t, w.volume(same).Jobs, "no job is repeated")

	for _, id := range []structs.VolumeID{same, newer} {
		v := w.volume(id)
		for i, host := range v.InSync() {
			require.True(t, volumes.AssignmentOf(w.state(), host, id).Verify)
			o := volumes.Outcome{VolumeID: id, Verified: true, Generation: v.Generation}
			if id == newer {
				o.Generation += uint64(i)
			}
			require.NoError(t, w.stores.Report(host, &volumes.ReportRequest{Outcomes: []volumes.Outcome{o}}))
		}
	}
	require.Nil(t, w.volume(same).Doubt)
	require.Error(t, fsmtest.Propose(w, volumes.VolumeRecover, &volumes.RecoverRequest{Action: w.action(same),
		HostID: w.volume(same).Engine}))
	require.Equal(t, volumes.Error, w.volume(newer).Status)

	chosen := w.volume(newer).Copies[1].HostID
	commit(w.world, volumes.VolumeRecover, &volumes.RecoverRequest{Action: w.action(newer), HostID: chosen})
	v := w.volume(newer)
	require.Equal(t, []any{volumes.Available, []structs.HostID{chosen}}, []any{v.Status, v.InSync()})
	require.GreaterOrEqual(t, v.Generation, state.IndexOffset(w.state()))
}

func TestEvacuationNeedsTheDataOfAllVolumes(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 2, 1)
	id, root := w.bootFromVolume()
	w.rest()
	w.down(w.volume(root).Engine)
	_, err := w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "no host that is up has the data of its volume "+string(root))
}

func TestRefusedEvacuationLeavesAResizeOpen(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 2, 1)
	id, root := w.bootFromVolume()
	w.rest()
	_, err := w.start(id, instances.OpMigrate)
	require.NoError(t, err)
	w.rest()
	host := instances.GetInstance(w.state(), id).HostID
	w.down(w.volume(root).Copies[0].HostID)
	w.down(host)
	w.confirmOff(host)
	_, err = w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "no host that is up has the data of its volume")
	require.Equal(t, instances.VMResized, instances.GetInstance(w.state(), id).VM)
}

func TestRestoredVolumeThatHasMovedSince(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 2, 1)
	stayed, moved := w.newVolume(), w.newVolume()
	w.rest()
	w.restore(t)
	for id, generation := range []uint64{9, 0} {
		v := w.volume([]structs.VolumeID{stayed, moved}[id])
		require.NoError(t, w.stores.Report(v.Engine, &volumes.ReportRequest{Outcomes: []volumes.Outcome{
			{VolumeID: v.ID, Verified: true, Generation: generation}}}))
	}
	require.Nil(t, w.volume(stayed).Doubt)
	require.Greater(t, w.volume(stayed).Generation, uint64(9))
	require.Less(t, w.volume(moved).Generation, uint64(9), "the host that has the data would obey a removal")

	now := w.volume(stayed).Engine
	commit(w.world, volumes.VolumeRecover, &volumes.RecoverRequest{Action: w.action(moved), HostID: now})
	require.Equal(t, []volumes.Copy{{HostID: now}}, w.volume(moved).Copies)
}

func (w *storageWorld) newType(id structs.VolumeTypeID, specs map[string]string) {
	commit(w.world, volumes.TypeCreate, &volumes.TypeRequest{ID: id,
		Changes: volumes.TypeChanges{Name: string(id), ExtraSpecs: volumes.MapEdit{Set: specs}}})
}

func TestRestoreKeepsTheRootVolumeOfABuild(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 1, 1)
	_, root := w.bootFromVolume()
	w.schedule()
	require.NoError(t, w.stores.Finish())
	w.restore(t) // the backup is from here; the guest has run and written since
	require.Equal(t, volumes.InUse, w.volume(root).Status)
}

func TestRetypeKeepsTheCopyThatIsUp(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 2, 2)
	id, _ := w.bootFromVolume()
	w.rest()
	guest := instances.GetInstance(w.state(), id).HostID
	s := w.spec()
	s.Hints.Avoid = []structs.HostID{guest}
	commit(w.world, volumes.VolumeCreate, &volumes.CreateRequest{Spec: *s})
	w.rest()
	require.NoError(t, w.attach(id, s.ID))
	w.rest()
	require.NoError(t, w.detach(id, s.ID))
	w.rest()
	w.down(w.volume(s.ID).Copies[0].HostID)
	w.newType("single", map[string]string{volumes.SpecCopies: "1"})
	_ = fsmtest.Propose(w, volumes.VolumeRetype, &volumes.RetypeRequest{Action: w.action(s.ID), TypeID: "single"})
	require.Contains(t, w.volume(s.ID).InSync(), guest)
}

func TestDeletionOfAnInstanceWaitsForTheBackupOfItsVolume(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 1, 1)
	id, root := w.bootFromVolume()
	w.rest()
	commit(w.world, volumes.BackupCreate, &volumes.BackupCreateRequest{Action: w.action(root), InUse: true,
		Backup: volumes.Backup{ID: "last"}})
	_, err := w.start(id, instances.OpDelete)
	require.NoError(t, err)
	for w.work() {
	}
	w.rest()
	require.Nil(t, w.volume(root))
	require.Equal(t, volumes.Available, volumes.GetBackup(w.state(), "last").Status)
}

func TestSharedVolumeOutlivesTheHostOfItsEngine(t *testing.T) {
	t.Parallel()
	w := newStorageWorld(t, 2, 2)
	one, _ := w.bootFromVolume()
	w.rest()
	host := func(id structs.InstanceID) structs.HostID { return instances.GetInstance(w.state(), id).HostID }
	two, _ := w.bootFromVolume()
	w.rest()
	if host(two) == host(one) {
		_, err := w.start(two, instances.OpLiveMigrate)
		require.NoError(t, err)
		w.rest()
	}
	require.NotEqual(t, host(one), host(two))
	w.newType("shared", map[string]string{volumes.SpecMultiattach: "<is> True"})
	s := w.spec()
	s.TypeID = "shared"
	commit(w.world, volumes.VolumeCreate, &volumes.CreateRequest{Spec: *s})
	for _, id := range []structs.InstanceID{one, two} {
		w.rest()
		require.NoError(t, w.attach(id, s.ID))
	}
	w.rest()
	dead := w.volume(s.ID).Engine
	w.down(dead)
	require.NotEqual(t, dead, w.volume(s.ID).Engine)
}

func TestVolumeStatusInEachState(t *testing.T) {
	t.Parallel()
	for vm, kind := range map[instances.VMState]instances.OperationKind{instances.VMActive: instances.OpHardReboot,
		instances.VMPaused: instances.OpPause, instances.VMStopped: instances.OpStop,
		instances.VMResized: instances.OpMigrate, instances.VMSoftDeleted: instances.OpSoftDelete,
		instances.VMShelved: instances.OpShelve, instances.VMShelvedOffloaded: instances.OpShelve} {
		w := newStorageWorld(t, 2, 1)
		id, v := w.mustCreate(1)[0], w.newVolume()
		w.rest()
		if vm == instances.VMShelved {
			commit(w.world, commands.OperationCreate, &instances.OperationCreateRequest{Operation: instances.Operation{
				ID: "shelve", InstanceID: id, Kind: kind, Args: instances.OperationArgs{OffloadAfter: -1}}})
		} else {
			w.mustStart(id, kind)
		}
		w.rest()
		require.Equal(t, vm, instances.GetInstance(w.state(), id).VM)
		reaches := func(want volumes.Status, err error) {
			t.Helper()
			require.NoError(t, err, vm)
			w.rest()
			require.Equal(t, want, w.volume(v).Status, vm)
		}
		reaches(volumes.InUse, w.attach(id, v))
		reaches(volumes.InUse, fsmtest.Propose(w, volumes.VolumeExtend,
			&volumes.ExtendRequest{Action: w.action(v), SizeGiB: 2, InUse: true}))
		reaches(volumes.Available, w.detach(id, v))
		if vm == instances.VMShelvedOffloaded {
			reaches(volumes.InUse, w.attach(id, v))
			_, err := w.start(id, instances.OpUnshelve)
			reaches(volumes.InUse, err)
			require.Len(t, volumes.DiskOf(w.state(), id, v).Disk.Hosts, 1)
			_, err = w.start(id, instances.OpShelve)
			reaches(volumes.Reserved, err)
		}
	}
}

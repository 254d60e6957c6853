package hyperv

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func (l *lab) parents() []string {
	entries, err := os.ReadDir(l.d.host.parentsDir())
	require.NoError(l.t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// TestContentSurvives follows the bytes of an image through the parent, the child and a snapshot.
func TestContentSurvives(t *testing.T) {
	t.Parallel()
	for from, to := range map[string]string{"vhd": "qcow2", "vhdx": "vhd"} {
		l := newLab(t, simulator.Config{}).start()
		spec, raw, snapshot := l.spec(), filepath.Join(t.TempDir(), "raw"), filepath.Join(t.TempDir(), "a,b c")
		require.NoError(t, os.WriteFile(raw, bytes.Repeat([]byte("content!"), 1<<19), 0o600))
		spec.Image, spec.RootGiB = l.storage.newImage(t, from), 0
		require.NoError(t, l.d.host.convert(l.ctx(), raw, "raw", spec.Image.Path, from))
		l.create(withKeys(spec, "hw_firmware_type=uefi")) // which boots no VHD
		require.NoError(t, l.d.Snapshot(l.ctx(), &driver.SnapshotRequest{InstanceRef: *next(spec), Path: snapshot,
			Format: to}))
		qemuImg(t, "compare", "-f", "raw", "-F", qemuFormats[to], raw, snapshot)
		left, err := os.ReadDir(filepath.Dir(snapshot))
		require.NoError(t, err)
		require.Len(t, left, 1)
	}
}

func TestParents(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	h := l.d.host
	first, second, unshelved := l.create(l.spec()), l.create(l.spec()), l.spec()
	unshelved.Image = l.storage.newImage(t, "vhdx")
	unshelved.Image.Properties = map[string]string{"instance_uuid": unshelved.InstanceID}
	l.create(unshelved)
	other := *first.Image
	other.DiskFormat = "raw"
	require.NotEqual(t, parentOf(first.Image), parentOf(&other))
	require.Len(t, l.parents(), 1, "two guests share one, and the snapshot of a shelved instance needs none")
	qemuImg(t, "check", "-f", "vhdx", h.parentFile(l.parents()[0]))
	size, err := h.diskSize(l.ctx(), l.guest(first).file(l.guest(first).record.Drives[0].File))
	require.NoError(t, err)
	require.EqualValues(t, 1<<30, size)

	prune := func(keep time.Duration) int {
		require.NoError(t, h.pruneParents(l.ctx(), keep))
		require.NoError(t, h.pruneParents(l.ctx(), keep))
		return len(l.parents())
	}
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(first), DestroyDisks: true}))
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(second)}))
	require.Equal(t, 1, prune(0), "a disk without a virtual machine needs its parent")
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(second), DestroyDisks: true}))
	require.Equal(t, 1, prune(time.Hour))
	require.Equal(t, 0, prune(0))
}

func TestImageIsACD(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec, cd := l.spec(), &driver.Image{Path: l.spec().ConfigDrivePath, Format: "iso", DiskFormat: "iso", SHA512: "cd"}
	spec.Image = cd
	l.requireAsRecorded(l.create(spec))
	require.Len(t, l.guest(spec).record.Drives, 3, "an empty disk, the image and the config drive")
	require.Equal(t, []any{uint64(2), uint64(1), uint64(3), uint64(0)}, l.values(spec, settingsClass)[0]["BootOrder"])
	spec.InstanceRef = *next(spec)
	require.NoError(t, l.d.Rescue(l.ctx(), spec))
	require.Equal(t, []any{uint64(1), uint64(2), uint64(3), uint64(0)}, l.values(spec, settingsClass)[0]["BootOrder"])
}

func TestRescueBootsItsDisk(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"", "hw_firmware_type=uefi"} {
		l := newLab(t, simulator.Config{}).start()
		spec := l.create(withKeys(l.spec(), keys))
		bootsFrom := func() string {
			g := l.guest(spec)
			s, err := g.readStorage(l.ctx())
			require.NoError(t, err)
			if keys == "" {
				return filepath.Base(s.bays[place{IDE: true}].source())
			}
			for _, b := range s.bays {
				source, err := first(associated[object](l.ctx(), g.host, b.drive.Path, "Msvm_LogicalIdentity", ""))
				if require.NoError(t, err); source.Path.Is(g.vm.setting.BootSourceOrder[0]) {
					return filepath.Base(b.source())
				}
			}
			return ""
		}
		root := bootsFrom()
		require.Regexp(t, "^root-", root)
		spec.InstanceRef = *next(spec)
		require.NoError(t, l.d.Rescue(l.ctx(), spec))
		require.Regexp(t, "^rescue-", bootsFrom())
		require.NoError(t, l.d.Unrescue(l.ctx(), next(spec)))
		require.Equal(t, root, bootsFrom())
		l.requireAsRecorded(spec)
	}
}

// TestOperatorsCheckpoint wants that the driver neither removes nor bypasses a checkpoint that it has not made.
func TestOperatorsCheckpoint(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.create(l.spec())
	g := l.guest(spec)
	require.NoError(t, g.do(l.ctx(), snapshotService, "CreateSnapshot",
		wmi.Values{"AffectedSystem": g.vm.Path, "SnapshotType": uint16(2)}))
	require.NoError(t, l.reboot(spec))
	s, err := g.readStorage(l.ctx())
	require.NoError(t, err)
	require.Equal(t, ".avhdx", filepath.Ext(s.bays[place{IDE: true}].source()))
	spec.InstanceRef = *next(spec)
	require.ErrorContains(t, second(l.d.Rebuild(l.ctx(), spec)), "has the checkpoint")
	require.Equal(t, driver.PowerRunning, l.inspect(spec).Power)
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(spec), DestroyDisks: true}))
	l.requireEmpty()
}

func TestCheckpointOfALostAnswer(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{Delay: 20 * time.Millisecond}).start()
	spec := l.create(l.spec())
	l.sim.Inject(simulator.Fault{Kind: simulator.AnswerLost, Method: "CreateSnapshot"})
	req := &driver.SnapshotRequest{InstanceRef: *next(spec), Path: filepath.Join(t.TempDir(), "s"), Format: "vhdx"}
	require.ErrorIs(t, l.d.Snapshot(l.ctx(), req), driver.ErrUnavailable)
	require.ErrorContains(t, l.d.Snapshot(l.ctx(), req), "has the checkpoint", "nothing shows whose it is")
	l.deleteCheckpoint(spec)
	require.NoError(t, l.d.Snapshot(l.ctx(), req))
	l.requireAsRecorded(spec)
}

func TestDamage(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.create(l.spec())
	g := l.guest(spec)
	require.NoError(t, os.Remove(g.parentFile(l.parents()[0])))
	require.Contains(t, l.inspect(spec).Damage, "parent")
	require.ErrorIs(t, l.reboot(spec), driver.ErrConflict)
	require.NoError(t, second(l.d.Recover(l.ctx(), spec)))
	require.NoError(t, l.reboot(spec), "the new parent fits the old child")
	require.NoError(t, os.WriteFile(g.file(recordFile), []byte("{"), 0o600))
	list, err := l.d.List(l.ctx())
	require.NoError(t, err)
	require.Equal(t, driver.PowerRunning, list[0].Power)
	require.Contains(t, list[0].Damage, "its record is damaged")
	require.NoError(t, second(l.d.Recover(l.ctx(), spec)))
	l.stop(spec)
	require.ErrorContains(t, l.d.Start(l.ctx(), next(spec)), recordFile)
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(spec), DestroyDisks: true}))
	l.requireEmpty()
}

func TestRebuildErasesLocalDisks(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.spec()
	spec.EphemeralGiB, spec.SwapMiB, spec.MachineType = 1, 8, "hyperv-gen2"
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	old := l.guest(l.create(spec))
	require.Equal(t, 2, old.record.Hardware.Generation, "an unshelved disk needs its firmware")
	spec.InstanceRef = *next(spec)
	st, err := l.d.Rebuild(l.ctx(), spec)
	require.NoError(t, err)
	require.Equal(t, "hyperv-gen1", st.MachineType)
	require.Len(t, l.guest(spec).record.Drives, 4)
	for _, d := range old.record.Drives {
		require.Equal(t, d.Role == roleConfig, exists(old.file(d.File)), d.Role)
	}
}

// TestCheckpointOfAKilledSnapshot wants it merged by whatever comes next, or else by the sweep.
func TestCheckpointOfAKilledSnapshot(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(*lab, *driver.InstanceSpec) error{
		"reboot": (*lab).reboot,
		"sweep":  func(l *lab, _ *driver.InstanceSpec) error { return l.d.host.tidyGuests(l.ctx(), &lastUse{}, 0) },
		"detach": func(l *lab, spec *driver.InstanceSpec) error {
			return l.d.DetachVolume(l.ctx(), &driver.VolumeRequest{InstanceRef: *next(spec), Volume: spec.Volumes[0]})
		},
	} {
		l := newLab(t, simulator.Config{}).start()
		spec := l.spec()
		spec.Volumes = []driver.Volume{l.storage.smb(t)}
		g := l.guest(l.create(spec))
		require.NoError(t, g.createCheckpoint(l.ctx(), false))
		require.NoError(t, next(l, spec), name)
		left, _ := filepath.Glob(filepath.Join(l.storage.dir, "*.avhdx"))
		require.Empty(t, left, name)
		l.requireAsRecorded(spec)
	}
}

func TestInstancesDirStaysWithItsGuests(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.create(l.spec())
	l.config["instances_dir"] = t.TempDir()
	moved := &driver.Configuration{Settings: l.settings(), DataDir: l.dataDir}
	require.ErrorContains(t, l.d.Configure(l.ctx(), moved), "has 1 instances")
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(spec), DestroyDisks: true}))
	require.NoError(t, l.d.Configure(l.ctx(), moved))
}

func TestSnapshotWithoutIntegrationServices(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		for _, volumes := range [][]driver.Volume{nil, {l.storage.lun("a", 1)}} {
			spec := l.spec()
			spec.Volumes = volumes
			l.sim.SetGuest(namePrefix+spec.InstanceID, simulator.NoIntegrationServices)
			req := &driver.SnapshotRequest{InstanceRef: *next(l.create(spec)), Path: filepath.Join(t.TempDir(), "s"),
				Format: "vhdx"}
			require.NoError(t, l.d.Snapshot(l.ctx(), req))
			req.Quiesce = true
			require.ErrorContains(t, l.d.Snapshot(l.ctx(), req), "integration services")
			l.requireAsRecorded(spec)
			l.destroy(spec)
		}
	})
}

func TestBackupDuringASnapshotKeepsItsCheckpoint(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec := l.spec()
		spec.Volumes = []driver.Volume{l.storage.lun("a", 1)}
		g := l.guest(l.create(spec))
		require.NoError(t, g.createCheckpoint(l.ctx(), false))
		backup := wmi.Settings{Class: "Msvm_VirtualSystemSnapshotSettingData",
			Values: wmi.Values{"ConsistencyLevel": uint8(2), "IgnoreNonSnapshottableDisks": true}}
		require.NoError(t, g.do(l.ctx(), snapshotService, "CreateSnapshot",
			wmi.Values{"AffectedSystem": g.vm.Path, "SnapshotType": uint16(32768), "SnapshotSettings": backup}))
		for range 2 {
			require.ErrorContains(t, g.withoutCheckpoints(l.ctx()), "has the checkpoint")
		}
		left, err := list[object](l.ctx(), g.host, settingsClass,
			begins("VirtualSystemType", "Microsoft:Hyper-V:Snapshot:"))
		require.NoError(t, err)
		require.Len(t, left, 1)
	})
}

func TestReserveIsKept(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	h, scratch := l.d.host, t.TempDir()
	spec := l.create(l.spec())
	nearlyFull := func() diskspace.Space { return diskspace.Space{Total: 100 << 30, Free: 1 << 30} }
	defer diskspace.Pretend(h.cfg.InstancesDir, nearlyFull)()
	defer diskspace.Pretend(scratch, nearlyFull)()

	f := h.fingerprint(l.ctx(), &driver.Fingerprint{})
	require.True(t, f.Healthy, "the agent must go on reconciling the guests")
	require.Contains(t, f.HealthDescription, "less than 2048 MiB free")
	require.Contains(t, f.Checks, driver.HostCheck{Name: diskCheck, Blocks: driver.AbilityInstances,
		Text: h.cfg.InstancesDir + " has less than 2048 MiB free: enlarge its volume or delete files"})
	other := l.spec()
	other.Image = l.storage.newImage(t, "vhd")
	_, err := l.d.Create(l.ctx(), other)
	require.ErrorIs(t, err, driver.ErrExhausted)
	require.ErrorIs(t, h.copyIn(l.ctx(), other.Image.Path, filepath.Join(scratch, "cd")), driver.ErrExhausted)
	require.ErrorIs(t, l.d.Snapshot(l.ctx(), &driver.SnapshotRequest{InstanceRef: *next(spec), Format: "vhdx",
		Path: filepath.Join(scratch, "snapshot")}), driver.ErrExhausted)

	require.NoError(t, l.d.Stop(l.ctx(), &driver.StopRequest{InstanceRef: *next(spec)}))
	_, err = l.d.ExportDisks(l.ctx(), &driver.MigrateRequest{InstanceRef: *next(spec), DiskDir: scratch})
	require.NoError(t, err, "a move away from the host may use the reserve")
}

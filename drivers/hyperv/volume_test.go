package hyperv

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// requireOwnDisks wants each iSCSI drive of a guest on the disk that its volume is at present.
func (l *lab) requireOwnDisks(spec *driver.InstanceSpec) {
	l.t.Helper()
	g := l.guest(spec)
	s, err := g.readStorage(l.ctx())
	require.NoError(l.t, err)
	for _, d := range g.record.Drives {
		if d.Volume != nil && d.Volume.ISCSI != nil {
			disk, err := g.connectLUN(l.ctx(), d.Volume)
			require.NoError(l.t, err)
			require.True(l.t, disk.Is(wmi.Path(s.bays[d.place].source())))
		}
	}
}

// TestVolumesAfterAPowerCut starts guests in another order, so that their disks get each other's numbers.
func TestVolumesAfterAPowerCut(t *testing.T) {
	t.Parallel()
	testtool.Slow(t) // Hyper-V refuses the resume for six seconds
	l := newLab(t, simulator.Config{}).start()
	var specs []*driver.InstanceSpec
	for _, target := range []string{"a", "b", "c"} {
		spec := l.spec()
		spec.Volumes = []driver.Volume{l.storage.lun(target, 1), l.storage.smb(t), l.storage.lun(target, 2)}
		specs = append([]*driver.InstanceSpec{l.create(spec)}, specs...)
	}
	require.NoError(t, l.d.Suspend(l.ctx(), next(specs[0])))
	l.sim.PowerCut()
	l.start()
	require.ErrorContains(t, l.d.Start(l.ctx(), next(specs[1])), "password")
	for _, spec := range specs {
		require.NoError(t, second(l.d.Recover(l.ctx(), spec)))
		if spec == specs[0] { // it must not run on the disks that have its old numbers
			require.ErrorContains(t, l.d.Resume(l.ctx(), next(spec)), "hard reboot")
		}
		require.NoError(t, l.reboot(spec))
		l.requireOwnDisks(spec)
	}
	require.NoError(t, filepath.WalkDir(l.dataDir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && filepath.Ext(path) != ".vhdx" {
			content, _ := os.ReadFile(path)
			require.NotContains(t, string(content), "secret-of", path)
		}
		return err
	}))
}

func TestSessionOutlivesItsOtherLUN(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	one, other := l.spec(), l.spec()
	one.Volumes, other.Volumes = []driver.Volume{l.storage.lun("a", 1)}, []driver.Volume{l.storage.lun("a", 2)}
	l.create(one)
	l.create(other)
	require.NoError(t, l.d.Destroy(l.ctx(), &driver.DestroyRequest{InstanceRef: *next(one), DestroyDisks: true}))
	require.Len(t, l.sim.Sessions(), 1)
	require.NoError(t, l.d.DetachVolume(l.ctx(), &driver.VolumeRequest{InstanceRef: *next(other),
		Volume: other.Volumes[0]}))
	require.Empty(t, l.sim.Sessions())
}

func TestRefusedLogins(t *testing.T) {
	t.Parallel()
	for policy, want := range map[uint16]string{1: "NewDiskPolicy", 2: "authentication failure"} {
		l := newLab(t, simulator.Config{NewDiskPolicy: policy}).start()
		spec, v := l.create(l.spec()), l.storage.lun("a", 1)
		v.ISCSI.Password = "another-secret"
		request := &driver.VolumeRequest{InstanceRef: *next(spec), Volume: v}
		_, err := l.d.AttachVolume(l.ctx(), request)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
		require.NoError(t, l.d.DetachVolume(l.ctx(), request))
		l.requireAsRecorded(spec)
	}
}

func TestExtendOnAShare(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.spec()
	spec.Volumes = []driver.Volume{l.storage.smb(t)}
	require.NoError(t, l.d.ExtendVolume(l.ctx(), &driver.ExtendVolumeRequest{InstanceRef: *next(l.create(spec)),
		VolumeID: spec.Volumes[0].ID, SizeBytes: 1 << 30}))
	require.Contains(t, string(qemuImg(t, "info", filepath.Join(l.storage.dir, spec.Volumes[0].SMB.File))), "1 GiB")
}

func TestVolumeOfAnotherInitiator(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec := l.spec()
	spec.Volumes = []driver.Volume{l.storage.lun("a", 1)}
	spec.Volumes[0].ISCSI.Initiator = "iqn.2026-01.cloud.kilonova:host"
	require.ErrorContains(t, second(l.d.Create(l.ctx(), spec)), "start the service MSiSCSI")
}

func TestOperatorsDeadSessionStays(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec := l.spec()
		spec.Volumes = []driver.Volume{l.storage.lun("a", 1)}
		l.create(spec)
		require.NoError(t, os.Remove(l.d.host.targetNote(spec.Volumes[0].ISCSI.IQN)))
		l.sim.CutStorage()
		err := l.d.Reboot(t.Context(), &driver.RebootRequest{InstanceRef: *next(spec), Type: driver.RebootHard})
		require.ErrorContains(t, err, "has no connection")
		l.destroy(spec)
		require.Len(t, l.sim.Sessions(), 1)
	})
}

func TestDeadSessionsAreReplaced(t *testing.T) { onVirtualTime(t, testDeadSessionsAreReplaced) }

func testDeadSessionsAreReplaced(t *testing.T, l *lab) {
	one, other := l.spec(), l.spec()
	one.Volumes = []driver.Volume{l.storage.lun("a", 1), l.storage.smb(t)}
	other.Volumes = []driver.Volume{l.storage.lun("a", 2)}
	l.create(one)
	l.sim.CutStorage()
	cut := time.Now()
	require.NoError(t, l.reboot(one))
	require.Greater(t, time.Since(cut), reconnectTimeout, "Windows may reconnect first")
	require.True(t, l.d.host.checkISCSI(l.ctx()).Passed)
	require.Len(t, l.sim.Sessions(), 1)

	l.create(other)
	l.sim.CutStorage() // Windows keeps this session for the guest that runs
	for _, spec := range []*driver.InstanceSpec{one, other} {
		require.Contains(t, l.d.host.checkISCSI(l.ctx()).Text, spec.InstanceID)
		require.NoError(t, l.reboot(spec))
		l.requireOwnDisks(spec)
		l.destroy(spec)
	}
	l.requireEmpty()
}

func TestDiscoveryNeedsCHAP(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{DiscoveryCHAP: true}).start()
	for range 2 { // the second finds the static target
		spec := l.spec()
		spec.Volumes = []driver.Volume{l.storage.lun("a", 1)}
		l.requireOwnDisks(l.create(spec))
		l.destroy(spec)
	}
}

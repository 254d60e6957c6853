package conformance

import (
	"path/filepath"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// volume returns a volume that is not bootable.
func (s *session) volume() driver.Volume {
	v := s.h.Volume(s.tb)
	v.BootIndex = -1
	return v
}

func checkVolumes(s *session) {
	spec := s.spec(true)
	spec.Volumes = []driver.Volume{s.volume()}
	s.liveWithVolumes(spec, spec.Image)
}

func checkRootVolume(s *session) {
	spec, root := s.spec(true), s.volume()
	image := spec.Image
	root.BootIndex = 0
	spec.Image, spec.RootGiB = nil, 0
	spec.Volumes = []driver.Volume{root, s.volume()}
	s.liveWithVolumes(spec, image)
}

// liveWithVolumes takes a guest through its life. Each step begins and ends with a running guest.
func (s *session) liveWithVolumes(spec *driver.InstanceSpec, rescueImage *driver.Image) {
	s.createAs(spec)
	s.wantVolumes(spec, "Create")
	for _, step := range []struct {
		method string
		run    func(*driver.InstanceSpec)
	}{
		{"AttachVolume", s.changeVolumesWhileStopped},
		{"Redefine", s.replaceVolume},
		{"Suspend", s.suspendAndResume},
		{"Snapshot", s.snapshotWithVolumes},
		{"Rescue", func(spec *driver.InstanceSpec) { s.rescueWithVolumes(spec, rescueImage) }},
		{"Rebuild", s.rebuildWithVolumes},
		{"Resize", s.resizeWithVolumes},
		{"ExportDisks", s.moveWithVolumes},
	} {
		if s.has(step.method) {
			step.run(spec)
			s.wantVolumes(spec, step.method)
		}
	}
	if s.h.lacks(Redefine) == "" {
		require.NoError(s, s.d.Destroy(s.call(), &driver.DestroyRequest{InstanceRef: *again(spec)}))
		s.restart()
		_, err := s.d.Recover(s.call(), present(spec))
		require.NoError(s, err, "Recover of a guest without a definition")
		require.NoError(s, s.d.Start(s.call(), again(spec)))
		s.wantVolumes(spec, "Recover")
	}
	if s.has("LiveMigrate") && s.h.lacks(LiveMigration) == "" {
		peer := newSessionFor(s.tester, s.tb, s.h.Peer(s.tb))
		peer.made = append(peer.made, spec.InstanceID)
		s.migrate(peer, spec, driver.PowerRunning)
		peer.wantVolumes(spec, "LiveMigrate")
	}
}

// present returns the spec of a new operation that makes no disk.
func present(spec *driver.InstanceSpec) *driver.InstanceSpec {
	next := *spec
	next.InstanceRef, next.Image = *again(spec), nil
	return &next
}

// wantVolumes wants a running guest with the devices of its spec, and no others.
func (s *session) wantVolumes(spec *driver.InstanceSpec, after string) {
	s.Helper()
	var want, got []string
	for _, v := range spec.Volumes {
		want = append(want, v.ID)
	}
	for _, nic := range spec.Interfaces {
		want = append(want, nic.ID)
	}
	for _, device := range s.wantPower(spec.InstanceID, driver.PowerRunning).Devices {
		got = append(got, device.ID)
	}
	require.ElementsMatch(s, want, got, "the devices after %s", after)
}

func (s *session) changeVolumesWhileStopped(spec *driver.InstanceSpec) {
	require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	last := len(spec.Volumes) - 1
	old, added := spec.Volumes[last], s.volume()
	for range 2 {
		_, err := s.d.AttachVolume(s.call(), &driver.VolumeRequest{InstanceRef: *again(spec), Volume: added})
		require.NoError(s, err, "AttachVolume to a stopped guest")
		require.NoError(s, s.d.DetachVolume(s.call(), &driver.VolumeRequest{InstanceRef: *again(spec),
			Volume: driver.Volume{ID: old.ID}}), "DetachVolume from a stopped guest")
	}
	spec.Volumes[last] = added
	if s.has("ExtendVolume") {
		extend := func(id string) error {
			return s.d.ExtendVolume(s.call(), &driver.ExtendVolumeRequest{InstanceRef: *again(spec), VolumeID: id,
				SizeBytes: 1 << 30})
		}
		require.NoError(s, extend(added.ID), "ExtendVolume of a stopped guest")
		require.ErrorIs(s, extend(old.ID), driver.ErrNotFound, "ExtendVolume of a detached volume")
	}
	require.NoError(s, s.d.Start(s.call(), again(spec)))
}

// renewVolume puts a new volume in the place of the spec's last one.
func (s *session) renewVolume(spec *driver.InstanceSpec) {
	spec.Volumes = append(slices.Clone(spec.Volumes[:len(spec.Volumes)-1]), s.volume())
}

func (s *session) replaceVolume(spec *driver.InstanceSpec) {
	s.renewVolume(spec)
	require.NoError(s, s.d.Redefine(s.call(), present(spec)))
	require.NoError(s, s.d.Reboot(s.call(), rebootReq(again(spec), driver.RebootHard, 0)))
}

func (s *session) suspendAndResume(spec *driver.InstanceSpec) {
	require.NoError(s, s.d.Suspend(s.call(), again(spec)))
	require.NoError(s, s.d.Resume(s.call(), again(spec)))
}

func (s *session) snapshotWithVolumes(spec *driver.InstanceSpec) {
	err := s.d.Snapshot(s.call(), &driver.SnapshotRequest{InstanceRef: *again(spec),
		Path: filepath.Join(s.tb.TempDir(), "disk"), Format: s.diskFormat()})
	if spec.RootVolume() != nil {
		require.ErrorIs(s, err, driver.ErrConflict, "Snapshot of a guest without a root disk")
		return
	}
	require.NoError(s, err, "Snapshot of a guest with volumes")
}

func (s *session) rescueWithVolumes(spec *driver.InstanceSpec, image *driver.Image) {
	rescue := present(spec)
	rescue.Image = image
	require.NoError(s, s.d.Rescue(s.call(), rescue))
	s.wantVolumes(spec, "Rescue")
	require.NoError(s, s.d.Unrescue(s.call(), again(spec)))
}

func (s *session) rebuildWithVolumes(spec *driver.InstanceSpec) {
	s.renewVolume(spec)
	spec.InstanceRef = *again(spec)
	_, err := s.d.Rebuild(s.call(), spec)
	require.NoError(s, err)
}

func (s *session) resizeWithVolumes(spec *driver.InstanceSpec) {
	require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	bigger := present(spec)
	bigger.MemoryMiB, bigger.SwapMiB = spec.MemoryMiB+64, spec.SwapMiB+1
	require.NoError(s, s.d.Resize(s.call(), bigger))
	if s.has("RevertResize") {
		bigger.MemoryMiB, bigger.SwapMiB = spec.MemoryMiB, spec.SwapMiB
		require.NoError(s, s.d.RevertResize(s.call(), bigger))
	}
	require.NoError(s, s.d.Start(s.call(), again(spec)))
}

func (s *session) moveWithVolumes(spec *driver.InstanceSpec) {
	require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	dir := s.tb.TempDir()
	_, err := s.d.ExportDisks(s.call(), &driver.MigrateRequest{InstanceRef: *again(spec), DiskDir: dir})
	require.NoError(s, err)
	require.NoError(s, s.d.Destroy(s.call(), &driver.DestroyRequest{InstanceRef: *again(spec), DestroyDisks: true}))
	spec.Generation++
	s.renewVolume(spec)
	moved := present(spec)
	require.NoError(s, s.d.ImportDisks(s.call(), &driver.MigrateRequest{InstanceRef: moved.InstanceRef, Spec: moved,
		DiskDir: dir}))
	require.NoError(s, s.d.Start(s.call(), again(spec)))
}

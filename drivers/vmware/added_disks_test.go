package vmware

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmware/govmomi/find"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// addedFile is outside the VM's directory, all of which the simulator deletes with the VM.
const addedFile = "[LocalDS_0] added.vmdk"

// addDisk adds addedFile to a guest as an administrator does, at the first free unit.
func (l *lab) addDisk(id string) {
	vm, _ := l.vm(id)
	l.addDiskTo(vm)
}

func (l *lab) addDiskTo(vm *object.VirtualMachine) {
	devices, err := vm.Device(l.ctx)
	require.NoError(l.t, err)
	controller, err := devices.FindDiskController("scsi")
	require.NoError(l.t, err)
	added := devices.CreateDisk(controller, reference{}, addedFile)
	added.CapacityInKB, added.Backing.(*types.VirtualDiskFlatVer2BackingInfo).Datastore = 1024, nil
	require.NoError(l.t, vm.AddDevice(l.ctx, added))
}

func (l *lab) forgetUUIDs(d *Driver, spec *driver.InstanceSpec) {
	require.NoError(l.t, d.change(l.ctx, next(spec), func(g *guest) error {
		g.DiskUUIDs = nil
		return g.reconfigure(l.ctx, types.VirtualMachineConfigSpec{})
	}))
}

func TestLooksImported(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		file string
		unit int32
		mib  int64
		want bool
	}{
		{"i-0123abcd", 0, 1024, true},
		{"i-0123abcd-000002", 0, 1024, true},
		{"i-0123abcd_1", 1, 64, true},
		{"i-0123abcd_1", 1, 1024, false},
		{"i-0123abcd_1", 0, 1024, false},
		{"i-0123abcd_2", 1, 1, false},
		{"other-0123abcd", 0, 1024, false},
	} {
		backing := &types.VirtualDiskFlatVer2BackingInfo{}
		backing.FileName = "[store] folder/" + c.file + ".vmdk"
		disk := &types.VirtualDisk{CapacityInKB: c.mib << 10,
			VirtualDevice: types.VirtualDevice{UnitNumber: &c.unit, Backing: backing}}
		require.Equal(t, c.want, record{Instance: "i"}.looksImported(disk), c)
	}
}

func TestAddedDisksAreKept(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*lab, *Driver, *driver.InstanceSpec){
		"snapshot of a stopped guest": func(l *lab, d *Driver, spec *driver.InstanceSpec) {
			l.addDisk(spec.InstanceID)
			require.NoError(l.t, d.Stop(l.ctx, &driver.StopRequest{InstanceRef: next(spec)}))
			require.NoError(l.t, d.Snapshot(l.ctx, &driver.SnapshotRequest{InstanceRef: next(spec), Format: "vmdk",
				Path: filepath.Join(l.t.TempDir(), "root")}))
		},
		"replaced by a new guest": func(l *lab, d *Driver, spec *driver.InstanceSpec) {
			require.NoError(l.t, d.Destroy(l.ctx, &driver.DestroyRequest{InstanceRef: next(spec)}))
			l.addDisk(spec.InstanceID)
			spec.InstanceRef = next(spec)
			l.create(d, spec)
		},
		"in the place of the driver's disk": func(l *lab, _ *Driver, spec *driver.InstanceSpec) {
			vm, _ := l.vm(spec.InstanceID)
			require.NoError(l.t, vm.RemoveDevice(l.ctx, false, l.devices(spec.InstanceID, &types.VirtualDisk{})...))
			l.addDisk(spec.InstanceID)
		},
		"guest of an earlier release": func(l *lab, d *Driver, spec *driver.InstanceSpec) {
			l.destroy(d, spec)
			spec.InstanceRef, spec.Image.SHA512 = next(spec), ""
			l.forgetUUIDs(d, l.create(d, spec))
			l.addDisk(spec.InstanceID)
		},
		"record without UUIDs": func(l *lab, d *Driver, spec *driver.InstanceSpec) {
			l.forgetUUIDs(d, spec)
			l.addDisk(spec.InstanceID)
		},
		"in the place of the driver's disk, without UUIDs": func(l *lab, d *Driver, spec *driver.InstanceSpec) {
			l.forgetUUIDs(d, spec)
			vm, _ := l.vm(spec.InstanceID)
			require.NoError(l.t, vm.RemoveDevice(l.ctx, false, l.devices(spec.InstanceID, &types.VirtualDisk{})...))
			l.addDisk(spec.InstanceID)
		},
		"in a snapshot of vSphere": func(l *lab, d *Driver, spec *driver.InstanceSpec) {
			vm, _ := l.vm(spec.InstanceID)
			l.Await(vm.CreateSnapshot(l.ctx, "without", "", false, false))
			l.addDisk(spec.InstanceID)
			l.Await(vm.CreateSnapshot(l.ctx, "with", "", false, false))
			require.NoError(l.t, d.change(l.ctx, next(spec), func(g *guest) error { return g.detachAddedDisks(l.ctx) }))
			_, state := l.vm(spec.InstanceID)
			require.Nil(l.t, state.Snapshot)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			d := l.start("c0")
			spec := l.create(d, l.spec())
			prepare(l, d, spec)
			require.NoError(t, d.Destroy(l.ctx, &driver.DestroyRequest{InstanceRef: next(spec), DestroyDisks: true}))
			require.Empty(t, l.VMs())
			store, err := find.NewFinder(l.Admin.Client).Datastore(l.ctx, "/DC0/datastore/LocalDS_0")
			require.NoError(t, err)
			_, err = store.Stat(l.ctx, "added.vmdk")
			require.NoError(t, err)
			require.NoError(t, d.Close()) // ends the writes to the log
			require.Contains(t, l.log.String(), addedFile)
			require.Equal(t, 1, strings.Count(l.log.String(), "keeping a disk"), "the driver's own disk is deleted")
		})
	}
}

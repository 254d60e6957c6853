package vmware

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/vmware/govmomi/nfc"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/drivers/vmware/testvcenter"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/conformance"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const stubborn = "vmware_ostype=" + testvcenter.StubbornOS

// simulator is the program of vCenters.
var simulator string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "vcenter")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	simulator, err = testvcenter.Build(dir)
	if err != nil {
		panic(err)
	}
	m.Run()
}

// lab is a vCenter, and the settings of drivers for it.
type lab struct {
	*testvcenter.VCenter
	t        testing.TB
	ctx      context.Context
	settings map[string]any

	mu  sync.Mutex
	log bytes.Buffer
}

func newLab(t testing.TB) *lab {
	v := testvcenter.Start(t, simulator)
	return &lab{VCenter: v, t: t, ctx: t.Context(), settings: v.Settings()}
}

// json returns the settings with only one cluster.
func (l *lab) json(host string) []byte {
	settings := maps.Clone(l.settings)
	settings["clusters"] = map[string]any{host: l.settings["clusters"].(map[string]any)[host]}
	text, err := json.Marshal(settings)
	require.NoError(l.t, err)
	return text
}

func (l *lab) start(host string) *Driver {
	d := New(hclog.New(&hclog.LoggerOptions{Output: &l.log, Mutex: &l.mu, Level: hclog.Trace})).(*Driver)
	require.NoError(l.t, d.Configure(l.ctx, &driver.Configuration{Settings: l.json(host), DataDir: l.t.TempDir()}))
	l.t.Cleanup(func() { require.NoError(l.t, d.Close()) })
	return d
}

func (l *lab) file(content []byte) string {
	path := filepath.Join(l.t.TempDir(), "file")
	require.NoError(l.t, os.WriteFile(path, content, 0o600))
	return path
}

// spec returns a guest whose image has only the header of a compressed VMDK of 1 MiB.
func (l *lab) spec(properties ...string) *driver.InstanceSpec {
	header := binary.LittleEndian.AppendUint64([]byte("KDMV\x03\x00\x00\x00\x01\x00\x03\x00"), 2048)
	spec := &driver.InstanceSpec{VCPUs: 1, MemoryMiB: 128, RootGiB: 1, PowerOn: true,
		InstanceRef:     driver.InstanceRef{InstanceID: uuid.NewV4().String(), OperationID: "create", Generation: 1},
		Image:           &driver.Image{Format: "vmdk", Path: l.file(append(header, make([]byte, 1004)...))},
		ImageProperties: map[string]string{}}
	spec.Image.SHA512 = "0123456789abcdef"
	for _, p := range properties {
		key, value, _ := strings.Cut(p, "=")
		spec.ImageProperties[key] = value
	}
	return spec
}

func (l *lab) create(d *Driver, spec *driver.InstanceSpec) *driver.InstanceSpec {
	l.t.Helper()
	_, err := d.Create(l.ctx, spec)
	require.NoError(l.t, err)
	return spec
}

// vm returns the only one of an instance.
func (l *lab) vm(id string) (*object.VirtualMachine, mo.VirtualMachine) {
	l.t.Helper()
	vms := slices.DeleteFunc(l.VMs(), func(vm mo.VirtualMachine) bool { return !strings.HasPrefix(vm.Name, id) })
	require.Len(l.t, vms, 1)
	return object.NewVirtualMachine(l.Admin.Client, vms[0].Self), vms[0]
}

func (l *lab) devices(id string, kind types.BaseVirtualDevice) object.VirtualDeviceList {
	_, vm := l.vm(id)
	return object.VirtualDeviceList(vm.Config.Hardware.Device).SelectByType(kind)
}

func port(on string, vlan int) driver.Interface {
	mac := make([]byte, 3)
	_, _ = rand.Read(mac)
	return driver.Interface{ID: uuid.NewV4().String(),
		MAC:        fmt.Sprintf("fa:16:3e:%02x:%02x:%02x", mac[0], mac[1], mac[2]),
		SwitchPort: &driver.SwitchPortInterface{Switch: on, VLAN: vlan}}
}

func next(spec *driver.InstanceSpec) driver.InstanceRef {
	return driver.InstanceRef{InstanceID: spec.InstanceID, OperationID: uuid.NewV4().String(),
		Generation: spec.Generation}
}

func (l *lab) harness(host string) *conformance.Harness {
	return &conformance.Harness{New: New, Config: l.json(host), Timeout: time.Minute, Parallel: 4,
		Spec:         func(testing.TB) *driver.InstanceSpec { return l.spec() },
		StubbornSpec: func(testing.TB) *driver.InstanceSpec { return l.spec(stubborn) },
		Interface:    func(testing.TB) driver.Interface { return port(testvcenter.PortGroup, 0) },
		Peer:         func(testing.TB) *conformance.Harness { return l.harness("c1") },
		PowerOffInside: func(t testing.TB, id string) {
			vms := slices.DeleteFunc(l.VMs(), func(vm mo.VirtualMachine) bool { return vm.Config.Uuid != id })
			require.NoError(t, object.NewVirtualMachine(l.Admin.Client, vms[0].Self).ShutdownGuest(l.ctx))
		}}
}

func TestConformance(t *testing.T) {
	// Go keeps the result of a test until a file changes that the test has looked at.
	require.FileExists(t, "testvcenter/simulator/main.go")
	t.Parallel()
	testtool.Slow(t)
	conformance.Run(t, func(t testing.TB) *conformance.Harness { return newLab(t).harness("c0") })
}

func TestDisksKeepTheirContent(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	l := newLab(t)
	run := func(args ...string) {
		t.Helper()
		out, err := exec.Command("qemu-img", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	root, drive := l.file(bytes.Repeat([]byte("root"), 1<<16)), l.file(bytes.Repeat([]byte("data"), 1<<14))
	spec := l.spec()
	spec.ConfigDrivePath = drive
	run("convert", "-f", "raw", "-O", "vmdk", root, spec.Image.Path) // monolithicSparse
	requireDisks := func(rootGiB int64) {
		t.Helper()
		disks := l.devices(spec.InstanceID, (*types.VirtualDisk)(nil))
		require.Len(t, disks, 2)
		slices.SortFunc(disks, func(a, b types.BaseVirtualDevice) int {
			return int(*a.GetVirtualDevice().UnitNumber - *b.GetVirtualDevice().UnitNumber)
		})
		run("compare", root, l.file(l.Content(disks[0])))
		run("compare", drive, l.file(l.Content(disks[1])))
		padded, err := openDisk(l.file(l.Content(disks[1])))
		require.NoError(t, err)
		require.EqualValues(t, 1<<20, padded.capacity)
		require.Equal(t, rootGiB<<30, disks[0].(*types.VirtualDisk).CapacityInBytes)
	}
	source, target, dir := l.start("c0"), l.start("c1"), t.TempDir()
	l.create(source, spec)
	requireDisks(1)

	vm, _ := l.vm(spec.InstanceID)
	l.Await(vm.CreateSnapshot(l.ctx, snapshotName, "of an interrupted export", false, false))
	l.Await(vm.CreateSnapshot(l.ctx, "backup", "", false, false))
	require.NoError(t, source.Snapshot(l.ctx, &driver.SnapshotRequest{InstanceRef: next(spec), Format: "vmdk",
		Path: dir + "/snapshot"}))
	run("compare", root, dir+"/snapshot")
	_, state := l.vm(spec.InstanceID)
	require.Len(t, state.Snapshot.RootSnapshotList, 1)
	require.Equal(t, "backup", state.Snapshot.RootSnapshotList[0].Name)
	require.Empty(t, state.Snapshot.RootSnapshotList[0].ChildSnapshotList)

	require.NoError(t, source.Stop(l.ctx, &driver.StopRequest{InstanceRef: next(spec)}))
	spec.RootGiB = 2
	move := &driver.MigrateRequest{InstanceRef: next(spec), Spec: spec, DiskDir: dir}
	_, err := source.ExportDisks(l.ctx, move)
	require.NoError(t, err)
	require.NoError(t, target.ImportDisks(l.ctx, move))
	require.Len(t, l.VMs(), 2, "the source keeps its guest for a revert")
	require.NoError(t, source.Destroy(l.ctx, &driver.DestroyRequest{InstanceRef: next(spec), DestroyDisks: true}))
	requireDisks(2)
}

func TestImagesThatNameOtherFiles(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	dir := t.TempDir()
	for _, image := range [][]string{{"flat", "-o", "subformat=monolithicFlat"}, {"child", "-b", "flat", "-F", "vmdk"}} {
		path := filepath.Join(dir, image[0])
		args := slices.Concat([]string{"create", "-f", "vmdk"}, image[1:], []string{path, "1M"})
		require.NoError(t, exec.Command("qemu-img", args...).Run())
		_, err := prepareDisks(t.Context(), dir, path, "")
		require.ErrorIs(t, err, driver.ErrInvalid)
	}
}

func TestConversionKeepsTheReserve(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	dir, image := t.TempDir(), filepath.Join(t.TempDir(), "image")
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "vmdk", image, "1M").Run())
	undo := diskspace.Pretend(dir, func() diskspace.Space { return diskspace.Space{Total: 100 << 30, Free: 1 << 30} })
	_, err := prepareDisks(t.Context(), dir, image, "")
	require.ErrorIs(t, err, driver.ErrExhausted)
	undo()
	_, err = prepareDisks(t.Context(), dir, image, "")
	require.NoError(t, err)
}

func TestRootDiskIsNotGuessed(t *testing.T) {
	t.Parallel()
	info := &nfc.LeaseInfo{Items: make([]nfc.FileItem, 2)}
	for _, key := range []string{"/vm-7/ParaVirtualSCSIController1:0", "/vm-7/VirtualLsiLogicController0:0"} {
		info.DeviceUrl = append(info.DeviceUrl, types.HttpNfcLeaseDeviceUrl{Key: key, Disk: new(true)})
	}
	_, err := diskURL(info, 0)
	require.ErrorContains(t, err, "2 disks with the unit number 0")
}

func TestOtherVMsAreLeftAlone(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d := l.start("c0")
	spec := l.create(d, l.spec())
	vm, state := l.vm(spec.InstanceID)
	l.Await(vm.Clone(l.ctx, l.Folder, state.Name+"-clone", types.VirtualMachineCloneSpec{
		Config: &types.VirtualMachineConfigSpec{ExtraConfig: state.Config.ExtraConfig}}))
	l.Await(vm.Clone(l.ctx, l.Folder, spec.InstanceID, types.VirtualMachineCloneSpec{}))
	destroy := &driver.DestroyRequest{InstanceRef: next(spec), DestroyDisks: true}
	require.NoError(t, l.start("c1").Destroy(l.ctx, destroy))
	require.Len(t, l.VMs(), 3, "the guest of another cluster")
	require.NoError(t, d.Destroy(l.ctx, destroy))
	require.Len(t, l.VMs(), 2, "a VM with the guest's record, and one with its name")
	list, err := d.List(l.ctx)
	require.NoError(t, err)
	require.Empty(t, list)
}

func TestHardware(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d := l.start("c0")
	spec := l.spec("hw_firmware_type=uefi", "vmware_adaptertype=paraVirtual", "hw_vif_model=e1000e",
		"vmware_ostype="+testvcenter.ToollessOS)
	spec.ExtraSpecs = map[string]string{"vmware:hw_version": "vmx-15"}
	spec.Interfaces = []driver.Interface{port("vm network", 0)}
	l.create(d, spec)
	_, vm := l.vm(spec.InstanceID)
	require.Equal(t, []string{"efi", "vmx-15", spec.InstanceID},
		[]string{vm.Config.Firmware, vm.Config.Version, vm.Config.Uuid})
	require.True(t, object.OptionValueList(vm.Config.ExtraConfig).IsTrue("disk.EnableUUID"))
	require.Len(t, l.devices(spec.InstanceID, (*types.ParaVirtualSCSIController)(nil)), 1)

	tagged := port(testvcenter.Switch, testvcenter.VLAN)
	_, err := d.AttachInterface(l.ctx, &driver.InterfaceRequest{InstanceRef: next(spec), Interface: tagged})
	require.NoError(t, err)
	require.Len(t, l.devices(spec.InstanceID, (*types.VirtualE1000e)(nil)), 2)
	require.NoError(t, d.DetachInterface(l.ctx, &driver.InterfaceRequest{InstanceRef: next(spec),
		Interface: driver.Interface{ID: spec.Interfaces[0].ID}}))
	cards := l.devices(spec.InstanceID, (*types.VirtualE1000e)(nil))
	require.Len(t, cards, 1)
	card := cards[0].(*types.VirtualE1000e)
	require.Equal(t, tagged.MAC, card.MacAddress)
	name, err := object.NewCommon(l.Admin.Client, reference{Type: "DistributedVirtualPortgroup",
		Value: card.Backing.(*types.VirtualEthernetCardDistributedVirtualPortBackingInfo).Port.PortgroupKey,
	}).ObjectName(l.ctx)
	require.NoError(t, err)
	require.Equal(t, "tagged", name)

	testwait.Returns(t, "the stop of a guest without VMware Tools", func() {
		err = d.Stop(l.ctx, &driver.StopRequest{InstanceRef: next(spec), Timeout: time.Hour})
	})
	require.NoError(t, err)
}

func TestAllocationsFollowTheFlavor(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, spec := l.start("c0"), l.spec("vmware_disktype=sparse", "hw_qemu_guest_agent=no", "os_distro=debian")
	spec.PowerOn = false
	spec.ExtraSpecs = map[string]string{"quota:cpu_limit": "800", "quota:cpu_shares_level": "custom",
		"quota:cpu_shares_share": "50", "quota:memory_reservation": "64", "quota:memory_shares_level": "High",
		"hw:cpu_policy": "shared"}
	got := func() (texts []string) {
		_, vm := l.vm(spec.InstanceID)
		for _, a := range []*types.ResourceAllocationInfo{vm.Config.CpuAllocation, vm.Config.MemoryAllocation} {
			texts = append(texts, fmt.Sprintln(*a.Limit, *a.Reservation, a.Shares.Level, a.Shares.Shares))
		}
		return texts
	}
	l.create(d, spec)
	require.Equal(t, []string{"800 0 custom 50\n", "-1 64 high 0\n"}, got())
	spec.InstanceRef, spec.ExtraSpecs = next(spec), nil
	require.NoError(t, d.Resize(l.ctx, spec))
	require.Equal(t, []string{"-1 0 normal 0\n", "-1 0 normal 0\n"}, got())
}

func TestRefusedSpecs(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d := l.start("c0")
	type spec = driver.InstanceSpec
	extra := func(key, value string) func(*spec) {
		return func(s *spec) { s.ExtraSpecs = map[string]string{key: value} }
	}
	for why, change := range map[string]func(*spec){
		"needs an image":      func(s *spec) { s.Image = nil },
		"multiple of 4":       func(s *spec) { s.MemoryMiB = 130 },
		"swap":                func(s *spec) { s.SwapMiB = 1 },
		"encrypted":           func(s *spec) { s.Key = []byte("k") },
		"pinned":              func(s *spec) { s.Placement = &driver.Placement{} },
		"a CD":                func(s *spec) { s.Image.DiskFormat = "iso" },
		"Secure Boot":         func(s *spec) { s.ImageProperties["os_secure_boot"] = "required" },
		"storage policies":    extra("vmware:storage_policy", "gold"),
		"quota:vif_limit=5":   extra("quota:vif_limit", "5"),
		"hw:cpu_sockets=2":    extra("hw:cpu_sockets", "2"),
		"cpu_limit \"fast\"":  extra("quota:cpu_limit", "fast"),
		"need each other":     extra("quota:memory_shares_share", "5"),
		"hw_video_model=qxl":  func(s *spec) { s.ImageProperties["hw_video_model"] = "qxl" },
		"invalid hw_disk_bus": func(s *spec) { s.ImageProperties["hw_disk_bus"] = "virtio" },
		"and 99 processors":   func(s *spec) { s.VCPUs = 99 },
		`the name "none"`:     func(s *spec) { s.Interfaces = []driver.Interface{port("none", 0)} },
		"for VLAN 8":          func(s *spec) { s.Interfaces = []driver.Interface{port(testvcenter.Switch, 8)} },
	} {
		s := l.spec()
		change(s)
		_, err := d.Create(l.ctx, s)
		require.ErrorContains(t, err, why)
		require.False(t, driver.Retryable(err), why)
	}
	require.Empty(t, l.VMs())
}

func TestOthersWorkOnTheVM(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d := l.start("c0")
	for _, method := range []string{"ReconfigVM_Task", "CreateSnapshot_Task", "RemoveSnapshot_Task", "ShutdownGuest"} {
		l.FailOnce(method, "TaskInProgress")
	}
	spec := l.create(d, l.spec())
	require.NoError(t, d.Snapshot(l.ctx, &driver.SnapshotRequest{InstanceRef: next(spec), Format: "vmdk",
		Path: filepath.Join(t.TempDir(), "root")}))
	require.NoError(t, d.Stop(l.ctx, &driver.StopRequest{InstanceRef: next(spec), Timeout: time.Minute}))
	require.Zero(t, l.Files(testvcenter.FaultPrefix+"*"))
	require.NoError(t, d.change(l.ctx, next(spec), func(g *guest) error {
		l.Await(g.vm.PowerOn(l.ctx))
		return g.start(l.ctx)
	}))
}

func TestBusyVMIsCheckedAgain(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, spec := l.start("c0"), l.spec()
	l.create(d, spec)
	l.FailOnce("Destroy_Task", "TaskInProgress")
	err := d.Destroy(l.ctx, &driver.DestroyRequest{InstanceRef: next(spec), DestroyDisks: true})
	require.True(t, driver.Retryable(err), "the repetition looks for added disks")

	require.NoError(t, d.Start(l.ctx, new(next(spec))))
	to := l.cluster(l.start("c1"))
	err = d.change(l.ctx, next(spec), func(g *guest) error {
		l.FailOnce("PowerOffVM_Task", "TaskInProgress")
		l.Await(g.vm.Relocate(l.ctx, types.VirtualMachineRelocateSpec{Pool: &to.pool, Host: &to.machines[0]}, ""))
		return g.cluster.removeAll(l.ctx, g)
	})
	require.ErrorContains(t, err, "has left the cluster")
	_, vm := l.vm(spec.InstanceID)
	require.Equal(t, types.VirtualMachinePowerStatePoweredOn, vm.Runtime.PowerState)
}

func TestUnusableDatastores(t *testing.T) {
	t.Parallel()
	machine := reference{Value: "host-1"}
	for _, mount := range []types.HostMountInfo{{AccessMode: "readOnly"}, {Mounted: new(false)},
		{Accessible: new(false)}} {
		mounts := []types.DatastoreHostMount{{Key: machine, MountInfo: mount}}
		require.True(t, cannotWrite(machine, mounts))
		require.False(t, cannotWrite(reference{Value: "host-2"}, mounts))
	}
	for mode, checks := range map[string]int{"": 0, "normal": 0, "enteringMaintenance": 1, "inMaintenance": 1} {
		require.Len(t, maintenanceChecks(types.DatastoreSummary{MaintenanceMode: mode}), checks)
	}
}

func TestLostSession(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.settings["poll_interval"] = "1h"
	d := l.start("c0")
	f := l.fingerprint(d)
	require.Equal(t, 4, f.Inventory.VCPUs, "two ESXi hosts")
	require.Subset(t, f.Switches, []string{testvcenter.Switch, testvcenter.PortGroup})
	spec := l.create(d, l.spec())
	during, err := d.vcenter.Load().cluster(l.ctx)
	require.NoError(t, err)
	var manager mo.SessionManager
	require.NoError(t, l.Admin.RetrieveOne(l.ctx, *l.Admin.ServiceContent.SessionManager, nil, &manager))
	for _, s := range manager.SessionList {
		if s.Key != manager.CurrentSession.Key {
			require.NoError(t, l.Admin.SessionManager.TerminateSession(l.ctx, []string{s.Key}))
		}
	}
	_, err = during.folderVMs(l.ctx)
	require.ErrorIs(t, d.vcenter.Load().translate(l.ctx, err), driver.ErrUnavailable, "a call that has lost it")
	_, err = d.Inspect(l.ctx, spec.InstanceID)
	require.NoError(t, err)
	require.Equal(t, 2, strings.Count(l.log.String(), "logged in"))
	require.NotContains(t, l.log.String(), testvcenter.Password)
}

func (l *lab) fingerprint(d *Driver) *driver.Fingerprint {
	prints, err := d.Fingerprint(l.ctx)
	require.NoError(l.t, err)
	return testwait.Receive(l.t, prints)
}

func TestUnhealthyClusters(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	for why, change := range map[string]map[string]any{
		"username or password":     {"password": "another-s3cret"},
		"certificate":              {"ca_file": ""},
		"no Folder at DC0/vm/none": {"folder": "none"},
	} {
		l.settings = l.Settings()
		maps.Copy(l.settings, change)
		d := l.start("c0")
		f := l.fingerprint(d)
		require.False(t, f.Healthy)
		require.Contains(t, f.HealthDescription, why)
		_, err := d.List(l.ctx)
		require.ErrorIs(t, err, driver.ErrUnavailable)
		require.NoError(t, d.Close())
		require.NotContains(t, l.log.String()+err.Error(), "s3cret")
	}
}

func TestFailedUploadIsRepeated(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, spec := l.start("c0"), l.spec()
	spec.Image.SHA512 = "" // no template
	l.RefuseTransfers()
	_, err := d.Create(l.ctx, spec)
	require.ErrorContains(t, err, "cannot upload a disk")
	require.True(t, driver.Retryable(err))
	st, err := d.Inspect(l.ctx, spec.InstanceID) // the simulator keeps the VM, as vCenter does when the driver dies
	require.NoError(t, err)
	require.Equal(t, []string{"", incomplete}, []string{st.OperationID, st.Damage})
	require.ErrorIs(t, d.Start(l.ctx, new(next(spec))), driver.ErrConflict)

	l.AllowTransfers()
	l.create(d, spec)
	require.NotEmpty(t, l.Content(l.devices(spec.InstanceID, (*types.VirtualDisk)(nil))[0]))
}

func TestRefusedExports(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d, spec := l.start("c0"), l.spec()
	spec.PowerOn = false
	l.create(d, spec)
	move := &driver.MigrateRequest{InstanceRef: next(spec), DiskDir: t.TempDir()}
	l.RefuseTransfers()
	_, err := d.ExportDisks(l.ctx, move)
	require.ErrorContains(t, err, "404")
	require.NotContains(t, err.Error(), "/nfc/")

	l.AllowTransfers()
	l.addDisk(spec.InstanceID)
	_, err = d.ExportDisks(l.ctx, move)
	require.ErrorContains(t, err, "added in vCenter")
}

func TestLiveMigrationIsAbortedByAnotherProcess(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	source, target := l.start("c0"), l.start("c1")
	move := &driver.MigrateRequest{InstanceRef: next(l.create(source, l.spec(stubborn)))}
	check, err := target.CheckMigrateDestination(l.ctx, move)
	require.NoError(t, err)
	move.CheckData = check.Data
	progress, err := source.LiveMigrate(l.ctx, move)
	require.NoError(t, err)

	restarted := l.start("c0")
	_, err = restarted.LiveMigrate(l.ctx, move)
	require.ErrorIs(t, err, driver.ErrConflict)
	require.NoError(t, restarted.AbortMigration(l.ctx, &move.InstanceRef))
	require.NotEmpty(t, testwait.Receive(t, progress).Err)
	require.ErrorIs(t, restarted.AbortMigration(l.ctx, &move.InstanceRef), driver.ErrConflict)
	require.NoError(t, target.RollbackMigration(l.ctx, move))
}

func TestRefusedLiveMigrations(t *testing.T) {
	t.Parallel()
	l, other := newLab(t), newLab(t)
	d := l.start("c0")
	move := &driver.MigrateRequest{InstanceRef: next(l.create(d, l.spec())), CheckData: []byte(`{"VCenter": "other"}`)}
	check, err := other.start("c1").CheckMigrateDestination(l.ctx, move)
	require.NoError(t, err)
	require.Contains(t, check.Reason, "destination's vCenter")
	check, err = d.CheckMigrateSource(l.ctx, move)
	require.NoError(t, err)
	require.Contains(t, check.Reason, "guest's vCenter")
}

func TestInvalidSettings(t *testing.T) {
	t.Parallel()
	const valid = `"url": "https://vc.example", "username": "u", "password": "s3cret", "datacenter": "d",
		"folder": "f", "clusters": {"a": {"cluster": "A", "datastore": "s"}}`
	for why, change := range map[string]string{
		"invalid url":           `"url": "https://u:s3cret@vc.example"`,
		"for example \"https":   `"url": "http://vc.example"`,
		"a key is missing":      `"folder": ""`,
		"has no certificate":    fmt.Sprintf(`"ca_file": %q`, os.DevNull),
		"no cluster":            `"clusters": null`,
		"cluster and datastore": `"clusters": {"a": {"cluster": "A"}}`,
		"the same cluster":      `"clusters": {"b": {"cluster": "A"}}`,
	} {
		_, err := parseConfig([]byte("{"+valid+", "+change+"}"), "a")
		require.ErrorIs(t, err, driver.ErrInvalid, why)
		require.ErrorContains(t, err, why)
		require.NotContains(t, err.Error(), "s3cret")
	}
}

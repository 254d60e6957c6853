// Package testvcenter is govmomi's simulator of vCenter, for tests. It adds what that lacks: the content
// of disks, WebMKS tickets with their consoles, and guests that do not shut down or move.
//
// Each vCenter is a process, built without the race detector. The simulator encodes answers and runs
// tasks without the locks of all objects that they read, and its models share variables. In the test's
// process, those races would fail the tests of the driver.
package testvcenter

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmware/govmomi"
	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/find"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

const (
	// Password is that of the user in Settings.
	Password = "vc-s3cret"
	// Switch is a distributed switch, and PortGroup is on it without a VLAN.
	Switch, PortGroup = "DVS0", "DC0_DVPG0"
	// VLAN is that of another port group on Switch.
	VLAN = 7
	// StubbornOS is the vmware_ostype of guests that ignore a request to shut down, and whose moves
	// never end.
	StubbornOS = "dosGuest"
	// ToollessOS is that of guests without VMware Tools.
	ToollessOS = "win31Guest"
	// RefusalFile exists in the simulator's directory while transfers are to fail.
	RefusalFile = "refuse-transfers"
	// ThrottleFile exists there while uploads are to be slow.
	ThrottleFile = "throttle-uploads"
	// UploadPrefix begins the name of an empty file for each upload that has begun.
	UploadPrefix = "upload-"
	// FaultPrefix and a method are the name of a file with the type of fault for its next call.
	FaultPrefix = "fault-"
)

// VCenter has the clusters DC0_C0 and DC0_C1, with two ESXi hosts each.
type VCenter struct {
	// Admin is an administrator's session.
	Admin *govmomi.Client
	// Folder is the one for guests.
	Folder *object.Folder

	t      testing.TB
	dir    string // of the process
	url    *url.URL
	caFile string
}

// Build compiles the simulator into dir, and returns the program for Start.
func Build(dir string) (string, error) {
	cmd := exec.Command("go", "build", "-race=false", "-buildvcs=false", "-ldflags=-s", "-o", dir,
		"github.com/kilonova-cloud/kilonova/drivers/vmware/testvcenter/simulator")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // shares the compiled packages of the other builds
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build the simulator of vCenter: %w: %s", err, out)
	}
	return filepath.Join(dir, "simulator"), nil
}

// Start starts a vCenter that ends with the test.
func Start(t testing.TB, program string) *VCenter {
	v := &VCenter{t: t, dir: t.TempDir()}
	v.launch(program)
	var err error
	v.Admin, err = govmomi.NewClient(t.Context(), v.url, true)
	require.NoError(t, err)

	finder := find.NewFinder(v.Admin.Client)
	root, err := finder.Folder(t.Context(), "/DC0/vm")
	require.NoError(t, err)
	v.Folder, err = root.CreateFolder(t.Context(), "kilonova")
	require.NoError(t, err)
	dvs, err := finder.Network(t.Context(), "/DC0/network/"+Switch)
	require.NoError(t, err)
	v.Await(dvs.(*object.DistributedVirtualSwitch).AddPortgroup(t.Context(), []types.DVPortgroupConfigSpec{{
		Name: "tagged", DefaultPortConfig: &types.VMwareDVSPortSetting{
			Vlan: &types.VmwareDistributedVirtualSwitchVlanIdSpec{VlanId: VLAN}}}}))
	return v
}

func (v *VCenter) launch(program string) {
	cmd := exec.Command(program)
	cmd.Dir, cmd.Stderr = v.dir, v.t.Output()
	cmd.Env = append(os.Environ(), "TMPDIR="+v.dir) // for its datastores
	stdin, err := cmd.StdinPipe()
	require.NoError(v.t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(v.t, err)
	require.NoError(v.t, cmd.Start())
	v.t.Cleanup(func() {
		require.NoError(v.t, stdin.Close())
		require.NoError(v.t, cmd.Wait())
	})
	var address string
	_, err = fmt.Fscanf(stdout, "%q %q\n", &address, &v.caFile)
	require.NoError(v.t, err)
	v.url, err = url.Parse(address)
	require.NoError(v.t, err)
}

// Settings returns the driver's config block, with the hosts c0 and c1.
func (v *VCenter) Settings() map[string]any {
	return map[string]any{"url": "https://" + v.url.Host, "username": "operator", "password": Password,
		"ca_file": v.caFile, "datacenter": "DC0", "folder": "kilonova", "poll_interval": "200ms",
		"clusters": map[string]any{
			"c0": map[string]any{"cluster": "DC0_C0", "datastore": "LocalDS_0"},
			"c1": map[string]any{"cluster": "DC0_C1", "datastore": "LocalDS_1"}}}
}

// Await requires the success of a task.
func (v *VCenter) Await(task *object.Task, err error) {
	v.t.Helper()
	require.NoError(v.t, err)
	require.NoError(v.t, task.Wait(v.t.Context()))
}

// VMs returns those in Folder, except for templates.
func (v *VCenter) VMs() []mo.VirtualMachine { return v.children(false) }

// Templates returns those in Folder.
func (v *VCenter) Templates() []mo.VirtualMachine { return v.children(true) }

func (v *VCenter) children(templates bool) (vms []mo.VirtualMachine) {
	v.t.Helper()
	children, err := v.Folder.Children(v.t.Context())
	require.NoError(v.t, err)
	for _, child := range children {
		var vm mo.VirtualMachine
		err := v.Admin.RetrieveOne(v.t.Context(), child.Reference(), nil, &vm)
		if fault.Is(err, &types.ManagedObjectNotFound{}) { // deleted meanwhile
			continue
		}
		require.NoError(v.t, err)
		if vm.Config.Template == templates {
			vms = append(vms, vm)
		}
	}
	return vms
}

// Content returns the VMDK file that was uploaded for a disk.
func (v *VCenter) Content(disk types.BaseVirtualDevice) []byte {
	name := disk.GetVirtualDevice().Backing.(*types.VirtualDiskFlatVer2BackingInfo).FileName
	content, err := os.ReadFile(filepath.Join(v.dir, path.Base(name)))
	require.NoError(v.t, err)
	return content
}

// RefuseTransfers makes the uploads and downloads of disks fail.
func (v *VCenter) RefuseTransfers() {
	require.NoError(v.t, os.WriteFile(filepath.Join(v.dir, RefusalFile), nil, 0o600))
}

// AllowTransfers undoes RefuseTransfers.
func (v *VCenter) AllowTransfers() {
	require.NoError(v.t, os.Remove(filepath.Join(v.dir, RefusalFile)))
}

// Throttle limits uploads to ten bytes a second, until release is called.
func (v *VCenter) Throttle() (release func()) {
	file := filepath.Join(v.dir, ThrottleFile)
	require.NoError(v.t, os.WriteFile(file, nil, 0o600))
	return func() { require.NoError(v.t, os.Remove(file)) }
}

// Uploads returns how many have begun.
func (v *VCenter) Uploads() int { return v.Files(UploadPrefix + "*") }

// Files counts the simulator's files that match a pattern. A copy of a disk has one with its name, until
// DeleteVirtualDisk_Task removes it.
func (v *VCenter) Files(pattern string) int {
	names, err := filepath.Glob(filepath.Join(v.dir, pattern))
	require.NoError(v.t, err)
	return len(names)
}

// FailOnce makes the next call of a method fail with a type of fault, such as TaskInProgress.
func (v *VCenter) FailOnce(method, kind string) {
	require.NoError(v.t, atomicfile.Write(filepath.Join(v.dir, FaultPrefix+method), []byte(kind), 0o600))
}

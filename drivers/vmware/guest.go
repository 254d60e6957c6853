package vmware

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/property"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// recordKey is the advanced setting of a VM that has its record, as JSON. A guest cannot change it.
const recordKey = "kilonova.record"

// record marks a VM as a guest.
type record struct {
	Instance string `json:"instance"`
	// UUID is the VM's instance UUID. A clone has the record too, but another UUID, and is no guest.
	UUID       string            `json:"uuid"`
	Stage      stage             `json:"stage"`
	Operation  string            `json:"operation"`
	Generation uint64            `json:"generation"`
	Disks      int               `json:"disks"`      // how many the driver has made
	DiskUUIDs  []string          `json:"disk_uuids"` // of those disks; see made
	Ports      map[string]string `json:"ports"`      // port id to MAC address
	CardModel  string            `json:"card_model"` // the image's hw_vif_model

	// A guest whose root disk is the copy of a template's has these.
	Image    string `json:"image,omitempty"`     // see contentOf
	RootFile string `json:"root_file,omitempty"` // in the VM's directory
}

type stage string

const (
	stageImporting stage = "importing"
	stageReady     stage = "ready"
	stageKept      stage = "kept" // destroyed, except for its disks
)

const incomplete = "the import of the guest's disks has not ended"

func (r record) option() []types.BaseOptionValue {
	text, _ := json.Marshal(r) // has only strings and numbers
	return []types.BaseOptionValue{&types.OptionValue{Key: recordKey, Value: string(text)}}
}

// guest is a VM as it was at the start of a call.
type guest struct {
	record
	cluster *cluster
	vm      *object.VirtualMachine
	state   mo.VirtualMachine // has guestProperties
}

var guestProperties = []string{"name", "summary.runtime", "config.instanceUuid", "config.extraConfig",
	"config.version", "config.hardware.numCPU", "config.hardware.memoryMB", "config.template",
	"config.files.vmPathName"}

// guestOf returns nil for a VM that the driver has not made.
func (c *cluster) guestOf(vm mo.VirtualMachine) *guest {
	if vm.Config == nil {
		return nil
	}
	g := &guest{cluster: c, vm: object.NewVirtualMachine(c.client, vm.Self), state: vm}
	text, _ := object.OptionValueList(vm.Config.ExtraConfig).GetString(recordKey)
	if json.Unmarshal([]byte(text), &g.record) != nil || g.UUID == "" || g.UUID != vm.Config.InstanceUuid {
		return nil
	}
	return g
}

// here reports whether the guest is in the cluster of the call. The folder has those of all clusters.
func (g *guest) here() bool { return g.cluster.has(g.state) }

func (c *cluster) has(vm mo.VirtualMachine) bool {
	return vm.Summary.Runtime.Host != nil && slices.Contains(c.machines, *vm.Summary.Runtime.Host)
}

// folderVMs returns all VMs in the folder and below it.
func (c *cluster) folderVMs(ctx context.Context) (vms []mo.VirtualMachine, err error) {
	descend := types.SelectionSpec{Name: "descend"}
	// The folder's own property shows a lost session or right as an error, and not as an empty list.
	found, err := property.DefaultCollector(c.client).RetrieveProperties(ctx, types.RetrieveProperties{
		SpecSet: []types.PropertyFilterSpec{{
			ObjectSet: []types.ObjectSpec{{Obj: c.folder, SelectSet: []types.BaseSelectionSpec{&types.TraversalSpec{
				SelectionSpec: descend, Type: "Folder", Path: "childEntity",
				SelectSet: []types.BaseSelectionSpec{&descend}}}}},
			PropSet: []types.PropertySpec{{Type: "VirtualMachine", PathSet: guestProperties},
				{Type: "Folder", PathSet: []string{"name"}}}}}})
	if err != nil {
		return nil, err
	}
	for _, content := range found.Returnval {
		loaded, err := mo.ObjectContentToType(content)
		if err != nil && !fault.Is(err, &types.ManagedObjectNotFound{}) { // deleted meanwhile
			return nil, err
		}
		if vm, ok := loaded.(mo.VirtualMachine); ok {
			vms = append(vms, vm)
		}
	}
	return vms, nil
}

// guests returns those of the cluster, except for the kept ones.
func (c *cluster) guests(vms []mo.VirtualMachine) (all []*guest) {
	for _, vm := range vms {
		if g := c.guestOf(vm); g != nil && g.here() && g.Stage != stageKept {
			all = append(all, g)
		}
	}
	return all
}

// find returns the guest of an instance in this cluster, or nil.
func (c *cluster) find(ctx context.Context, id string) (*guest, error) {
	if known, ok := c.vcenter.vms.Load(id); ok {
		var vm mo.VirtualMachine
		err := c.get(ctx, known.(reference), &vm, guestProperties...)
		if err != nil && !fault.Is(err, &types.ManagedObjectNotFound{}) {
			return nil, err
		}
		if g := c.guestOf(vm); g != nil && g.here() && g.Instance == id {
			return g, nil
		}
		c.vcenter.vms.Delete(id)
	}
	vms, err := c.folderVMs(ctx)
	if err != nil {
		return nil, err
	}
	for _, vm := range vms {
		if g := c.guestOf(vm); g != nil && g.here() && g.Instance == id {
			c.vcenter.vms.Store(id, vm.Self)
			return g, nil
		}
		if vm.Config == nil && c.has(vm) && strings.HasPrefix(vm.Name, id+"-") {
			err = driver.Errorf(driver.KindUnavailable, "vCenter cannot read the VM %s", vm.Name)
		}
	}
	return nil, err
}

// whenIdle repeats f while the VM is busy, as with DRS or a backup. It gives up if that other task has
// moved the guest to another cluster, whose host owns it from then on.
func (g *guest) whenIdle(ctx context.Context, f func() error) error {
	first := true
	return retryOn(ctx, &types.TaskInProgress{}, func() error {
		if first {
			first = false
			return f()
		}
		var vm mo.VirtualMachine
		if err := g.cluster.get(ctx, g.vm.Reference(), &vm, "summary.runtime"); err != nil {
			return err
		}
		if !g.cluster.has(vm) {
			return driver.Errorf(driver.KindUnavailable, "the guest has left the cluster during the call")
		}
		return f()
	})
}

// await runs a task when the VM is idle, and waits for its end.
func (g *guest) await(ctx context.Context, what string, start func(context.Context) (*object.Task, error)) error {
	return g.whenIdle(ctx, func() error { return await(ctx, what, start) })
}

// reconfigure changes the VM and writes its record, in one task.
func (g *guest) reconfigure(ctx context.Context, change types.VirtualMachineConfigSpec) error {
	change.ExtraConfig = g.option()
	return g.await(ctx, "change the VM", func(ctx context.Context) (*object.Task, error) {
		return g.vm.Reconfigure(ctx, change)
	})
}

func (g *guest) power() driver.PowerState {
	switch g.state.Summary.Runtime.PowerState {
	case types.VirtualMachinePowerStatePoweredOn:
		return driver.PowerRunning
	case types.VirtualMachinePowerStateSuspended:
		return driver.PowerSuspended
	}
	return driver.PowerShutdown
}

func (d *Driver) status(g *guest) (*driver.InstanceStatus, error) {
	seen, err := d.seen.Generation(g.Instance)
	config, runtime := g.state.Config, g.state.Summary.Runtime
	st := &driver.InstanceStatus{InstanceID: g.Instance, Power: g.power(), Generation: max(seen, g.Generation),
		OperationID: g.Operation, VCPUs: int(config.Hardware.NumCPU), MemoryMiB: int64(config.Hardware.MemoryMB),
		HypervisorName: g.state.Name, MachineType: config.Version}
	switch {
	case g.Stage == stageImporting: // the agent takes the operation's id as proof of a whole import
		st.OperationID, st.Damage = "", incomplete
	case st.Power == driver.PowerRunning && runtime.BootTime != nil:
		st.StartedAt = *runtime.BootTime
	case st.Power == driver.PowerShutdown && runtime.CleanPowerOff != nil && !*runtime.CleanPowerOff:
		st.Reason = driver.ReasonPowerCut
	}
	for _, port := range slices.Sorted(maps.Keys(g.Ports)) {
		st.Devices = append(st.Devices, *g.device(port))
	}
	return st, err
}

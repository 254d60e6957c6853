package probe

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"uuid"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Values of EnabledState and RequestedState.
const (
	running  = 2
	off      = 3
	saved    = 6
	paused   = 9
	starting = 10
	reset    = 11
)

const (
	settingsClass = "Msvm_VirtualSystemSettingData"
	deviceClass   = "Msvm_ResourceAllocationSettingData"
	storageClass  = "Msvm_StorageAllocationSettingData"
	aclClass      = "Msvm_EthernetSwitchPortExtendedAclSettingData"
	vlanClass     = "Msvm_EthernetSwitchPortVlanSettingData"
	diskSize      = uint64(64 << 20)
)

// kind is a kind of device.
type kind struct {
	class        string
	resourceType uint16
	subType      string
}

var (
	processor  = kind{"Msvm_ProcessorSettingData", 3, "Processor"}
	memory     = kind{"Msvm_MemorySettingData", 4, "Memory"}
	serialPort = kind{"Msvm_SerialPortSettingData", 21, "Serial Port"}
	ide        = kind{deviceClass, 5, "Emulated IDE Controller"}
	scsi       = kind{deviceClass, 6, "Synthetic SCSI Controller"}
	diskDrive  = kind{deviceClass, 17, "Synthetic Disk Drive"}
	dvdDrive   = kind{deviceClass, 16, "Synthetic DVD Drive"}
	hardDisk   = kind{storageClass, 31, "Virtual Hard Disk"}
	adapter    = kind{"Msvm_SyntheticEthernetPortSettingData", 10, "Synthetic Ethernet Port"}
	connection = kind{"Msvm_EthernetPortAllocationSettingData", 33, "Ethernet Connection"}
)

func with(values, more wmi.Values) wmi.Values {
	values = maps.Clone(values)
	maps.Copy(values, more)
	return values
}

func (k kind) settings(values wmi.Values) wmi.Settings {
	return wmi.Settings{Class: k.class, Values: with(wmi.Values{
		"ResourceType": k.resourceType, "ResourceSubType": "Microsoft:Hyper-V:" + k.subType,
	}, values)}
}

func memoryOf(mib uint64) wmi.Values {
	return wmi.Values{"VirtualQuantity": mib, "Reservation": mib, "Limit": mib}
}

func identifier() wmi.Values {
	return wmi.Values{"VirtualSystemIdentifiers": []string{"{" + uuid.NewV4().String() + "}"}}
}

func slot(controller wmi.Path, n int) wmi.Values {
	return wmi.Values{"Parent": controller, "AddressOnParent": fmt.Sprint(n)}
}

type vm struct {
	*prober
	id       string
	path     wmi.Path
	settings wmi.Object
}

func (p *prober) define(generation int, name string, values wmi.Values) string {
	system := wmi.Values{
		"ElementName": name, "VirtualSystemSubType": fmt.Sprint("Microsoft:Hyper-V:SubType:", generation),
		"AutomaticStartupAction": uint16(2), "AutomaticShutdownAction": uint16(4), "VirtualNumaEnabled": false,
	}
	for _, root := range []string{"Configuration", "Snapshot", "Suspend", "SwapFile", "Log"} {
		system[root+"DataRoot"] = p.dir
	}
	return p.call(management, "DefineSystem", wmi.Values{
		"SystemSettings": wmi.Settings{Class: settingsClass, Values: with(system, values)},
	})
}

func newName() string { return Prefix + uuid.NewV4().String() }

// newVM defines a VM without disks and adapters.
func (p *prober) newVM(generation int) *vm {
	name := newName()
	p.must(p.define(generation, name, nil))
	v := p.load(p.one(wmi.Virtualization, "SELECT * FROM "+settingsClass+" WHERE ElementName = "+wmi.Quote(name)))
	v.must(v.modify(memory, with(memoryOf(256), wmi.Values{"DynamicMemoryEnabled": false})))
	return v
}

func (p *prober) load(settings wmi.Object) *vm {
	id := text(settings, "VirtualSystemIdentifier")
	system := p.one(wmi.Virtualization, "SELECT * FROM Msvm_ComputerSystem WHERE Name = "+wmi.Quote(id))
	return &vm{p, id, system.Path, settings}
}

func (v *vm) beginRequest(state uint16) answer {
	return v.begin(v.path, "RequestStateChange", wmi.Values{"RequestedState": state})
}

func (v *vm) request(state uint16) string { return v.wait(v.beginRequest(state)) }

// in brings a new VM into a state.
func (v *vm) in(state uint16) *vm {
	if state != off {
		v.must(v.request(running))
	}
	if state == paused || state == saved {
		v.must(v.request(state))
	}
	return v
}

func (v *vm) destroy() string {
	return v.call(management, "DestroySystem", wmi.Values{"AffectedSystem": v.path})
}

func changeOf(o wmi.Object, values wmi.Values) wmi.Settings {
	return wmi.Settings{Class: o.Class, Values: with(wmi.Values{"InstanceID": text(o, "InstanceID")}, values)}
}

func (v *vm) set(values wmi.Values) string {
	return v.call(management, "ModifySystemSettings", wmi.Values{"SystemSettings": changeOf(v.settings, values)})
}

// parts returns the VM's settings of a class.
func (v *vm) parts(class string) []wmi.Object {
	return v.query(class, "InstanceID LIKE "+wmi.Prefix("Microsoft:"+v.id))
}

// part returns the first of the VM's settings of a class, with a ResourceSubType if they have one.
func (v *vm) part(k kind) wmi.Object {
	for _, o := range v.parts(k.class) {
		if strings.HasSuffix(text(o, "ResourceSubType"), k.subType) {
			return o
		}
	}
	v.check(errors.New("the VM has no " + k.class + " " + k.subType))
	return wmi.Object{}
}

func (v *vm) beginAdd(k kind, values wmi.Values) answer {
	return v.begin(v.serviceOf(management), "AddResourceSettings", wmi.Values{
		"AffectedConfiguration": v.settings.Path, "ResourceSettings": []wmi.Settings{k.settings(values)},
	})
}

func (v *vm) add(k kind, values wmi.Values) string { return v.wait(v.beginAdd(k, values)) }

// added adds the VM's only device of a kind, and returns its path.
func (v *vm) added(k kind, values wmi.Values) wmi.Path {
	v.must(v.add(k, values))
	return v.part(k).Path
}

func (v *vm) modify(k kind, values wmi.Values) string {
	change := []wmi.Settings{changeOf(v.part(k), k.settings(values).Values)}
	return v.call(management, "ModifyResourceSettings", wmi.Values{"ResourceSettings": change})
}

func (v *vm) remove(path wmi.Path) string {
	return v.call(management, "RemoveResourceSettings", wmi.Values{"ResourceSettings": []wmi.Path{path}})
}

// drive adds a SCSI controller with a disk drive.
func (v *vm) drive() wmi.Path { return v.added(diskDrive, slot(v.added(scsi, identifier()), 0)) }

func (v *vm) insert(drive wmi.Path, file string) string {
	return v.add(hardDisk, wmi.Values{"Parent": drive, "HostResource": []string{file}})
}

// withDisk returns a VM of generation 2 that has a file as its disk.
func (p *prober) withDisk(file string) *vm {
	v := p.newVM(2)
	v.must(v.insert(v.drive(), file))
	return v
}

// connect adds an adapter with a port that is on no switch.
func (v *vm) connect() string {
	return v.add(connection, wmi.Values{"Parent": v.added(adapter, identifier()), "EnabledState": uint16(3)})
}

func (p *prober) withPort() *vm {
	v := p.newVM(2)
	v.must(v.connect())
	return v
}

func (v *vm) addFeatures(class string, all ...wmi.Values) string {
	var features []wmi.Settings
	for _, values := range all {
		features = append(features, wmi.Settings{Class: class, Values: values})
	}
	return v.call(management, "AddFeatureSettings", wmi.Values{
		"AffectedConfiguration": v.part(connection).Path, "FeatureSettings": features,
	})
}

// newFile returns a path that is not yet used.
func (p *prober) newFile() string {
	p.files++
	return filepath.Join(p.dir, fmt.Sprintf("disk%d.vhdx", p.files))
}

func dynamicDisk(path string, values wmi.Values) wmi.Settings {
	return wmi.Settings{Class: "Msvm_VirtualHardDiskSettingData", Values: with(wmi.Values{
		"Type": uint16(3), "Format": uint16(3), "Path": path, "BlockSize": uint32(0), "LogicalSectorSize": uint32(0),
	}, values)}
}

// create makes a dynamic disk, or with a parent a differencing one.
func (p *prober) create(path, parent string) string {
	values := wmi.Values{"MaxInternalSize": diskSize}
	if parent != "" {
		values = wmi.Values{"Type": uint16(4), "ParentPath": parent}
	}
	return p.call(images, "CreateVirtualHardDisk", wmi.Values{"VirtualDiskSettingData": dynamicDisk(path, values)})
}

func (p *prober) newDisk(parent string) string {
	path := p.newFile()
	p.must(p.create(path, parent))
	return path
}

func (p *prober) resize(path string, size uint64) string {
	return p.call(images, "ResizeVirtualHardDisk", wmi.Values{"Path": path, "MaxInternalSize": size})
}

func (p *prober) convert(path string) string {
	return p.call(images, "ConvertVirtualHardDisk", wmi.Values{
		"SourcePath": path, "VirtualDiskSettingData": dynamicDisk(p.newFile(), nil),
	})
}

func (v *vm) beginCheckpoint(policy uint16) answer {
	v.must(v.set(wmi.Values{"UserSnapshotType": policy}))
	return v.begin(v.serviceOf(snapshots), "CreateSnapshot", wmi.Values{
		"AffectedSystem": v.path, "SnapshotType": uint16(2),
	})
}

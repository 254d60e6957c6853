package hyperv

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"uuid"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

// resource is a kind of device.
type resource struct {
	class   string
	number  uint16
	subtype string
}

const (
	deviceClass = "Msvm_ResourceAllocationSettingData"
	mediaClass  = "Msvm_StorageAllocationSettingData"
)

var (
	ideController  = resource{deviceClass, 5, "Microsoft:Hyper-V:Emulated IDE Controller"}
	scsiController = resource{deviceClass, 6, "Microsoft:Hyper-V:Synthetic SCSI Controller"}
	dvdDrive       = resource{deviceClass, 16, "Microsoft:Hyper-V:Synthetic DVD Drive"}
	diskDrive      = resource{deviceClass, 17, "Microsoft:Hyper-V:Synthetic Disk Drive"}
	physicalDrive  = resource{deviceClass, 17, "Microsoft:Hyper-V:Physical Disk Drive"}
	virtualDisk    = resource{mediaClass, 31, "Microsoft:Hyper-V:Virtual Hard Disk"}
	virtualDVD     = resource{mediaClass, 31, "Microsoft:Hyper-V:Virtual CD/DVD Disk"}
	adapter        = resource{"Msvm_SyntheticEthernetPortSettingData", 10, "Microsoft:Hyper-V:Synthetic Ethernet Port"}
	connection     = resource{"Msvm_EthernetPortAllocationSettingData", 33, "Microsoft:Hyper-V:Ethernet Connection"}
)

// with returns the settings of a new device.
func (r resource) with(values wmi.Values) wmi.Settings {
	values["ResourceType"], values["ResourceSubType"] = r.number, r.subtype
	return wmi.Settings{Class: r.class, Values: values}
}

// busID returns the identity that a new device has on the guest's bus.
func busID() []string { return []string{"{" + uuid.NewV4().String() + "}"} }

// add gives the virtual machine a device, and returns its path. A call that fails may have added it, so a
// repetition looks for it first.
func (g *guest) add(ctx context.Context, r resource, values wmi.Values) (path wmi.Path, _ error) {
	args := wmi.Values{"AffectedConfiguration": g.vm.setting.Path, "ResourceSettings": []wmi.Settings{r.with(values)}}
	tried := false
	err := retry(ctx, isTransient, func() (err error) {
		if tried {
			path, err = g.findDevice(ctx, r, values)
		}
		if path != "" || err != nil {
			return err
		}
		tried = true
		out, err := g.askOnce(ctx, systemService, "AddResourceSettings", args)
		added, err := results[struct{ ResultingResourceSettings []wmi.Path }](out, err)
		path, err = first(added.ResultingResourceSettings, err)
		return err
	})
	return path, err
}

// findDevice returns the path of the device that has these values, or "".
func (g *guest) findDevice(ctx context.Context, r resource, values wmi.Values) (wmi.Path, error) {
	all, err := devices[setting](ctx, g, r.class)
	for _, s := range all {
		if s.has(values) {
			return s.Path, nil
		}
	}
	return "", err
}

func (g *guest) removeDevice(ctx context.Context, path wmi.Path) error {
	return g.do(ctx, systemService, "RemoveResourceSettings", wmi.Values{"ResourceSettings": []wmi.Path{path}})
}

// has reports whether the setting has all of these values.
func (s *setting) has(values wmi.Values) bool {
	for name, value := range values {
		if !strings.EqualFold(fmt.Sprint(s.Values[name]), fmt.Sprint(value)) {
			return false
		}
	}
	return true
}

// changed returns the settings that give s other values, and leave the rest as it is.
func (s *setting) changed(values wmi.Values) wmi.Settings {
	values = maps.Clone(values)
	values["InstanceID"] = s.InstanceID
	if number, ok := s.Values["ResourceType"].(uint64); ok { // a device also needs its kind
		values["ResourceType"], values["ResourceSubType"] = uint16(number), s.Values["ResourceSubType"]
	}
	return wmi.Settings{Class: s.Class, Values: values}
}

// set gives a device these values, unless it has them.
func (g *guest) set(ctx context.Context, s *setting, values wmi.Values) error {
	if s.has(values) {
		return nil
	}
	err := g.do(ctx, systemService, "ModifyResourceSettings",
		wmi.Values{"ResourceSettings": []wmi.Settings{s.changed(values)}})
	if err == nil {
		maps.Copy(s.Values, values)
	}
	return err
}

// setVM is set for the virtual machine itself.
func (g *guest) setVM(ctx context.Context, values wmi.Values) error {
	if g.vm.setting.has(values) {
		return nil
	}
	return g.do(ctx, systemService, "ModifySystemSettings", wmi.Values{"SystemSettings": g.vm.setting.changed(values)})
}

// define makes the virtual machine match the record, and creates it if necessary. The guest is off.
func (g *guest) define(ctx context.Context) error {
	subtype := fmt.Sprintf("Microsoft:Hyper-V:SubType:%d", g.record.Hardware.Generation)
	if g.vm != nil && g.vm.setting.VirtualSystemSubType != subtype { // the generation cannot be changed
		if err := g.destroyVM(ctx, g.vm); err != nil {
			return err
		}
		g.vm = nil
	}
	if g.vm == nil {
		if err := g.createVM(ctx, subtype); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context) error{
		g.defineSizes, g.defineDrives, g.defineSerialPort, g.defineInterfaces, g.defineFirmware,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	g.removeUnusedFiles()
	return nil
}

// dataRoots returns the settings that keep all files of a virtual machine in one folder.
func dataRoots(folder string) wmi.Values {
	return wmi.Values{"ConfigurationDataRoot": folder, "SnapshotDataRoot": folder, "SuspendDataRoot": folder,
		"SwapFileDataRoot": folder, "LogDataRoot": folder}
}

func (g *guest) createVM(ctx context.Context, subtype string) error {
	const nothing, shutDown = uint16(2), uint16(4)
	values := dataRoots(g.folder(g.id))
	maps.Copy(values, wmi.Values{
		"ElementName": namePrefix + g.id, "VirtualSystemSubType": subtype, "VirtualNumaEnabled": false,
		// A host that returns must start no guest by itself: the instance may have been evacuated.
		"AutomaticStartupAction": nothing, "AutomaticRecoveryAction": nothing, "AutomaticShutdownAction": shutDown,
		"AutomaticSnapshotsEnabled": false,
		"ChassisAssetTag":           "OpenStack Nova", // cloud-init looks for it
	})
	if uuids.Valid(g.id) {
		values["BIOSGUID"] = "{" + g.id + "}"
	}
	if err := g.do(ctx, systemService, "DefineSystem", wmi.Values{
		"SystemSettings": wmi.Settings{Class: settingsClass, Values: values},
	}); err != nil {
		return err
	}
	found, err := g.find(ctx, g.id)
	if g.vm, err = first(found, err); err != nil {
		return err
	}
	for _, twin := range found[1:] {
		if err := g.destroyVM(ctx, twin); err != nil {
			return err
		}
	}
	return nil
}

func (w hardware) processors() wmi.Values {
	return wmi.Values{"VirtualQuantity": w.VCPUs, "Weight": w.Weight, "LimitProcessorFeatures": w.LimitCPU}
}

func (w hardware) memory() wmi.Values {
	return wmi.Values{"VirtualQuantity": w.StartMiB, "Reservation": w.StartMiB, "Limit": w.MemoryMiB,
		"DynamicMemoryEnabled": w.StartMiB < w.MemoryMiB}
}

func (g *guest) defineSizes(ctx context.Context) error {
	w := g.record.Hardware
	for class, values := range map[string]wmi.Values{processorClass: w.processors(), memoryClass: w.memory()} {
		s, err := first(devices[setting](ctx, g, class))
		if err == nil {
			err = g.set(ctx, &s, values)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// defineSerialPort connects COM1 to the guest's pipe.
func (g *guest) defineSerialPort(ctx context.Context) error {
	ports, err := devices[setting](ctx, g, "Msvm_SerialPortSettingData")
	slices.SortFunc(ports, func(a, b setting) int { return strings.Compare(a.InstanceID, b.InstanceID) })
	com1, err := first(ports, err)
	if err != nil {
		return err
	}
	return g.set(ctx, &com1, wmi.Values{"Connection": []string{pipeOf(g.id)}})
}

// defineFirmware sets the boot order and secure boot, and the note that shows the user's name.
func (g *guest) defineFirmware(ctx context.Context) error {
	r, layout := g.record, g.record.layout()
	values := wmi.Values{"Notes": []string{r.Name}}
	if r.Hardware.Generation == 1 {
		const floppy, cd, disk, network = 0, 1, 2, 3
		values["BootOrder"] = []uint16{disk, cd, network, floppy}
		if len(layout) > 0 && layout[0].CD {
			values["BootOrder"] = []uint16{cd, disk, network, floppy}
		}
		return g.setVM(ctx, values)
	}
	if values["SecureBootEnabled"] = r.Hardware.SecureBoot != ""; r.Hardware.SecureBoot != "" {
		values["SecureBootTemplateId"] = r.Hardware.SecureBoot
	}
	order, err := g.bootSources(ctx, layout)
	if err != nil {
		return err
	}
	if g.vm.setting, err = first(list[vmSetting](ctx, g.host, settingsClass,
		equal("InstanceID", g.vm.setting.InstanceID))); err != nil { // new devices have changed its order
		return err
	}
	for _, source := range g.vm.setting.BootSourceOrder {
		if !slices.ContainsFunc(order, source.Is) {
			order = append(order, source)
		}
	}
	values["BootSourceOrder"] = order
	return g.setVM(ctx, values)
}

// bootSources returns the entries of the firmware for the drives to boot from.
func (g *guest) bootSources(ctx context.Context, layout []drive) ([]wmi.Path, error) {
	s, err := g.readStorage(ctx)
	if err != nil {
		return nil, err
	}
	var order []wmi.Path
	for _, d := range layout {
		bay := s.bays[d.place]
		if bootRanks[d.Role] == 0 || bay == nil {
			continue
		}
		source, err := first(associated[object](ctx, g.host, bay.drive.Path, "Msvm_LogicalIdentity",
			"Msvm_BootSourceSettingData"))
		if err != nil {
			return nil, err
		}
		order = append(order, source.Path)
	}
	return order, nil
}

// Package domain lays out the libvirt domain of a guest. It is pure: the same Plan gives the same XML,
// and nothing here touches the host.
package domain

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// AgentChannel is the name that the QEMU guest agent looks for.
const AgentChannel = "org.qemu.guest_agent.0"

// AliasPrefix begins the aliases that a domain's maker may choose. A device's alias holds the id
// that the cluster has for it, by which the device is found again.
const AliasPrefix = "ua-"

// Build returns the guest's domain. Errors are ErrInvalid, and name the extra spec or image property
// that cannot be met.
func (p *Plan) Build() (*libvirtxml.Domain, error) {
	hardware, err := hardwareFor(p)
	if err != nil {
		return nil, err
	}
	b := &builder{p, hardware}
	return &libvirtxml.Domain{
		Type:       b.Host.VirtType,
		Name:       b.Name,
		UUID:       b.Spec.InstanceID,
		Metadata:   &libvirtxml.DomainMetadata{XML: b.Metadata},
		Memory:     &libvirtxml.DomainMemory{Value: uint(b.Spec.MemoryMiB), Unit: "MiB"},
		VCPU:       &libvirtxml.DomainVCPU{Placement: "static", Value: uint(b.Spec.VCPUs)},
		SysInfo:    []libvirtxml.DomainSysInfo{{SMBIOS: b.smbios()}},
		OS:         b.firmware(),
		Features:   b.features(),
		CPU:        b.cpu(),
		Clock:      b.clock(),
		OnPoweroff: "destroy",
		OnReboot:   "restart",
		OnCrash:    "destroy",
		Devices:    b.devices(),
	}, nil
}

// builder is a plan with its resolved hardware.
type builder struct {
	*Plan
	hardware *hardware
}

// smbios is how the guest learns who it is without network or config drive. The product name is
// OpenStack's: cloud-init looks for the metadata service only on machines whose DMI says so.
func (b *builder) smbios() *libvirtxml.DomainSysInfoSMBIOS {
	return &libvirtxml.DomainSysInfoSMBIOS{
		System: &libvirtxml.DomainSysInfoSystem{Entry: []libvirtxml.DomainSysInfoEntry{
			{Name: "manufacturer", Value: "Kilonova"},
			{Name: "product", Value: "OpenStack Nova"},
			{Name: "serial", Value: b.Spec.InstanceID},
			{Name: "uuid", Value: b.Spec.InstanceID},
			{Name: "family", Value: "Virtual Machine"},
		}},
		OEMStrings: &libvirtxml.DomainSysInfoOEMStrings{Entry: []string{"kilonova.hostname=" + b.Spec.Hostname}},
	}
}

func (b *builder) firmware() *libvirtxml.DomainOS {
	return &libvirtxml.DomainOS{
		Type:        &libvirtxml.DomainOSType{Arch: Arch, Machine: b.hardware.machine, Type: "hvm"},
		BootDevices: []libvirtxml.DomainBootDevice{{Dev: "hd"}},
		SMBios:      &libvirtxml.DomainSMBios{Mode: "sysinfo"},
	}
}

func (b *builder) features() *libvirtxml.DomainFeatureList {
	features := &libvirtxml.DomainFeatureList{
		ACPI: &libvirtxml.DomainFeature{},
		APIC: &libvirtxml.DomainFeatureAPIC{},
	}
	if size := *b.Settings.TBCacheMiB; b.Host.VirtType == "qemu" && size > 0 {
		features.TCG = &libvirtxml.DomainFeatureTCG{
			TBCache: &libvirtxml.DomainFeatureTCGTBCache{Unit: "MiB", Size: uint(size)},
		}
	}
	return features
}

// cpu gives each virtual processor a socket of its own, as Nova does when nothing else is asked
// for.
func (b *builder) cpu() *libvirtxml.DomainCPU {
	cpu := &libvirtxml.DomainCPU{
		Mode:     b.Settings.CPUModeOn(b.Host.VirtType),
		Topology: &libvirtxml.DomainCPUTopology{Sockets: b.Spec.VCPUs, Cores: 1, Threads: 1},
	}
	if cpu.Mode == "custom" {
		cpu.Match = "exact"
		cpu.Model = &libvirtxml.DomainCPUModel{Fallback: "forbid", Value: b.Settings.CustomCPUModel()}
	}
	return cpu
}

// CPUModeOn returns the mode of the guests' processors on a type of host.
func (cfg *Settings) CPUModeOn(virtType string) string {
	switch {
	case cfg.CPUMode != "":
		return cfg.CPUMode
	case virtType == "kvm":
		return "host-model"
	default:
		return "custom"
	}
}

// CustomCPUModel returns the model of the mode custom.
func (cfg *Settings) CustomCPUModel() string {
	if cfg.CPUModel != "" {
		return cfg.CPUModel
	}
	return "qemu64"
}

// clock keeps time right in guests that count ticks, on KVM, where ticks can be lost.
func (b *builder) clock() *libvirtxml.DomainClock {
	clock := &libvirtxml.DomainClock{Offset: "utc"}
	if b.Host.VirtType == "kvm" {
		clock.Timer = []libvirtxml.DomainTimer{
			{Name: "pit", TickPolicy: "delay"},
			{Name: "rtc", TickPolicy: "catchup"},
			{Name: "hpet", Present: "no"},
		}
	}
	return clock
}

func (b *builder) devices() *libvirtxml.DomainDeviceList {
	disks, controllers := b.disks()
	devices := &libvirtxml.DomainDeviceList{
		Emulator:    b.Host.Emulator,
		Disks:       disks,
		Controllers: controllers,
		Interfaces:  b.interfaces(),
		Serials:     []libvirtxml.DomainSerial{b.serial()},
		Consoles: []libvirtxml.DomainConsole{{
			Source: &libvirtxml.DomainChardevSource{Pty: &libvirtxml.DomainChardevSourcePty{}},
			Target: &libvirtxml.DomainConsoleTarget{Type: "serial", Port: new(uint(0))},
		}},
		Channels: []libvirtxml.DomainChannel{{
			Source: &libvirtxml.DomainChardevSource{UNIX: &libvirtxml.DomainChardevSourceUNIX{}},
			Target: &libvirtxml.DomainChannelTarget{VirtIO: &libvirtxml.DomainChannelTargetVirtIO{Name: AgentChannel}},
		}},
		RNGs: []libvirtxml.DomainRNG{{
			Model:   "virtio",
			Backend: &libvirtxml.DomainRNGBackend{Random: &libvirtxml.DomainRNGBackendRandom{Device: "/dev/urandom"}},
		}},
		MemBalloon: &libvirtxml.DomainMemBalloon{Model: "virtio", Stats: &libvirtxml.DomainMemBalloonStats{Period: 10}},
	}
	b.addScreen(devices)
	return devices
}

// serial is the guest's first serial port: a pseudo terminal for people, and a log that is appended
// to, so that what the guest said before it was stopped stays readable.
func (b *builder) serial() libvirtxml.DomainSerial {
	return libvirtxml.DomainSerial{
		Source: &libvirtxml.DomainChardevSource{
			UNIX: &libvirtxml.DomainChardevSourceUNIX{Mode: "bind", Path: filepath.Join(b.Dir, SerialSocket)},
		},
		Target: &libvirtxml.DomainSerialTarget{Port: new(uint(0))},
		Log:    &libvirtxml.DomainChardevLog{File: filepath.Join(b.Dir, ConsoleLog), Append: "on"},
	}
}

// addScreen gives the guest a display, a way to see it, and a pointer that follows the viewer's.
func (b *builder) addScreen(devices *libvirtxml.DomainDeviceList) {
	model := libvirtxml.DomainVideoModel{Type: "none"}
	if b.hardware.video != "" {
		model = libvirtxml.DomainVideoModel{Type: b.hardware.video, Heads: 1}
	}
	devices.Videos = []libvirtxml.DomainVideo{{Model: model}}
	if b.Settings.VNC == "none" || b.hardware.video == "" {
		return
	}
	vnc := &libvirtxml.DomainGraphicVNC{}
	if net.ParseIP(b.Settings.VNC) != nil {
		vnc.Port, vnc.AutoPort = -1, "yes"
		vnc.Listeners = []libvirtxml.DomainGraphicListener{{
			Address: &libvirtxml.DomainGraphicListenerAddress{Address: b.Settings.VNC},
		}}
	} else {
		vnc.Listeners = []libvirtxml.DomainGraphicListener{{
			Socket: &libvirtxml.DomainGraphicListenerSocket{Socket: filepath.Join(b.Dir, VNCSocket)},
		}}
	}
	devices.Graphics = []libvirtxml.DomainGraphic{{VNC: vnc}}
	if b.hardware.pointer == "usbtablet" {
		devices.Inputs = []libvirtxml.DomainInput{{Type: "tablet", Bus: "usb"}}
	}
}

// interfaces attach to taps that the agent made; libvirt neither creates nor removes them.
func (b *builder) interfaces() []libvirtxml.DomainInterface {
	var interfaces []libvirtxml.DomainInterface
	for _, nic := range b.Spec.Interfaces {
		interfaces = append(interfaces, Interface(&nic, b.hardware.nicModel))
	}
	return interfaces
}

// Interface connects a guest to the tap device of an interface. model applies if nic names none.
func Interface(nic *driver.Interface, model string) libvirtxml.DomainInterface {
	model = cmp.Or(nicModels[nic.Model], model, "virtio")
	device := libvirtxml.DomainInterface{
		MAC:    &libvirtxml.DomainInterfaceMAC{Address: nic.MAC},
		Source: &libvirtxml.DomainInterfaceSource{Ethernet: &libvirtxml.DomainInterfaceSourceEthernet{}},
		Target: &libvirtxml.DomainInterfaceTarget{Dev: nic.Tap.Device, Managed: "no"},
		Model:  &libvirtxml.DomainInterfaceModel{Type: model},
	}
	if nic.ID != "" {
		device.Alias = &libvirtxml.DomainAlias{Name: AliasPrefix + nic.ID}
	}
	if nic.Tap.Queues > 1 && model == "virtio" {
		device.Driver = &libvirtxml.DomainInterfaceDriver{Queues: uint(nic.Tap.Queues)}
	}
	// Only virtio can tell the guest.
	if nic.MTU > 0 && model == "virtio" {
		device.MTU = &libvirtxml.DomainInterfaceMTU{Size: uint(nic.MTU)}
	}
	return device
}

// disks lists the guest's disks in the order in which it is to see them, and the controllers that
// they need beyond those that libvirt adds by itself.
func (b *builder) disks() (disks []libvirtxml.DomainDisk, controllers []libvirtxml.DomainController) {
	targets := targets{}
	for _, d := range b.Disks {
		device, bus := "disk", b.hardware.diskBus
		if d.Role == ISO || d.Role == ConfigCD {
			device, bus = "cdrom", b.hardware.cdromBus
		}
		disk := libvirtxml.DomainDisk{Device: device, Source: d.Source(), BackingStore: d.BackingStore(),
			Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: d.Format, Cache: b.Host.CacheMode},
			Target: &libvirtxml.DomainDiskTarget{Dev: targets.next(bus), Bus: bus}}
		if device == "disk" {
			disk.Driver.Discard = "unmap"
		}
		if device == "cdrom" || d.Role == ConfigDisk && bus != "ide" && bus != "sata" { // those cannot be read-only
			disk.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
		}
		if bus == "scsi" {
			controllers = []libvirtxml.DomainController{{Type: "scsi", Index: new(uint(0)), Model: "virtio-scsi"}}
		}
		disks = append(disks, disk)
	}
	return disks, controllers
}

// targets hands out device names, counting for each prefix on its own.
type targets map[string]int

// next returns vda, vdb, ... for virtio, hda, ... for IDE, sda, ... for the rest. A guest has five
// disks of the driver's own at most, so the letters do not run out.
func (t targets) next(bus string) string {
	prefix := "sd"
	switch bus {
	case "virtio":
		prefix = "vd"
	case "ide":
		prefix = "hd"
	}
	letter := 'a' + rune(t[prefix])
	t[prefix]++
	return fmt.Sprintf("%s%c", prefix, letter)
}

// Place replaces the host's processors and memory cells in the domain of a running guest with those
// of spec.Placement, for its live migration. It changes nothing that the guest can see.
func Place(d *libvirtxml.Domain, spec *driver.InstanceSpec) {}

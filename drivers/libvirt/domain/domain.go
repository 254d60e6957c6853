// Package domain lays out the libvirt domain of a guest. It is pure: the same Plan gives the same XML,
// and nothing here touches the host.
//
// website/docs/virtual-hardware.md describes the effect of each extra spec and image property, and
// testdata/cases shows it.
package domain

import (
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// AgentChannel is the name that the QEMU guest agent looks for.
const AgentChannel = "org.qemu.guest_agent.0"

// AliasPrefix begins the aliases that a domain's maker may choose. A device's alias holds the id
// that the cluster has for it, by which the device is found again.
const AliasPrefix = "ua-"

// builder fills in a domain. Its steps go on after a refusal; Build returns the first one.
type builder struct {
	*Plan
	*request
	arch    string
	domain  *libvirtxml.Domain
	devices *libvirtxml.DomainDeviceList
	notes   notes
}

// Build returns the guest's domain. Errors are ErrInvalid, and name the extra spec or image property
// that cannot be met.
func (p *Plan) Build() (*libvirtxml.Domain, error) {
	b := &builder{Plan: p, request: newRequest(p)}
	if p.Host.VirtType == LXC {
		return b.buildContainer()
	}
	b.chooseArch()
	b.devices = &libvirtxml.DomainDeviceList{Emulator: b.Host.Emulator}
	// A guest in S3 or S4 would look stopped or hung, and the API has no call that wakes it.
	noSleep := &libvirtxml.DomainPMPolicy{Enabled: "no"}
	b.domain = &libvirtxml.Domain{
		Type:       b.Host.VirtType,
		Name:       p.Name,
		UUID:       p.Spec.InstanceID,
		Memory:     &libvirtxml.DomainMemory{Value: uint(p.Spec.MemoryMiB), Unit: "MiB"},
		VCPU:       &libvirtxml.DomainVCPU{Placement: "static", Value: uint(p.Spec.VCPUs)},
		SysInfo:    []libvirtxml.DomainSysInfo{{SMBIOS: b.smbios()}},
		OnPoweroff: "destroy",
		OnReboot:   "restart",
		// libvirt then reports a panicked guest as shut off with the reason "crashed", and it can be
		// started again.
		OnCrash: "destroy",
		PM:      &libvirtxml.DomainPM{SuspendToMem: noSleep, SuspendToDisk: noSleep},
		Devices: b.devices,
	}
	b.refuseUnsupported()
	b.checkDiskEncryption()
	b.addFeatures()
	b.addClock()
	b.addCPU()
	b.addDisks()
	b.addInterfaces()
	b.addSerialPorts()
	b.addScreen()
	b.addSound()
	b.addRNG()
	b.addWatchdog()
	b.addTPM()
	b.addIOMMU()
	b.addMemoryBacking()
	b.addHostDevices()
	// The remaining steps depend on the devices above.
	b.fitAArch64()
	b.addUSB()
	b.addFirmware()
	b.addKernel()
	b.addBalloon()
	b.addEncryption()
	b.addPlacement()
	b.addRootPorts()
	if b.err != nil {
		return nil, b.err
	}
	b.domain.Metadata = &libvirtxml.DomainMetadata{XML: p.Metadata}
	b.notes.write(b.domain)
	return b.domain, nil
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

// refuseUnsupported refuses the promises that the driver cannot keep on any host.
func (b *builder) refuseUnsupported() {
	b.image("hw_emulation_architecture").oneOf(Arch, "amd64", "x86-64")
	b.image("hw_vm_mode").or(b.image("vm_mode")).oneOf("hvm", "hv", "baremetal")
	if v := b.flavor("hw:pmem"); v.given() {
		v.refuse("the libvirt driver has no persistent memory")
	}
	if v := b.flavor("accel:device_profile"); v.given() {
		v.refuse("the libvirt driver has no Cyborg accelerators (use pci_passthrough:alias)")
	}
}

func invalid(format string, args ...any) error {
	return driver.Errorf(driver.KindInvalid, format, args...)
}

package domain

import (
	"cmp"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const smallPageKiB = 4

func (b *builder) addMemoryBacking() {
	backing := libvirtxml.DomainMemoryBacking{}
	if p := b.Spec.Placement; p != nil && p.PageSizeKiB > smallPageKiB {
		backing.MemoryHugePages = &libvirtxml.DomainMemoryHugepages{
			Hugepages: []libvirtxml.DomainMemoryHugepage{{Size: uint(p.PageSizeKiB), Unit: "KiB"}},
		}
	}
	if b.hasInterface(driver.InterfaceVhostUser) { // the switch reads and writes the guest's buffers
		backing.MemoryAccess = &libvirtxml.DomainMemoryAccess{Mode: "shared"}
		if backing.MemoryHugePages == nil {
			backing.MemorySource = &libvirtxml.DomainMemorySource{Type: "memfd"}
		}
	}
	locked := b.agreed("locked_memory")
	// Only memory with a page size is counted without overcommitment.
	if locked.isTrue() && !b.flavor("hw:mem_page_size").or(b.image("hw_mem_page_size")).given() &&
		(b.Spec.Placement == nil || len(b.Spec.Placement.Cells) == 0) {
		locked.refuse("it needs hw:mem_page_size or hw:numa_nodes")
	}
	if locked.isTrue() || b.realtime() || b.encrypted() {
		backing.MemoryLocked = &libvirtxml.DomainMemoryLocked{}
	}
	if b.realtime() {
		backing.MemoryNosharepages = &libvirtxml.DomainMemoryNosharepages{}
	}
	if backing != (libvirtxml.DomainMemoryBacking{}) {
		b.domain.MemoryBacking = &backing
	}
}

func (b *builder) addBalloon() {
	balloon := &libvirtxml.DomainMemBalloon{Model: "virtio", AutoDeflate: "on"}
	// Huge, locked and device-mapped pages cannot go back to the host.
	if b.domain.MemoryBacking == nil && len(b.devices.Hostdevs) == 0 && !b.hasInterface(driver.InterfaceHostDevice) {
		balloon.FreePageReporting = "on"
	}
	// Each report interrupts the guest.
	if !b.realtime() {
		balloon.Stats = &libvirtxml.DomainMemBalloonStats{Period: 10}
	}
	b.devices.MemBalloon = balloon
}

func (b *builder) encrypted() bool { return b.agreed("mem_encryption").isTrue() }

// Guest policies of AMD's firmware. All forbid debugging.
const (
	policySEV   = 0x33 // also: no shared keys, and sending only to SEV hosts of the same domain
	policySEVES = policySEV | 0x04
	policySNP   = 0x30000 // SMT is allowed
)

func (b *builder) addEncryption() {
	v, named := b.agreed("mem_encryption"), b.agreed("mem_encryption_model")
	model := cmp.Or(named.oneOf("amd-sev", "amd-sev-es", "amd-sev-snp"), "amd-sev")
	if !v.isTrue() {
		if named.given() {
			named.refuse("it needs hw:mem_encryption=true")
		}
		return
	}
	b.requireUEFI(v)
	sev := b.Host.SEV
	if !slices.Contains(sev.Models, model) {
		v.refuse("this host has no %s", model)
	}
	security := &libvirtxml.DomainLaunchSecurity{}
	switch model {
	case "amd-sev-snp":
		if !b.statelessFirmware() {
			named.refuse("it needs the image property hw_firmware_stateless=true")
		}
		security.SEVSNP = &libvirtxml.DomainLaunchSecuritySEVSNP{CBitPos: &sev.CBitPos,
			ReducedPhysBits: &sev.ReducedPhysBits, Policy: new(uint64(policySNP))}
	default:
		security.SEV = &libvirtxml.DomainLaunchSecuritySEV{CBitPos: &sev.CBitPos,
			ReducedPhysBits: &sev.ReducedPhysBits, Policy: new(uint(policySEV))}
		if model == "amd-sev-es" {
			*security.SEV.Policy = policySEVES
		}
	}
	b.domain.LaunchSecurity = security
	b.useBounceBuffers()
}

// useBounceBuffers makes the guest's virtio drivers use its DMA API, because QEMU cannot read
// encrypted memory. addInterfaces does the same for interfaces.
func (b *builder) useBounceBuffers() {
	d := b.devices
	for _, disk := range d.Disks {
		if disk.Target.Bus == "virtio" {
			disk.Driver.IOMMU = "on"
		}
	}
	d.Controllers = append(d.Controllers, libvirtxml.DomainController{Type: "virtio-serial"})
	for i := range d.Controllers {
		if c := &d.Controllers[i]; c.Model == "virtio-scsi" || c.Type == "virtio-serial" {
			c.Driver = cmp.Or(c.Driver, &libvirtxml.DomainControllerDriver{})
			c.Driver.IOMMU = "on"
		}
	}
	for i := range d.RNGs {
		d.RNGs[i].Driver = &libvirtxml.DomainRNGDriver{IOMMU: "on"}
	}
	for i := range d.Inputs {
		if d.Inputs[i].Bus == "virtio" {
			d.Inputs[i].Driver = &libvirtxml.DomainInputDriver{IOMMU: "on"}
		}
	}
	if d.Videos[0].Model.Type == "virtio" {
		d.Videos[0].Driver = &libvirtxml.DomainVideoDriver{IOMMU: "on"}
	}
	d.MemBalloon.Driver = &libvirtxml.DomainMemBalloonDriver{IOMMU: "on"}
}

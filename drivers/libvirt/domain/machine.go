package domain

import (
	"cmp"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// The families of machines. q35 has PCI Express and SATA, pc has PCI and IDE.
const (
	familyPC  = "pc"
	familyQ35 = "q35"
)

// IsMachineType says whether the name is of an x86 machine that this driver can lay out devices for.
func IsMachineType(name string) bool {
	return familyOf(name) == familyPC || familyOf(name) == familyQ35
}

func familyOf(machine string) string {
	switch {
	case machine == familyPC || strings.HasPrefix(machine, "pc-i440fx-"):
		return familyPC
	case machine == familyQ35 || strings.HasPrefix(machine, "pc-q35-"):
		return familyQ35
	case machine == FamilyVirt || strings.HasPrefix(machine, "virt-"):
		return FamilyVirt
	}
	return ""
}

// neededFamily returns the only family that can meet the request, and the key that causes this. The
// family is "" if both can.
func (b *builder) neededFamily() (family string, cause value) {
	need := func(needed string, v value) {
		if family != "" && family != needed {
			v.refuse("it needs machine type %s, and %s needs %s", needed, cause, family)
			return
		}
		family, cause = needed, v
	}
	if b.arch == AArch64 {
		need(FamilyVirt, b.image("hw_architecture").or(b.image("architecture")))
	}
	if v, mode := b.secureBootMode(); mode == "required" {
		need(familyQ35, v)
	}
	if v := b.agreed("mem_encryption"); v.isTrue() {
		need(familyQ35, v)
	}
	if v := b.iommuModel(); v.given() {
		need(familyQ35, v)
	}
	if v, uefi := b.firmwareType(); uefi && family != FamilyVirt && len(b.Host.UEFI) == 1 {
		need(b.Host.UEFI[0], v)
	}
	for _, v := range []value{b.booted("hw_disk_bus"), b.booted("hw_cdrom_bus"), b.rescueImage("hw_rescue_bus")} {
		if strings.EqualFold(v.text, "ide") {
			need(familyPC, v)
		}
	}
	return family, cause
}

// machine returns the machine type. An instance keeps the version that it first had, so that its
// guest sees the same hardware after an upgrade of QEMU.
func (b *builder) machine() string {
	family, cause := b.neededFamily()
	if v := b.image("hw_machine_type"); v.given() {
		asked := familyOf(v.text)
		switch {
		case asked == "" || asked == FamilyVirt && b.arch != AArch64 || !b.Host.hasMachine(v.text):
			b.fail("%s is not supported (want %s that this host's QEMU has)", v,
				b.byArch("pc, q35, or a versioned name of them", "virt, or a versioned name of it"))
		case family != "" && family != asked:
			cause.refuse("it needs machine type %s, and conflicts with %s", family, v)
		}
		if v.text != asked {
			return v.text
		}
		return b.keptMachine(asked, asked)
	}
	if IsMachineType(b.Spec.MachineType) { // not that of an aarch64 guest which a rebuild replaces
		family = cmp.Or(family, familyOf(b.Spec.MachineType))
	}
	if _, uefi := b.firmwareType(); family == "" && uefi {
		family = familyQ35
	}
	if configured := b.Settings.MachineType; family == "" || family == familyOf(configured) {
		return b.keptMachine(familyOf(configured), configured)
	}
	return b.keptMachine(family, family)
}

// keptMachine returns the instance's machine type if this host has it and it is of the family.
func (b *builder) keptMachine(family, fallback string) string {
	if kept := b.Spec.MachineType; familyOf(kept) == family && b.Host.hasMachine(kept) {
		return kept
	}
	if !b.Host.hasMachine(fallback) {
		b.fail("QEMU on this host has no machine type %s", fallback)
	}
	return fallback
}

func (b *builder) q35() bool { return familyOf(b.machine()) == familyQ35 }

// addRootPorts gives a q35 or virt guest a port for each PCI Express device and spare ones, because ports
// cannot be added while it runs. libvirt adds a port if the count here is too low.
func (b *builder) addRootPorts() {
	if familyOf(b.machine()) == familyPC {
		return
	}
	d := b.devices
	// The balloon, the virtio-serial controller, USB, and a bridge for PCI devices.
	used := 4 + len(d.Interfaces) + len(d.Hostdevs) + len(d.RNGs)
	for _, disk := range d.Disks {
		if disk.Target.Bus == "virtio" {
			used++
		}
	}
	for _, input := range d.Inputs {
		if input.Bus == "virtio" {
			used++
		}
	}
	if slices.ContainsFunc(d.Controllers, func(c libvirtxml.DomainController) bool { return c.Type == "scsi" }) {
		used++
	}
	d.Controllers = append(d.Controllers, libvirtxml.DomainController{Type: "pci", Model: "pcie-root"})
	for range used + *b.Settings.SparePCIePorts {
		d.Controllers = append(d.Controllers, libvirtxml.DomainController{Type: "pci", Model: "pcie-root-port"})
	}
}

package domain

import (
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// AArch64 is the architecture that a host can emulate beside its own.
const AArch64 = "aarch64"

// FamilyVirt is the machine of aarch64 guests. It has PCI Express, and neither IDE nor ISA.
const FamilyVirt = "virt"

// aarch64CPU is the model that Nova gives to emulated guests. QEMU is many times slower with newer ones,
// which authenticate pointers.
const aarch64CPU = "cortex-a57"

// ForMachine returns the architecture of a machine type, and what the host offers to it.
func (h *Host) ForMachine(machine string) (string, *Host) {
	if familyOf(machine) == FamilyVirt && h.AArch64 != nil {
		return AArch64, h.AArch64
	}
	return Arch, h
}

// chooseArch sets b.arch. For aarch64 it replaces the host and the settings that concern only x86.
func (b *builder) chooseArch() {
	b.arch = Arch
	v := b.image("hw_architecture").or(b.image("architecture"))
	asked := v.oneOf(append(slices.Clip(x86Names), AArch64)...)
	if rescue := b.rescueImage("hw_architecture").or(b.rescueImage("architecture")); rescue.given() &&
		strings.EqualFold(rescue.text, AArch64) != (asked == AArch64) {
		rescue.refuse("the instance has another architecture")
	}
	if asked != AArch64 {
		return
	}
	if b.Host.AArch64 == nil {
		v.refuse("this host does not emulate it (add it to emulated_architectures)")
		return
	}
	plan, settings := *b.Plan, *b.Settings
	settings.MachineType, settings.CPUMode, settings.CPUModel = FamilyVirt, "custom", aarch64CPU
	settings.CPUModelExtraFlags = nil
	plan.Host, plan.Settings = b.Host.AArch64, &settings
	b.Plan, b.arch = &plan, AArch64
}

// fitAArch64 replaces the parts of a PC that the other steps have added.
func (b *builder) fitAArch64() {
	if b.arch != AArch64 {
		return
	}
	if v := b.booted("hw_firmware_type"); strings.EqualFold(v.text, "bios") {
		v.refuse("aarch64 guests have UEFI")
	}
	if v := b.image("hw_time_hpet"); v.isTrue() {
		v.refuse("aarch64 guests have no HPET")
	}
	if v := b.image("hw_panic_action"); strings.EqualFold(v.text, "poweroff") {
		v.refuse("aarch64 guests have no device that reports a panic")
	}
	if len(b.devices.Serials) > 1 {
		b.image("hw_serial_port_count").or(b.flavor("hw:serial_port_count")).refuse("aarch64 guests have one port")
	}
	features := b.domain.Features
	features.APIC, features.KVM = nil, nil
	features.GIC = &libvirtxml.DomainFeatureGIC{Version: "3"} // version 2 ends at eight processors
	b.domain.PM, b.domain.Clock.Timer, b.devices.Panics = nil, nil, nil
	if len(b.devices.Inputs) == 1 { // there is no PS/2 keyboard
		b.devices.Inputs = append(b.devices.Inputs, libvirtxml.DomainInput{Type: "keyboard", Bus: "usb"})
	}
}

// byArch returns the value for the guest's architecture.
func (b *builder) byArch(x86, aarch64 string) string {
	if b.arch == AArch64 {
		return aarch64
	}
	return x86
}

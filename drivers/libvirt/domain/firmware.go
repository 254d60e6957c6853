package domain

import (
	"fmt"
	"path/filepath"
	"slices"

	"libvirt.org/go/libvirtxml"
)

func (b *builder) firmwareType() (v value, uefi bool) {
	v = b.booted("hw_firmware_type")
	return v, v.oneOf("bios", "uefi") == "uefi" || b.arch == AArch64
}

// secureBootMode returns required, optional, disabled or "", and the key that says so.
func (b *builder) secureBootMode() (value, string) {
	flavor, image := b.flavor("os:secure_boot"), b.image("os_secure_boot")
	if !b.stableRescue() && b.rescueImage("hw_firmware_type").given() {
		image = b.rescueImage("os_secure_boot")
	}
	fromFlavor := flavor.oneOf("required", "optional", "disabled")
	fromImage := image.oneOf("required", "optional", "disabled")
	if fromFlavor == "" || fromFlavor == "optional" && fromImage != "" {
		return image, fromImage
	}
	if fromImage != "" && fromImage != "optional" && fromImage != fromFlavor {
		image.refuse("it conflicts with %s", flavor)
	}
	return flavor, fromFlavor
}

// requireUEFI refuses v for a BIOS guest. UEFI is not implied: most BIOS images would not boot.
func (b *builder) requireUEFI(v value) {
	if _, uefi := b.firmwareType(); !uefi {
		v.refuse("it needs the image property hw_firmware_type=uefi")
	}
}

func (b *builder) addFirmware() {
	os := &libvirtxml.DomainOS{
		Type:   &libvirtxml.DomainOSType{Arch: b.arch, Machine: b.machine(), Type: "hvm"},
		SMBios: &libvirtxml.DomainSMBios{Mode: "sysinfo"},
	}
	b.domain.OS = os
	if b.flavor("hw:boot_menu").isTrue() || b.image("hw_boot_menu").isTrue() {
		os.BootMenu = &libvirtxml.DomainBootMenu{Enable: "yes"}
	}
	v, uefi := b.firmwareType()
	if uefi && len(b.Host.UEFI) == 0 {
		v.refuse("this host has no UEFI firmware (install OVMF)")
	}
	secure, stateless := b.secureBoot(), b.statelessFirmware()
	if !uefi {
		// "No bootable device" then appears in the console log.
		os.BIOS = &libvirtxml.DomainBIOS{UseSerial: "yes"}
		return
	}
	os.Firmware = "efi"
	os.FirmwareInfo = &libvirtxml.DomainOSFirmwareInfo{Features: []libvirtxml.DomainOSFirmwareFeature{
		{Name: "enrolled-keys", Enabled: yesNo(secure)}, {Name: "secure-boot", Enabled: yesNo(secure)},
	}}
	variables := NVRAM
	if secure {
		b.domain.Features.SMM, variables = &libvirtxml.DomainFeatureSMM{State: "on"}, SecureNVRAM
	}
	if stateless {
		os.Loader = &libvirtxml.DomainLoader{Stateless: "yes"}
	} else {
		os.NVRam = &libvirtxml.DomainNVRam{NVRam: filepath.Join(b.Dir, variables)}
	}
}

func (b *builder) secureBoot() bool {
	v, mode := b.secureBootMode()
	if mode == "required" {
		b.requireUEFI(v)
		if !b.Host.SecureBoot {
			v.refuse("this host has no UEFI firmware with enrolled keys")
		}
		return true
	}
	// Secure boot needs SMM and variables, which encrypted and stateless guests may lack.
	return mode == "optional" && b.Host.SecureBoot && b.q35() && !b.image("hw_firmware_stateless").isTrue() &&
		!b.encrypted()
}

func (b *builder) statelessFirmware() bool {
	v := b.image("hw_firmware_stateless")
	if !v.isTrue() {
		return false
	}
	b.requireUEFI(v)
	if !b.Host.StatelessFirmware {
		v.refuse("this host has no stateless UEFI firmware")
	}
	return true
}

// addKernel boots the guest without a boot loader. The default command line is Nova's.
func (b *builder) addKernel() {
	if b.Kernel == "" {
		return
	}
	os := b.domain.OS
	os.Kernel, os.Initrd, os.Cmdline = b.Kernel, b.Ramdisk, b.image("os_command_line").text
	if b.Rescue != nil {
		os.Cmdline = b.rescueImage("os_command_line").text
	}
	if os.Cmdline != "" {
		return
	}
	os.Cmdline = fmt.Sprintf("root=%s console=tty0 console=%s console=hvc0", b.rootDevice(),
		b.byArch("ttyS0", "ttyAMA0"))
	if !b.Host.kvm() {
		os.Cmdline += " no_timer_check"
	}
}

// rootDevice returns Linux's name of the disk that boots first. All buses but virtio share sdX.
func (b *builder) rootDevice() string {
	disks := b.devices.Disks
	first := slices.IndexFunc(disks, func(d libvirtxml.DomainDisk) bool { return d.Boot != nil })
	if first < 0 {
		return "/dev/vda"
	}
	if disks[first].Target.Bus == "virtio" {
		return "/dev/" + disks[first].Target.Dev
	}
	letter := 'a'
	for _, d := range disks[:first] {
		if d.Device == "disk" && d.Target.Bus != "virtio" {
			letter++
		}
	}
	return "/dev/sd" + string(letter)
}

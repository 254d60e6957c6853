package domain

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Values of extra specs and image properties, with QEMU's device for each.
var (
	soundModels = map[string]string{
		"sb16": "sb16", "es1370": "ES1370", "ac97": "AC97", "ich6": "intel-hda", "ich9": "ich9-intel-hda",
	}
	usbModels   = map[string]string{"none": "", "nec-xhci": "nec-usb-xhci", "qemu-xhci": "qemu-xhci"}
	tpmModels   = map[string]string{"tpm-tis": "tpm-tis", "tpm-crb": "tpm-crb"}
	iommuModels = map[string]string{"intel": "intel-iommu", "virtio": "virtio-iommu-pci", "auto": ""}
)

const maxUSBPorts = 15

func (b *builder) addSound() {
	v := b.agreed("sound_model")
	if strings.EqualFold(v.text, "usb") || strings.EqualFold(v.text, "virtio") {
		v.refuse("QEMU can neither migrate nor suspend a guest with this device (use ich9)")
	}
	if model := v.model(b.Host, soundModels); model != "" {
		b.devices.Sounds = []libvirtxml.DomainSound{{Model: model}}
	}
}

func (b *builder) usbModel() value { return b.agreed("usb_model") }

// addUSB adds the controller that is asked for. Without one, libvirt adds the machine's default.
func (b *builder) addUSB() {
	v, redirected := b.usbModel(), b.agreed("redirected_usb_ports")
	model, ports := v.model(b.Host, usbModels), redirected.number(0, maxUSBPorts)
	if ports > 0 && (model == "" || model == "none") {
		redirected.refuse("it needs hw:usb_model nec-xhci or qemu-xhci")
	}
	if ports > 0 && (!b.Settings.SPICE || len(b.devices.Graphics) == 0 || !b.Host.hasDevice("usb-redir")) {
		redirected.refuse("it needs a SPICE console with USB redirection")
	}
	for range ports {
		b.devices.RedirDevs = append(b.devices.RedirDevs, libvirtxml.DomainRedirDev{Bus: "usb", Source: spiceChannel()})
	}
	if model = cmp.Or(model, b.byArch("", "qemu-xhci")); model == "" { // virt has no default
		return
	}
	controller := libvirtxml.DomainController{Type: "usb", Index: new(uint(0)), Model: model}
	if model != "none" {
		controller.USB = &libvirtxml.DomainControllerUSB{Port: new(uint(maxUSBPorts))}
	} else if b.usesBus("usb") || len(b.devices.Inputs) > 0 && b.devices.Inputs[0].Bus == "usb" {
		v.refuse("the image asks for a disk or an input device on USB")
	}
	b.devices.Controllers = append(b.devices.Controllers, controller)
}

func (b *builder) addRNG() {
	b.image("hw_rng_model").oneOf("virtio")
	if allowed := b.flavor("hw_rng:allowed"); allowed.given() && !allowed.isTrue() {
		return
	}
	rng := libvirtxml.DomainRNG{
		Model:   "virtio",
		Backend: &libvirtxml.DomainRNGBackend{Random: &libvirtxml.DomainRNGBackendRandom{Device: "/dev/urandom"}},
	}
	period := b.flavor("hw_rng:rate_period").number(0, math.MaxInt32)
	if bytes := b.flavor("hw_rng:rate_bytes").number(0, math.MaxInt32); bytes > 0 {
		rng.Rate = &libvirtxml.DomainRNGRate{Bytes: uint(bytes), Period: uint(cmp.Or(period, 1000))}
	}
	b.devices.RNGs = []libvirtxml.DomainRNG{rng}
}

func (b *builder) addWatchdog() {
	v := b.image("hw_watchdog_action").or(b.flavor("hw:watchdog_action"))
	if action := v.oneOf("disabled", "none", "pause", "poweroff", "reset"); action != "" && action != "disabled" {
		b.devices.Watchdogs = []libvirtxml.DomainWatchdog{{Model: "i6300esb", Action: action}}
	}
}

// addTPM adds a TPM that swtpm emulates. libvirt keeps its state until the domain is undefined.
func (b *builder) addTPM() {
	v, named := b.agreed("tpm_version"), b.agreed("tpm_model")
	version, model := v.oneOf("1.2", "2.0"), named.model(b.Host, tpmModels)
	switch {
	case version == "" && model != "":
		named.refuse("it needs hw:tpm_version")
	case version == "":
		return
	case model == "tpm-crb" && version != "2.0":
		named.refuse("it needs hw:tpm_version=2.0")
	case !slices.Contains(b.Host.TPMVersions, version):
		v.refuse("this host cannot emulate such a TPM (install swtpm)")
	}
	emulator := &libvirtxml.DomainTPMBackendEmulator{Version: version, Encryption: b.tpmEncryption()}
	b.devices.TPMs = []libvirtxml.DomainTPM{{Model: cmp.Or(model, "tpm-tis"),
		Backend: &libvirtxml.DomainTPMBackend{Emulator: emulator}}}
}

func (b *builder) iommuModel() value {
	return b.flavor("hw:viommu_model").or(b.image("hw_viommu_model"))
}

func (b *builder) addIOMMU() {
	v := b.iommuModel()
	model := v.model(b.Host, iommuModels)
	hasVirtio := b.Host.Libvirt >= 8_003_000 && b.Host.hasDevice(iommuModels["virtio"])
	switch {
	case model == "":
	case model != "intel" && hasVirtio:
		b.devices.IOMMU = &libvirtxml.DomainIOMMU{Model: "virtio"}
	case model == "virtio":
		v.refuse("it needs libvirt 8.3")
	case !b.Host.hasDevice(iommuModels["intel"]):
		v.refuse("QEMU on this host has no IOMMU")
	default:
		// Interrupt remapping needs QEMU's own I/O APIC, and its extended mode needs KVM.
		b.domain.Features.IOAPIC = &libvirtxml.DomainFeatureIOAPIC{Driver: "qemu"}
		b.devices.IOMMU = &libvirtxml.DomainIOMMU{Model: "intel", Driver: &libvirtxml.DomainIOMMUDriver{
			IntRemap: "on", CachingMode: "on", EIM: onOff(b.Host.kvm()), IOTLB: "on", AWBits: 48,
		}}
	}
}

package extract

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/internal/termtext"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

var (
	machineForm = lazyregexp.New(`^(pc|q35|virt)(-[a-z0-9._-]+)?$`)
	deviceForm  = lazyregexp.New(`^[a-z]d[a-z]$`)
)

// devicePrefixes has the buses of disks, and how the names of their devices begin.
var devicePrefixes = map[string]string{"virtio": "vd", "scsi": "sd", "sata": "sd", "usb": "sd", "ide": "hd"}

func notInNames(r rune) bool {
	return r > unicode.MaxASCII || (!unicode.In(r, unicode.Letter, unicode.Digit) && !strings.ContainsRune("._-", r))
}

// newDomain describes the guest with its files in dir. Its interfaces are in libvirt's network
// "default". Devices of the host are left out, and a TPM starts empty.
func newDomain(m *target.Manifest, dir string) *libvirtxml.Domain {
	i := &m.Instance
	name := strings.Trim(strings.Join(strings.FieldsFunc(i.Name, notInNames), "-"), "-.")
	d := &libvirtxml.Domain{
		Type:     "kvm",
		Name:     cmp.Or(name[:min(len(name), 64)], i.ID),
		Title:    strings.Join(strings.Fields(termtext.Clean(i.Name)), " "),
		Memory:   &libvirtxml.DomainMemory{Value: uint(max(i.Flavor.MemoryMiB, 1)), Unit: "MiB"},
		VCPU:     &libvirtxml.DomainVCPU{Value: uint(max(i.Flavor.VCPUs, 1))},
		CPU:      &libvirtxml.DomainCPU{Mode: "host-model"},
		Clock:    &libvirtxml.DomainClock{Offset: "utc"},
		Features: &libvirtxml.DomainFeatureList{ACPI: &libvirtxml.DomainFeature{}},
		Devices: &libvirtxml.DomainDeviceList{
			Consoles: []libvirtxml.DomainConsole{{
				Source: &libvirtxml.DomainChardevSource{Pty: &libvirtxml.DomainChardevSourcePty{}},
				Target: &libvirtxml.DomainConsoleTarget{Type: "serial"}}},
			Graphics: []libvirtxml.DomainGraphic{{
				VNC: &libvirtxml.DomainGraphicVNC{AutoPort: "yes", Listen: "127.0.0.1"}}},
			Videos: []libvirtxml.DomainVideo{{
				Model: libvirtxml.DomainVideoModel{Type: cmp.Or(property(m, "hw_video_model"), "virtio")}}},
		},
	}
	if id, err := uuids.Parse(i.ID); err == nil {
		d.UUID = id.String()
	}
	if property(m, "os_type") == "windows" {
		d.Clock.Offset = "localtime"
	}
	addFirmware(d, m, dir)
	addDisks(d.Devices, m, dir)
	model := strings.TrimPrefix(cmp.Or(property(m, "hw_vif_model"), "virtio"), "virtual") // as in VirtualVmxnet3
	for _, port := range m.Ports {
		d.Devices.Interfaces = append(d.Devices.Interfaces, libvirtxml.DomainInterface{
			MAC: &libvirtxml.DomainInterfaceMAC{Address: port.MAC},
			Source: &libvirtxml.DomainInterfaceSource{
				Network: &libvirtxml.DomainInterfaceSourceNetwork{Network: "default"}},
			Model: &libvirtxml.DomainInterfaceModel{Type: model},
		})
	}
	if len(m.TPMState) > 0 {
		d.Devices.TPMs = []libvirtxml.DomainTPM{{Model: setting(m, "hw:tpm_model"),
			Backend: &libvirtxml.DomainTPMBackend{
				Emulator: &libvirtxml.DomainTPMBackendEmulator{Version: cmp.Or(setting(m, "hw:tpm_version"), "2.0")}}}}
	}
	return d
}

func property(m *target.Manifest, name string) string {
	return strings.ToLower(m.Instance.ImageProperties[name])
}

// setting returns an extra spec of the flavor, or else the image property of the same name.
func setting(m *target.Manifest, spec string) string {
	return cmp.Or(strings.ToLower(m.Instance.Flavor.ExtraSpecs[spec]), property(m, strings.Replace(spec, ":", "_", 1)))
}

func addFirmware(d *libvirtxml.Domain, m *target.Manifest, dir string) {
	arch, machine := "x86_64", "q35"
	if slices.ContainsFunc(m.Disks, func(disk target.Disk) bool { return disk.Bus == "ide" }) {
		machine = "pc"
	}
	if kept := cmp.Or(m.Instance.MachineType, property(m, "hw_machine_type")); machineForm.MatchString(kept) {
		machine = kept
	}
	if cmp.Or(property(m, "hw_architecture"), property(m, "architecture")) == "aarch64" &&
		!strings.HasPrefix(machine, "virt") {
		machine = "virt"
	}
	if strings.HasPrefix(machine, "virt") {
		arch, d.CPU.Mode = "aarch64", "host-passthrough"
	} else {
		d.Features.APIC = &libvirtxml.DomainFeatureAPIC{}
	}
	d.OS = &libvirtxml.DomainOS{Type: &libvirtxml.DomainOSType{Arch: arch, Machine: machine, Type: "hvm"}}
	if property(m, "hw_firmware_type") != "uefi" && arch != "aarch64" && len(m.UEFIVariables) == 0 {
		return
	}
	// Firmware for secure boot also starts with variables that have no keys, so it suits "optional".
	secure := "no"
	if mode := setting(m, "os:secure_boot"); strings.Contains(machine, "q35") &&
		(mode == "required" || (mode == "optional" && property(m, "os_secure_boot") != "disabled")) {
		secure, d.Features.SMM = "yes", &libvirtxml.DomainFeatureSMM{State: "on"}
	}
	d.OS.Firmware = "efi"
	d.OS.FirmwareInfo = &libvirtxml.DomainOSFirmwareInfo{Features: []libvirtxml.DomainOSFirmwareFeature{
		{Name: "enrolled-keys", Enabled: secure}, {Name: "secure-boot", Enabled: secure}}}
	if len(m.UEFIVariables) > 0 && m.Instance.Driver == "libvirt" {
		d.OS.NVRam = &libvirtxml.DomainNVRam{NVRam: filepath.Join(dir, variablesFile)}
	}
}

func addDisks(devices *libvirtxml.DomainDeviceList, m *target.Manifest, dir string) {
	taken := map[string]bool{}
	var boots []int
	for n, d := range m.Disks {
		bus := d.Bus
		if devicePrefixes[bus] == "" || (d.CDROM && bus == "virtio") {
			bus = "sata"
		}
		// There are letters for all target.MaxDisks disks.
		prefix, device := devicePrefixes[bus], strings.TrimPrefix(d.Device, "/dev/")
		for letter := 'a'; !deviceForm.MatchString(device) || device[:2] != prefix || taken[device]; letter++ {
			device = prefix + string(letter)
		}
		taken[device] = true
		disk := libvirtxml.DomainDisk{
			Device: "disk",
			Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: "qcow2"},
			Source: &libvirtxml.DomainDiskSource{
				File: &libvirtxml.DomainDiskSourceFile{File: filepath.Join(dir, DiskFile(n))}},
			Target: &libvirtxml.DomainDiskTarget{Dev: device, Bus: bus},
		}
		if d.CDROM {
			disk.Device, disk.ReadOnly = "cdrom", &libvirtxml.DomainDiskReadOnly{}
		}
		if d.Volume != nil && !strings.ContainsFunc(d.Name, notInNames) {
			disk.Serial = d.Name // guests find volumes by it in /dev/disk/by-id
		}
		if d.BootIndex >= 0 {
			boots = append(boots, n)
		}
		if bus == "scsi" {
			devices.Controllers = []libvirtxml.DomainController{{Type: "scsi", Index: new(uint(0)),
				Model: cmp.Or(property(m, "hw_scsi_model"), "virtio-scsi")}}
		}
		devices.Disks = append(devices.Disks, disk)
	}
	slices.SortStableFunc(boots, func(a, b int) int { return cmp.Compare(m.Disks[a].BootIndex, m.Disks[b].BootIndex) })
	for order, n := range boots {
		devices.Disks[n].Boot = &libvirtxml.DomainDeviceBoot{Order: uint(order + 1)}
	}
}

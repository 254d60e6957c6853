package vmware

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"uuid"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The values of image properties in lower case, with govmomi's names. "" is the default.
var (
	firmwares = map[string]string{"": "bios", "bios": "bios", "uefi": "efi"}
	diskBuses = map[string]string{"": "scsi", "scsi": "scsi"}
	adapters  = map[string]string{"": "lsilogic", "lsilogic": "lsilogic", "lsilogicsas": "lsilogic-sas",
		"buslogic": "buslogic", "paravirtual": "pvscsi"}
	cardModels = map[string]string{"": "vmxnet3", "vmxnet3": "vmxnet3", "virtualvmxnet3": "vmxnet3", "e1000": "e1000",
		"virtuale1000": "e1000", "e1000e": "e1000e", "virtuale1000e": "e1000e"}
)

// choose looks up the value of an image property.
func choose(key, value string, choices map[string]string) (string, error) {
	if name, ok := choices[strings.ToLower(value)]; ok {
		return name, nil
	}
	return "", driver.Errorf(driver.KindInvalid, "invalid %s %q for VMware (want one of %s)", key, value,
		strings.Join(slices.Sorted(maps.Keys(choices))[1:], ", "))
}

// The keys of flavors and images that describe hardware, and those of their pairs in lower case that the
// driver follows or that ask for nothing. The file of an image says its vmware_disktype.
var (
	hardwareKey = regexp.MustCompile(`^((hw|quota|vmware)[:_]|(img_)?hide_hypervisor_id$)`)
	servedPair  = regexp.MustCompile(`^(hw_(firmware_type|disk_bus|vif_model)=|hw_rng:allowed=|` +
		`vmware_(ostype|adaptertype|disktype|image_version)=|vmware:hw_version=|` +
		`quota:(cpu|memory)_(limit|reservation|shares_level|shares_share)=|` +
		`(hw[:_]cpu_policy=shared|hw_architecture=(x86_64|i686)|hw_vm_mode=hvm)$|` +
		`[^=]*=(|false|no|off|0|none|disabled)$)`)
)

// unserved returns the pairs of flavor and image that ask for hardware which the driver does not make.
func unserved(spec *driver.InstanceSpec) (pairs []string) {
	for _, keys := range []map[string]string{spec.ExtraSpecs, spec.Properties()} {
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			pair := key + "=" + strings.ToLower(keys[key])
			if hardwareKey.MatchString(key) && !servedPair.MatchString(pair) {
				pairs = append(pairs, pair)
			}
		}
	}
	return pairs
}

// checkFlavor refuses what a VM of this driver cannot have. Another host may.
func checkFlavor(spec *driver.InstanceSpec) error {
	lacks := strings.Join(unserved(spec), ", ")
	switch {
	case len(spec.Ephemerals()) > 0 || spec.SwapMiB > 0:
		lacks = "ephemeral or swap disks"
	case spec.MemoryMiB%4 != 0:
		lacks = "memory that is no multiple of 4 MiB"
	case spec.Key != nil:
		lacks = "encrypted disks or a TPM"
	case spec.Placement != nil:
		lacks = "pinned CPUs, NUMA cells, huge pages or devices of the host"
	case spec.Kernel != nil || spec.Image != nil && spec.Image.DiskFormat == "iso":
		lacks = "a kernel or a CD to boot from"
	case spec.Properties()["os_secure_boot"] == "required" || spec.ExtraSpecs["os:secure_boot"] == "required":
		lacks = "Secure Boot"
	case spec.ExtraSpecs["vmware:storage_policy"] != "":
		lacks = "storage policies"
	case lacks == "":
		_, err := allocations(spec.ExtraSpecs)
		return err
	}
	return driver.Errorf(driver.KindNotSupported, "guests on VMware cannot have %s", lacks)
}

// hardware returns the configuration of a new VM, and its devices: a controller with the disks.
func hardware(spec *driver.InstanceSpec, disks []*disk) (config types.VirtualMachineConfigSpec,
	devices object.VirtualDeviceList, err error) {
	property := func(key string, choices map[string]string) string {
		name, wrong := choose(key, spec.Properties()[key], choices)
		err = cmp.Or(err, wrong)
		return name
	}
	config = types.VirtualMachineConfigSpec{NumCPUs: int32(spec.VCPUs), MemoryMB: spec.MemoryMiB,
		GuestId:  cmp.Or(spec.Properties()["vmware_ostype"], string(types.VirtualMachineGuestOsIdentifierOtherGuest64)),
		Firmware: property("hw_firmware_type", firmwares), Version: spec.ExtraSpecs["vmware:hw_version"]}
	if strings.HasPrefix(spec.MachineType, "vmx-") {
		config.Version = spec.MachineType
	}
	if _, err := uuid.Parse(spec.InstanceID); err == nil {
		config.Uuid = spec.InstanceID // the guest reads it from its firmware
	}
	property("hw_disk_bus", diskBuses)
	adapter := property("vmware_adaptertype", adapters)
	if err != nil {
		return config, nil, err
	}
	controller, err := devices.CreateSCSIController(adapter)
	if err != nil {
		return config, nil, err
	}
	devices = append(devices, controller)
	for _, d := range disks {
		devices = append(devices, newDisk(devices, controller.GetVirtualDevice().Key, d.unit, d.capacity>>10))
	}
	return config, devices, nil
}

// newDisk returns a thin disk to add to devices.
func newDisk(devices object.VirtualDeviceList, controller int32, unit int, kib int64) *types.VirtualDisk {
	return &types.VirtualDisk{CapacityInKB: max(kib, minDiskSize>>10), VirtualDevice: types.VirtualDevice{
		Key: devices.NewKey(), ControllerKey: controller, UnitNumber: new(int32(unit)),
		Backing: &types.VirtualDiskFlatVer2BackingInfo{DiskMode: string(types.VirtualDiskModePersistent),
			ThinProvisioned: new(true)}}}
}

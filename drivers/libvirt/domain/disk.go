package domain

import (
	"cmp"
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"
)

// DiskAlias returns the alias of the disk with a role.
func DiskAlias(role Role) string { return AliasPrefix + "disk-" + string(role) }

func (p *Plan) stableRescue() bool {
	return p.Rescue != nil && p.Rescue.Properties["hw_rescue_bus"]+p.Rescue.Properties["hw_rescue_device"] != ""
}

func (b *builder) disks() (disks []libvirtxml.DomainDisk, controllers []libvirtxml.DomainController, err error) {
	ordered := slices.Clone(b.Disks)
	rescue := slices.IndexFunc(ordered, func(d Disk) bool { return d.Role == Rescue })
	boot := []Role{Root, ISO}
	if rescue >= 0 {
		boot = []Role{Rescue}
		if b.stableRescue() {
			ordered = append(slices.Delete(ordered, rescue, rescue+1), b.Disks[rescue])
		}
	}
	targets := targets{}
	for _, d := range ordered {
		cd, bus := d.Role == ISO || d.Role == ConfigCD, ""
		if d.Role == Rescue && b.Rescue != nil {
			cd = b.Rescue.DiskFormat == "iso" || b.Rescue.Properties["hw_rescue_device"] == "cdrom"
			if bus = b.Rescue.Properties["hw_rescue_bus"]; bus != "" && diskBuses[bus] == "" {
				return nil, nil, invalid("image property hw_rescue_bus %q is not supported; it may be %s", bus,
					alternatives(diskBuses))
			}
		}
		disk := libvirtxml.DomainDisk{Device: "disk", Source: d.Source(), BackingStore: d.BackingStore(),
			Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: d.Format, Cache: b.Host.CacheMode},
			Serial: string(d.Role), Alias: &libvirtxml.DomainAlias{Name: DiskAlias(d.Role)}}
		if cd {
			disk.Device, bus = "cdrom", cmp.Or(bus, b.hardware.cdromBus)
		} else {
			disk.Driver.Discard, disk.Driver.ErrorPolicy, bus = "unmap", "enospace", cmp.Or(bus, b.hardware.diskBus)
		}
		disk.Target = &libvirtxml.DomainDiskTarget{Dev: targets.next(bus), Bus: bus}
		if cd || d.Role == ConfigDisk && bus != "ide" && bus != "sata" { // those cannot be read-only
			disk.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
		}
		if i := slices.Index(boot, d.Role); i >= 0 {
			disk.Boot = &libvirtxml.DomainDeviceBoot{Order: uint(i + 1)}
		}
		if bus == "scsi" {
			controllers = []libvirtxml.DomainController{{Type: "scsi", Index: new(uint(0)), Model: "virtio-scsi"}}
		}
		disks = append(disks, disk)
	}
	return disks, controllers, nil
}

// targets hands out device names, counting for each prefix on its own.
type targets map[string]int

// next returns vda, vdb, ... for virtio, hda, ... for IDE, sda, ... for the rest. A guest has six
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

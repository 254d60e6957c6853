package domain

import (
	"cmp"
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"
)

// Values of image properties, with QEMU's device for each.
var (
	diskBuses = map[string]string{
		"virtio": "virtio-blk-pci", "scsi": "scsi-hd", "ide": "piix3-ide", "sata": "ich9-ahci", "usb": "usb-storage",
	}
	cdBuses    = map[string]string{"scsi": "scsi-cd", "ide": "piix3-ide", "sata": "ich9-ahci", "usb": "usb-storage"}
	scsiModels = map[string]string{
		"virtio-scsi": "virtio-scsi-pci", "lsilogic": "lsi53c895a", "lsisas1068": "mptsas1068",
		"lsisas1078": "megasas", "vmpvscsi": "pvscsi",
	}
)

const maxIDEDrives = 4

// DiskAlias returns the alias of the disk with a role. Its serial number is the role itself.
func DiskAlias(role Role) string { return AliasPrefix + "disk-" + string(role) }

// addDisks adds the disks in the order in which the guest is to see them.
func (b *builder) addDisks() {
	if b.Settings.DiskIO == "native" && b.Host.CacheMode != "none" && b.Host.CacheMode != "directsync" {
		b.fail("disk_io native needs disk_cache none or directsync, and this host uses %s", b.Host.CacheMode)
	}
	ordered, boot := b.Disks, []Role{Root, ISO}
	if i := slices.IndexFunc(ordered, func(d Disk) bool { return d.Role == Rescue }); i >= 0 {
		boot = []Role{Rescue}
		if b.stableRescue() {
			ordered = slices.Concat(ordered[:i], ordered[i+1:], ordered[i:i+1])
		}
	}
	diskBus := cmp.Or(b.booted("hw_disk_bus").model(b.Host, diskBuses), "virtio")
	cdBus := b.cdBus()
	limits, names := b.diskQuota(), targets{}
	for _, d := range ordered {
		cd, bus := d.Role == ISO || d.Role == ConfigCD, ""
		if d.Role == Rescue {
			cd, bus = b.rescueDevice()
		}
		var disk libvirtxml.DomainDisk
		if cd {
			disk = b.drive(&d, "cdrom", cmp.Or(bus, cdBus))
		} else {
			disk = b.drive(&d, "disk", cmp.Or(bus, diskBus))
			disk.IOTune = limits
		}
		disk.Target.Dev = names.next(disk.Target.Bus)
		if i := slices.Index(boot, d.Role); i >= 0 {
			disk.Boot = &libvirtxml.DomainDeviceBoot{Order: uint(i + 1)}
		}
		b.devices.Disks = append(b.devices.Disks, disk)
	}
	if names["hd"] > maxIDEDrives {
		b.fail("the guest has %d drives on IDE, which takes %d (set the image property hw_disk_bus or hw_cdrom_bus "+
			"to sata)", names["hd"], maxIDEDrives)
	}
	b.addSCSIController()
}

func (b *builder) cdBus() string {
	if bus := b.booted("hw_cdrom_bus").model(b.Host, cdBuses); bus != "" {
		return bus
	}
	if b.q35() {
		return "sata"
	}
	return "ide"
}

// rescueDevice returns whether the rescue disk is a CD, and its bus, or "" for the usual one.
func (b *builder) rescueDevice() (cd bool, bus string) {
	device := b.rescueImage("hw_rescue_device").oneOf("cdrom", "disk")
	if device == "cdrom" || b.Rescue != nil && b.Rescue.DiskFormat == "iso" {
		return true, b.rescueImage("hw_rescue_bus").model(b.Host, cdBuses)
	}
	return false, b.rescueImage("hw_rescue_bus").model(b.Host, diskBuses)
}

func (b *builder) drive(d *Disk, device, bus string) libvirtxml.DomainDisk {
	disk := libvirtxml.DomainDisk{
		Device: device, Source: d.Source(), BackingStore: d.BackingStore(),
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: d.Format, Cache: b.Host.CacheMode,
			IO: b.Settings.DiskIO},
		Target: &libvirtxml.DomainDiskTarget{Bus: bus},
		Serial: string(d.Role),
		Alias:  &libvirtxml.DomainAlias{Name: DiskAlias(d.Role)},
	}
	// Hard disks on IDE and SATA cannot be read-only.
	if device == "cdrom" || d.Role == ConfigDisk && bus != "ide" && bus != "sata" {
		disk.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
	} else {
		// enospace pauses the guest when the host's disk is full, and reports other errors to it.
		disk.Driver.Discard, disk.Driver.DetectZeros, disk.Driver.ErrorPolicy = "unmap", "unmap", "enospace"
	}
	if bus == "virtio" && *b.Settings.DiskIOThread {
		b.domain.IOThreads, disk.Driver.IOThread = 1, new(uint(1))
	}
	return disk
}

// addSCSIController adds a controller if a disk needs one or the image names one.
func (b *builder) addSCSIController() {
	model := b.booted("hw_scsi_model").model(b.Host, scsiModels)
	if model != "" || b.usesBus("scsi") {
		b.devices.Controllers = append(b.devices.Controllers,
			libvirtxml.DomainController{Type: "scsi", Index: new(uint(0)), Model: cmp.Or(model, "virtio-scsi")})
	}
}

func (b *builder) usesBus(bus string) bool {
	return slices.ContainsFunc(b.devices.Disks, func(d libvirtxml.DomainDisk) bool { return d.Target.Bus == bus })
}

// diskQuota returns the limits of each hard disk, or nil.
func (b *builder) diskQuota() *libvirtxml.DomainDiskIOTune {
	limits := func(unit string) (total, read, write uint64) {
		const most = 1e15 // QEMU's bound
		v := b.flavor("quota:disk_total_" + unit + "_sec")
		total = uint64(v.number(0, most))
		read = uint64(b.flavor("quota:disk_read_"+unit+"_sec").number(0, most))
		write = uint64(b.flavor("quota:disk_write_"+unit+"_sec").number(0, most))
		if total > 0 && read+write > 0 {
			v.refuse("QEMU limits either the total or reads and writes")
		}
		return total, read, write
	}
	tune := libvirtxml.DomainDiskIOTune{}
	tune.TotalBytesSec, tune.ReadBytesSec, tune.WriteBytesSec = limits("bytes")
	tune.TotalIopsSec, tune.ReadIopsSec, tune.WriteIopsSec = limits("iops")
	if tune == (libvirtxml.DomainDiskIOTune{}) {
		return nil
	}
	return &tune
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

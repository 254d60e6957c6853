package domain

import (
	"cmp"
	"regexp"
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
	if err := b.Settings.CheckCache(b.Host.CacheMode); err != nil {
		b.fail("%v", err)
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
	limits := b.diskQuota()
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
		if i := slices.Index(boot, d.Role); i >= 0 {
			disk.Boot = &libvirtxml.DomainDeviceBoot{Order: uint(i + 1)}
		}
		b.devices.Disks = append(b.devices.Disks, disk)
	}
	b.addVolumes(diskBus, cdBus)
	b.nameDisks()
	b.addSCSIController()
}

func (b *builder) hasDisk(role Role) bool {
	return slices.ContainsFunc(b.Disks, func(d Disk) bool { return d.Role == role })
}

// rescueFirst reports whether a rescue disk comes before the guest's own.
func (b *builder) rescueFirst() bool { return b.hasDisk(Rescue) && !b.stableRescue() }

// nameDisks gives the root disk the first name, each volume the one that it asks for, and the other
// disks the free ones. libvirt orders disks by name, so behind a rescue disk all are named anew.
func (b *builder) nameDisks() {
	disks, names, onIDE := b.devices.Disks, targets{}, 0
	for i := range disks {
		if b.rescueFirst() || disks[i].Alias.Name == DiskAlias(Root) {
			names.assign(&disks[i], "")
		}
	}
	for _, v := range b.Spec.Volumes {
		i := slices.IndexFunc(disks, func(d libvirtxml.DomainDisk) bool { return VolumeID(&d) == v.ID })
		if disks[i].Target.Dev == "" && v.Device != "" {
			names.assign(&disks[i], v.Device)
		}
	}
	for i := range disks {
		if disks[i].Target.Dev == "" {
			names.assign(&disks[i], "")
		}
		if disks[i].Target.Bus == "ide" {
			onIDE++
		}
	}
	if onIDE > maxIDEDrives {
		b.fail("the guest has %d drives on IDE, which takes %d (set the image property hw_disk_bus or hw_cdrom_bus "+
			"to sata)", onIDE, maxIDEDrives)
	}
}

func (b *builder) cdBus() string {
	if bus := b.booted("hw_cdrom_bus").model(b.Host, cdBuses); bus != "" {
		return bus
	}
	return defaultCDBus[familyOf(b.machine())]
}

// defaultCDBus has the bus of CD drives for each family of machines.
var defaultCDBus = map[string]string{familyPC: "ide", familyQ35: "sata", FamilyVirt: "scsi"}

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
			IO: b.Settings.diskIO(b.Host, b.Host.CacheMode)},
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
	if model == "" && !b.usesBus("scsi") {
		return
	}
	controller := scsiController(cmp.Or(model, "virtio-scsi"), *b.Settings.DiskIOThread)
	if controller.Driver != nil {
		b.domain.IOThreads = 1
	}
	b.devices.Controllers = append(b.devices.Controllers, *controller)
}

// scsiController returns the first controller of a guest. Only virtio-scsi can use a thread of its own.
func scsiController(model string, ioThread bool) *libvirtxml.DomainController {
	controller := &libvirtxml.DomainController{Type: "scsi", Index: new(uint(0)), Model: model}
	if ioThread && model == "virtio-scsi" {
		controller.Driver = &libvirtxml.DomainControllerDriver{IOThread: 1}
	}
	return controller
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

// targets is the set of the device names that are taken.
type targets map[string]bool

// narrowSCSI is the number of disks after which libvirt would add another SCSI controller.
const narrowSCSI = 7

var deviceName = regexp.MustCompile(`^(?:/dev/)?(?:xv|v|s|h)d([a-z]{1,2})$`)

// assign names a disk: vda, vdb, ... on virtio, hda, ... on IDE, sda, ... on the other buses. It
// takes the last letters of wish if that name is free, and otherwise the first free name.
func (t targets) assign(disk *libvirtxml.DomainDisk, wish string) {
	prefix := cmp.Or(map[string]string{"virtio": "vd", "ide": "hd"}[disk.Target.Bus], "sd")
	index := 0
	if match := deviceName.FindStringSubmatch(wish); match != nil && !t[prefix+match[1]] {
		for letters(index) != match[1] {
			index++
		}
	}
	if prefix == "hd" && index >= maxIDEDrives {
		index = 0
	}
	for t[prefix+letters(index)] {
		index++
	}
	disk.Target.Dev = prefix + letters(index)
	t[disk.Target.Dev] = true
	if disk.Target.Bus == "scsi" && index >= narrowSCSI {
		disk.Address = &libvirtxml.DomainAddress{Drive: &libvirtxml.DomainAddressDrive{Unit: new(uint(index))}}
	}
}

// letters returns a for 0, z for 25, aa for 26, and so on.
func letters(index int) (text string) {
	for ; index >= 0; index = index/26 - 1 {
		text = string(rune('a'+index%26)) + text
	}
	return text
}

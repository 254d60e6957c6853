package domain

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ReconnectDelay is how many seconds the requests of a guest wait for an NBD server that is away.
// After that the guest is paused.
const ReconnectDelay = 120

// reconnectSince is the first libvirt that passes the element reconnect of an NBD disk on to QEMU.
const reconnectSince = 9_002_000

const volumePrefix = AliasPrefix + "volume-"

// UnitDir has the devices of the volumes that the host itself has connected.
const UnitDir = "/dev/kilonova"

// UnitPath returns the device of an NVMe volume or an iSCSI volume with Paths, and "" for any other volume.
// The source of a migration must know it beforehand, and it must differ between the two sides of a swap.
// Its name begins with the id of the instance and "_".
func UnitPath(instanceID string, v *driver.Volume) string {
	var paths []string
	if v.ISCSI != nil {
		for _, p := range v.ISCSI.Paths {
			paths = append(paths, fmt.Sprint(p.Portal, " ", p.IQN, " ", p.LUN))
		}
	} else if n := v.NVMe; n != nil {
		for _, portal := range n.Portals {
			paths = append(paths, fmt.Sprint(portal, " ", n.NQN, " ", n.UUID, " ", n.NGUID, " ", n.NSID))
		}
	}
	if paths == nil {
		return ""
	}
	slices.Sort(paths)
	sum := sha256.Sum256([]byte(strings.Join(paths, "\n")))
	return fmt.Sprintf("%s/%s_%s_%x", UnitDir, instanceID, v.ID, sum[:6])
}

// UnitOf returns the UnitPath of a disk, or "".
func UnitOf(disk *libvirtxml.DomainDisk) string {
	if b := disk.Source.Block; b != nil && strings.HasPrefix(b.Dev, UnitDir+"/") {
		return b.Dev
	}
	return ""
}

// VolumeFormat returns QEMU's name for the format of a volume.
func VolumeFormat(v *driver.Volume) string {
	switch {
	case v.File != nil:
		return v.File.Format
	case v.NFS != nil:
		return v.NFS.Format
	}
	return "raw"
}

// VolumeID returns the id of the volume that a disk is, or "" for another disk.
func VolumeID(disk *libvirtxml.DomainDisk) string {
	if disk.Alias == nil || !strings.HasPrefix(disk.Alias.Name, volumePrefix) {
		return ""
	}
	return strings.TrimPrefix(disk.Alias.Name, volumePrefix)
}

// volumeOptions are what a guest and its host decide of each volume.
type volumeOptions struct {
	host            *Host
	settings        *Settings
	instanceID      string
	diskBus, cdBus  string // for a volume that names none
	family          string // of the machine
	ioThread, iommu bool
}

// addVolumes adds the volumes without their names. A root volume gets the place of the root disk.
func (b *builder) addVolumes(diskBus, cdBus string) {
	root := b.Spec.RootVolume()
	if b.hasDisk(Root) {
		root = nil
	}
	if root != nil && !root.CDROM {
		diskBus = cmp.Or(root.Bus, diskBus)
	}
	options := volumeOptions{host: b.Host, settings: b.Settings, instanceID: b.Spec.InstanceID, diskBus: diskBus,
		cdBus: cdBus, family: familyOf(b.machine()), ioThread: *b.Settings.DiskIOThread}
	seen := map[string]bool{}
	for i := range b.Spec.Volumes {
		v := &b.Spec.Volumes[i]
		disk, err := options.disk(v)
		if b.err = cmp.Or(b.err, err); seen[v.ID] {
			b.fail("volume %s is given twice", v.ID)
		}
		seen[v.ID] = true
		if disk.Driver.IOThread != nil {
			b.domain.IOThreads = 1
		}
		if v.BootIndex >= 0 && !b.hasDisk(Rescue) {
			disk.Boot = &libvirtxml.DomainDeviceBoot{Order: uint(v.BootIndex + 1)}
			if b.hasDisk(Root) {
				disk.Boot.Order += 2 // after the root disk and the CD of its image
			}
		}
		at := len(b.devices.Disks)
		if v == root {
			at = 0
			if b.rescueFirst() {
				at = 1
			}
		}
		b.devices.Disks = slices.Insert(b.devices.Disks, at, *disk)
	}
}

// VolumeFor returns the disk that adds a volume to a guest that is defined already. It has the name
// that the volume asks for if that is free, and no place in the boot order. Errors: ErrInvalid.
func VolumeFor(d *libvirtxml.Domain, host *Host, settings *Settings,
	v *driver.Volume) (*libvirtxml.DomainDisk, error) {
	family := familyOf(d.OS.Type.Machine)
	options := volumeOptions{settings: settings, instanceID: d.UUID, family: family, cdBus: defaultCDBus[family],
		ioThread: d.IOThreads > 0, iommu: d.LaunchSecurity != nil}
	_, options.host = host.ForMachine(d.OS.Type.Machine)
	names := targets{}
	for _, disk := range d.Devices.Disks {
		names[disk.Target.Dev] = true
		if disk.Device == "cdrom" {
			options.cdBus = disk.Target.Bus
		} else if options.diskBus == "" || disk.Boot != nil && disk.Boot.Order == 1 {
			options.diskBus = disk.Target.Bus
		}
	}
	disk, err := options.disk(v)
	if err != nil {
		return nil, err
	}
	names.assign(disk, v.Device)
	return disk, nil
}

// ControllerFor returns the SCSI controller that a guest lacks for a disk, or nil. libvirt would add
// a model for which few guests have a driver.
func ControllerFor(d *libvirtxml.Domain, disk *libvirtxml.DomainDisk) *libvirtxml.DomainController {
	isSCSI := func(c libvirtxml.DomainController) bool { return c.Type == "scsi" }
	if disk.Target.Bus != "scsi" || slices.ContainsFunc(d.Devices.Controllers, isSCSI) {
		return nil
	}
	controller := scsiController("virtio-scsi", d.IOThreads > 0)
	if d.LaunchSecurity != nil {
		controller.Driver = cmp.Or(controller.Driver, &libvirtxml.DomainControllerDriver{})
		controller.Driver.IOMMU = "on"
	}
	return controller
}

// disk returns the disk of a volume, without its name. It returns one with an error, too.
func (o volumeOptions) disk(v *driver.Volume) (*libvirtxml.DomainDisk, error) {
	disk := &libvirtxml.DomainDisk{
		Device: "disk", Source: volumeSource(o.instanceID, v),
		// The content is the tenant's, so libvirt must not follow a header in it.
		BackingStore: &libvirtxml.DomainDiskBackingStore{},
		// A guest that is paused loses no write; one that sees the error may.
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: VolumeFormat(v), Cache: o.cache(v),
			ErrorPolicy: "stop"},
		Target: &libvirtxml.DomainDiskTarget{Bus: cmp.Or(v.Bus, o.diskBus, "virtio")},
		Serial: cmp.Or(v.Serial, v.ID),
		Alias:  &libvirtxml.DomainAlias{Name: volumePrefix + v.ID},
	}
	if v.CDROM {
		disk.Device, disk.Target.Bus = "cdrom", cmp.Or(v.Bus, o.cdBus)
	}
	if disk.Source.Network == nil {
		disk.Driver.IO = o.settings.diskIO(o.host, disk.Driver.Cache)
	}
	if v.NBD != nil && o.host.Libvirt >= reconnectSince {
		delay := strconv.Itoa(ReconnectDelay)
		disk.Source.Network.Reconnect = &libvirtxml.DomainDiskSourceNetworkReconnect{Delay: delay}
	}
	if v.ReadOnly || v.CDROM {
		disk.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
	} else {
		disk.Driver.Discard = "unmap"
	}
	if v.Shared {
		disk.Shareable = &libvirtxml.DomainDiskShareable{}
	}
	if l := v.Limits; l != nil && *l != (driver.VolumeLimits{}) {
		disk.IOTune = &libvirtxml.DomainDiskIOTune{
			TotalBytesSec: uint64(l.TotalBytes), ReadBytesSec: uint64(l.ReadBytes), WriteBytesSec: uint64(l.WriteBytes),
			TotalIopsSec: uint64(l.TotalIOPS), ReadIopsSec: uint64(l.ReadIOPS), WriteIopsSec: uint64(l.WriteIOPS)}
	}
	if disk.Target.Bus == "virtio" && o.ioThread {
		disk.Driver.IOThread = new(uint(1))
	}
	if disk.Target.Bus == "virtio" && o.iommu {
		disk.Driver.IOMMU = "on"
	}
	return disk, o.check(v, disk)
}

// cache returns the cache mode. Only files may lie where the page cache cannot be bypassed. The
// cache of one host would hide the writes of another to a shared volume.
func (o volumeOptions) cache(v *driver.Volume) string {
	switch {
	case v.Shared && v.Cache != driver.CacheDirectSync:
		return "none"
	case v.File != nil:
		return cmp.Or(string(v.Cache), o.host.CacheMode)
	}
	return cmp.Or(string(v.Cache), "none")
}

// check refuses a volume that QEMU cannot give to the guest.
func (o volumeOptions) check(v *driver.Volume, disk *libvirtxml.DomainDisk) error {
	bus, buses, limits := disk.Target.Bus, diskBuses, cmp.Or(v.Limits, &driver.VolumeLimits{})
	if v.CDROM {
		buses = cdBuses
	}
	switch {
	case buses[bus] == "" || !o.host.hasDevice(buses[bus]):
		return invalid("volume %s: bus %q is not supported (want one that this host's QEMU has of %s)", v.ID, bus,
			strings.Join(slices.Sorted(maps.Keys(buses)), ", "))
	case bus == "ide" && o.family != familyPC:
		return invalid("volume %s: machine type %s has no IDE (want sata)", v.ID, o.family)
	case v.ReadOnly && !v.CDROM && (bus == "ide" || bus == "sata"):
		return invalid("volume %s: a hard disk on %s cannot be read-only (want virtio, scsi or usb)", v.ID, bus)
	case disk.Driver.Type != "raw" && (disk.Driver.Type != "qcow2" || v.Shared):
		return invalid("volume %s: format %q is not supported (want raw, or qcow2 if it is not shared)", v.ID,
			disk.Driver.Type)
	case limits.TotalBytes > 0 && limits.ReadBytes+limits.WriteBytes > 0,
		limits.TotalIOPS > 0 && limits.ReadIOPS+limits.WriteIOPS > 0:
		return invalid("volume %s: QEMU limits either the total or reads and writes", v.ID)
	}
	return o.host.CheckProtocol(v)
}

// CheckProtocol refuses a volume for which the host's QEMU has no block driver.
func (h *Host) CheckProtocol(v *driver.Volume) error {
	if !slices.Contains(h.MissingProtocols, string(v.Kind())) || UnitPath("", v) != "" {
		return nil
	}
	return invalid("volume %s: the QEMU of this host has no driver for %s (on Debian and Ubuntu, install "+
		"qemu-block-extra and restart the agent; RHEL and Rocky have qemu-kvm-block-rbd, and none for iscsi "+
		"and nfs)", v.ID, v.Kind())
}

// MoveVolume points the disk of a volume at the place where another host reaches it. v needs no
// secrets.
func MoveVolume(disk *libvirtxml.DomainDisk, instanceID string, v *driver.Volume) {
	source := volumeSource(instanceID, v)
	if v.NBD != nil && disk.Source.Network != nil {
		source.Network.Reconnect = disk.Source.Network.Reconnect
	}
	disk.Source, disk.BackingStore = source, &libvirtxml.DomainDiskBackingStore{}
	disk.Auth, disk.Encryption = nil, nil // libvirt may repeat those of the source here
}

// volumeSource returns the element source. It names secrets and does not contain them.
func volumeSource(instanceID string, v *driver.Volume) *libvirtxml.DomainDiskSource {
	source := &libvirtxml.DomainDiskSource{}
	auth := func(user, kind string) *libvirtxml.DomainDiskAuth {
		if user == "" {
			return nil
		}
		return &libvirtxml.DomainDiskAuth{Username: user,
			Secret: &libvirtxml.DomainDiskSecret{Type: kind, UUID: secretUUID(instanceID, v.ID, kind)}}
	}
	switch {
	case v.File != nil:
		source = (&Disk{Path: v.File.Path}).Source()
	case v.Block != nil:
		source = (&Disk{Path: v.Block.Path, Block: true}).Source()
	case v.NBD != nil:
		server := []libvirtxml.DomainDiskSourceHost{{Transport: "unix", Socket: v.NBD.Socket}}
		if v.NBD.Socket == "" {
			server = servers(v.NBD.Address)
		}
		source.Network = &libvirtxml.DomainDiskSourceNetwork{Protocol: "nbd", Name: v.NBD.Export, Hosts: server}
	case v.RBD != nil:
		source.Network = &libvirtxml.DomainDiskSourceNetwork{Protocol: "rbd", Name: v.RBD.Pool + "/" + v.RBD.Image,
			Hosts: servers(v.RBD.Monitors...), Auth: auth(v.RBD.User, secretCeph)}
	case v.NFS != nil:
		source.Network = &libvirtxml.DomainDiskSourceNetwork{Protocol: "nfs", Name: v.NFS.Path,
			Hosts:    []libvirtxml.DomainDiskSourceHost{{Name: v.NFS.Server}},
			Identity: &libvirtxml.DomainDiskSourceNetworkIdentity{}} // QEMU's; the schema of libvirt 9.0 wants it
	case UnitPath(instanceID, v) != "":
		source = (&Disk{Path: UnitPath(instanceID, v), Block: true}).Source()
	case v.ISCSI != nil: // QEMU's initiator uses one portal
		source.Network = &libvirtxml.DomainDiskSourceNetwork{Protocol: "iscsi",
			Name: v.ISCSI.IQN + "/" + strconv.Itoa(v.ISCSI.LUN), Hosts: servers(v.ISCSI.Portals[0]),
			Auth: auth(v.ISCSI.User, secretISCSI)}
		if name := v.ISCSI.Initiator; name != "" {
			source.Network.Initiator = &libvirtxml.DomainDiskSourceNetworkInitiator{
				IQN: &libvirtxml.DomainDiskSourceNetworkIQN{Name: name}}
		}
	}
	if v.Encryption != nil {
		source.Encryption = luks(secretUUID(instanceID, v.ID, secretLUKS))
	}
	return source
}

// servers converts addresses of the form host:port, or host alone.
func servers(addresses ...string) (hosts []libvirtxml.DomainDiskSourceHost) {
	for _, address := range addresses {
		name, port, err := net.SplitHostPort(address)
		if err != nil {
			name = address
		}
		hosts = append(hosts, libvirtxml.DomainDiskSourceHost{Name: name, Port: port})
	}
	return hosts
}

// PCIFormat prints domain, bus, slot and function as guests write a PCI address.
const PCIFormat = "%04x:%02x:%02x.%x"

// VolumeDevice returns where a guest sees the disk of a volume.
func VolumeDevice(disk *libvirtxml.DomainDisk) driver.AttachedDevice {
	device := driver.AttachedDevice{ID: VolumeID(disk), Name: disk.Target.Dev}
	n := func(number *uint) uint { return *cmp.Or(number, new(uint)) }
	switch at := cmp.Or(disk.Address, &libvirtxml.DomainAddress{}); {
	case at.PCI != nil:
		device.Bus = "pci"
		device.Address = fmt.Sprintf(PCIFormat, n(at.PCI.Domain), n(at.PCI.Bus), n(at.PCI.Slot), n(at.PCI.Function))
	case at.Drive != nil && disk.Target.Bus == "scsi":
		device.Bus = "scsi"
		device.Address = fmt.Sprintf("%d:%d:%d:%d", n(at.Drive.Controller), n(at.Drive.Bus), n(at.Drive.Target),
			n(at.Drive.Unit))
	case at.Drive != nil && disk.Target.Bus == "ide":
		device.Bus, device.Address = "ide", fmt.Sprintf("%d:%d", n(at.Drive.Bus), n(at.Drive.Unit))
	}
	return device
}

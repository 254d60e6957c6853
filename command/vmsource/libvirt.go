package vmsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// domainReader converts the XML of libvirt, as virsh, virt-v2v and an export write it.
type domainReader struct {
	*Machine
	domain libvirtxml.Domain
	dir    string // of the XML
}

func readLibvirt(path string) (*Machine, error) {
	text, err := readDescriptor(path)
	if err != nil {
		return nil, err
	}
	return parseLibvirt(text, filepath.Dir(path))
}

func parseLibvirt(text []byte, dir string) (*Machine, error) {
	r := &domainReader{dir: dir}
	if err := decodeXML(text, &r.domain); err != nil {
		return nil, err
	}
	d := &r.domain
	if d.OS == nil || d.OS.Type == nil || d.Devices == nil || d.Memory == nil {
		return nil, errors.New("the domain lacks os, memory or devices (want the output of `virsh dumpxml`)")
	}
	r.Machine = newMachine(d.Name)
	for _, read := range []func() error{r.readSystem, r.readSize, r.readDisks, r.readInterfaces} {
		if err := read(); err != nil {
			return nil, err
		}
	}
	r.readFirmware()
	r.readOtherDevices()
	if d.ID != nil && *d.ID > 0 {
		r.running = func(context.Context) (string, error) {
			return "its XML has the id of a running domain, so dump it again after the shutdown", nil
		}
	}
	return r.Machine, nil
}

func (r *domainReader) readSystem() error {
	d := &r.domain
	if kind := strings.TrimSpace(d.OS.Type.Type); kind != "hvm" {
		return fmt.Errorf("the domain has the type %.20q (want hvm)", kind)
	}
	if err := checkArchitecture(d.OS.Type.Arch); err != nil {
		return err
	}
	named := d.Metadata != nil && strings.Contains(d.Metadata.XML, "microsoft.com/win")
	if named || (d.Clock != nil && d.Clock.Offset == "localtime") {
		r.set("os_type", "windows")
	}
	if d.OS.Kernel != "" {
		r.drop("the kernel %s, so the disk needs a boot loader", d.OS.Kernel)
	}
	return r.setMachineType(d.OS.Type.Machine)
}

// libvirtUnit returns the bytes in a unit of memory.
func libvirtUnit(name string) (int64, error) {
	unit := strings.ToLower(cmp.Or(name, "k"))
	if unit == "b" || unit == "byte" || unit == "bytes" {
		return 1, nil
	}
	power := strings.Index("kmgt", unit[:1]) + 1
	base := map[string]int64{"": 1024, "ib": 1024, "b": 1000}[unit[1:]]
	if power == 0 || base == 0 {
		return 0, fmt.Errorf("invalid unit %.20q (want one such as KiB, MB or G)", name)
	}
	size := int64(1)
	for range power {
		size *= base
	}
	return size, nil
}

func (r *domainReader) readSize() error {
	flavor := &r.Instance.Flavor
	flavor.VCPUs = 1
	if cpus := r.domain.VCPU; cpus != nil {
		flavor.VCPUs = int(cmp.Or(cpus.Current, cpus.Value, 1))
	}
	unit, err := libvirtUnit(r.domain.Memory.Unit)
	if err != nil {
		return err
	}
	flavor.MemoryMiB, err = mebibytes(int64(r.domain.Memory.Value), unit)
	return err
}

func (r *domainReader) readFirmware() {
	system := r.domain.OS
	loader := cmp.Or(system.Loader, &libvirtxml.DomainLoader{})
	if system.Firmware != "efi" && loader.Type != "pflash" {
		return
	}
	r.set("hw_firmware_type", "uefi")
	secure := loader.Secure == "yes"
	for _, f := range cmp.Or(system.FirmwareInfo, &libvirtxml.DomainOSFirmwareInfo{}).Features {
		secure = secure || (f.Name == "secure-boot" && f.Enabled == "yes")
	}
	if secure {
		r.set("os_secure_boot", "optional")
	}
	nvram := cmp.Or(system.NVRam, &libvirtxml.DomainNVRam{})
	path := strings.TrimSpace(nvram.NVRam)
	if nvram.Source != nil && nvram.Source.File != nil {
		path = nvram.Source.File.File
	}
	if path != "" {
		path = r.locate(path)
		r.variables = &Disk{Name: path, path: path, format: cmp.Or(nvram.Format, "raw")}
	}
}

// locate returns the path of a file that the XML names. If both were copied from another machine, the file is beside
// the XML.
func (r *domainReader) locate(path string) string {
	if !filepath.IsAbs(path) {
		return filepath.Join(r.dir, path)
	}
	beside := filepath.Join(r.dir, filepath.Base(path))
	_, missing := os.Stat(path)
	if _, err := os.Stat(beside); err == nil && errors.Is(missing, fs.ErrNotExist) {
		return beside
	}
	return path
}

// busesByName has the bus of a disk that names none, by the beginning of its device's name.
var busesByName = map[string]string{"vd": "virtio", "sd": "scsi", "hd": "ide"}

func (r *domainReader) readDisks() error {
	root, rootOrder := 0, uint(0)
	for _, d := range r.domain.Devices.Disks {
		at := cmp.Or(d.Target, &libvirtxml.DomainDiskTarget{})
		if d.Device == "cdrom" || d.Device == "floppy" {
			r.note("The %s drive %s is left out.", d.Device, at.Dev)
			continue
		}
		disk, err := r.diskOf(&d)
		if err != nil {
			return fmt.Errorf("disk %s: %w", at.Dev, err)
		}
		disk.Bus = cmp.Or(at.Bus, busesByName[fmt.Sprintf("%.2s", at.Dev)])
		if !slices.Contains([]string{"virtio", "scsi", "sata", "ide", "usb"}, disk.Bus) {
			return fmt.Errorf("disk %s has the bus %.20q (want virtio, scsi, sata, ide or usb)", at.Dev, disk.Bus)
		}
		if d.Shareable != nil {
			r.drop("the sharing of disk %s with other guests", at.Dev)
		}
		if d.Boot != nil && (rootOrder == 0 || d.Boot.Order < rootOrder) {
			root, rootOrder = len(r.Disks), d.Boot.Order
		}
		r.Disks = append(r.Disks, disk)
	}
	r.bootFrom(root)
	for _, c := range r.domain.Devices.Controllers {
		if c.Type == "scsi" && slices.ContainsFunc(r.Disks, func(d *Disk) bool { return d.Bus == "scsi" }) {
			r.setModel("hw_scsi_model", "SCSI controller", scsiModels, cmp.Or(c.Model, "lsilogic"))
		}
	}
	return nil
}

func (r *domainReader) diskOf(d *libvirtxml.DomainDisk) (*Disk, error) {
	source := cmp.Or(d.Source, &libvirtxml.DomainDiskSource{})
	format := cmp.Or(cmp.Or(d.Driver, &libvirtxml.DomainDiskDriver{}).Type, "raw")
	var path string
	switch {
	case d.Encryption != nil || source.Encryption != nil:
		return nil, errors.New("libvirt encrypts it (want a plain copy, as `qemu-img convert` writes it)")
	case source.Slices != nil:
		return nil, errors.New("it is a slice of its file (want a whole file)")
	case source.File != nil && source.File.File != "":
		path = r.locate(source.File.File)
	case source.Block != nil && source.Block.Dev != "":
		path = source.Block.Dev
	case source.Network != nil && source.Network.Protocol == "rbd" && format == "raw":
		return rbdDisk(source.Network, cmp.Or(source.Network.Auth, d.Auth))
	case source.Volume != nil:
		return nil, fmt.Errorf("it is a volume of a pool (want type='file' with the path from `virsh vol-path "+
			"--pool %s %s`)", source.Volume.Pool, source.Volume.Volume)
	default:
		return nil, errors.New("its source cannot be read (want a file, a block device or a raw RBD image)")
	}
	return &Disk{Name: path, path: path, format: format}, nil
}

// rbdDisk returns an image in Ceph. Its key comes from the keyrings in /etc/ceph, because libvirt keeps its own.
func rbdDisk(source *libvirtxml.DomainDiskSourceNetwork, auth *libvirtxml.DomainDiskAuth) (*Disk, error) {
	parts := strings.Split(source.Name, "/")
	if len(parts) < 2 || len(parts) > 3 {
		return nil, fmt.Errorf("invalid RBD image %.80q (want POOL/IMAGE)", source.Name)
	}
	node := confine.Node{"driver": "rbd", "pool": parts[0], "image": parts[len(parts)-1]}
	if len(parts) == 3 {
		node["namespace"] = parts[1]
	}
	if auth != nil {
		node["user"] = auth.Username
	}
	if source.Snapshot != nil {
		node["snapshot"] = source.Snapshot.Name
	}
	if source.Config != nil {
		node["conf"] = source.Config.File
	}
	var monitors []confine.Node
	for _, h := range source.Hosts {
		monitors = append(monitors, confine.Node{"host": h.Name, "port": cmp.Or(h.Port, "6789")})
	}
	if monitors != nil {
		node["server"] = monitors
	}
	return &Disk{Name: "rbd:" + source.Name, address: confine.Name(confine.Node{"file": node})}, nil
}

func (r *domainReader) readInterfaces() error {
	for n, i := range r.domain.Devices.Interfaces {
		source := cmp.Or(i.Source, &libvirtxml.DomainInterfaceSource{})
		network := fmt.Sprintf("interface%d", n)
		switch {
		case source.Hostdev != nil:
			r.drop("interface %d, which is a device of the host", n)
			continue
		case source.Network != nil:
			network = cmp.Or(source.Network.Network, network)
		case source.Bridge != nil:
			network = cmp.Or(source.Bridge.Bridge, network)
		case source.Direct != nil:
			network = cmp.Or(source.Direct.Dev, network)
		}
		if i.VLan != nil && len(i.VLan.Tags) > 0 {
			network = fmt.Sprintf("%s.%d", network, i.VLan.Tags[0].ID)
		}
		mac := cmp.Or(i.MAC, &libvirtxml.DomainInterfaceMAC{}).Address
		model := cmp.Or(i.Model, &libvirtxml.DomainInterfaceModel{Type: "rtl8139"}).Type
		if err := r.AddInterface(network, mac, model); err != nil {
			return err
		}
		// libvirt knows a guest's address only from its filter against spoofing.
		port := &r.Ports[len(r.Ports)-1]
		for _, p := range cmp.Or(i.FilterRef, &libvirtxml.DomainInterfaceFilterRef{}).Parameters {
			if address, err := netip.ParseAddr(p.Value); err == nil && p.Name == "IP" {
				port.FixedIPs = append(port.FixedIPs, target.FixedIP{Address: address})
			}
		}
	}
	return nil
}

func (r *domainReader) readOtherDevices() {
	devices := r.domain.Devices
	if n := len(devices.Hostdevs); n > 0 {
		r.drop("the devices of the host (%d)", n)
	}
	if n := len(devices.Filesystems); n > 0 {
		r.drop("the shared directories of the host (%d)", n)
	}
	for _, tpm := range devices.TPMs {
		version := ""
		if tpm.Backend != nil && tpm.Backend.Emulator != nil {
			version = tpm.Backend.Emulator.Version
		}
		r.addTPM(version)
	}
	for _, c := range devices.Channels {
		if c.Target != nil && c.Target.VirtIO != nil && c.Target.VirtIO.Name == "org.qemu.guest_agent.0" {
			r.set("hw_qemu_guest_agent", "yes")
		}
	}
}

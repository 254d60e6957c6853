package vmsource

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// envelope has what an import needs of an OVF descriptor. Its names have no namespaces, which differ between
// versions and products.
type envelope struct {
	XMLName xml.Name `xml:"Envelope"`
	Files   []struct {
		ID          string `xml:"id,attr"`
		Href        string `xml:"href,attr"`
		Compression string `xml:"compression,attr"`
		ChunkSize   string `xml:"chunkSize,attr"`
	} `xml:"References>File"`
	Disks          []ovfDisk `xml:"DiskSection>Disk"`
	Configurations []struct {
		ID      string `xml:"id,attr"`
		Default bool   `xml:"default,attr"`
	} `xml:"DeploymentOptionSection>Configuration"`
	Systems []ovfSystem `xml:"VirtualSystem"`
}

type ovfDisk struct {
	ID       string `xml:"diskId,attr"`
	File     string `xml:"fileRef,attr"`
	Parent   string `xml:"parentRef,attr"`
	Capacity string `xml:"capacity,attr"`
	Units    string `xml:"capacityAllocationUnits,attr"`
}

type ovfSystem struct {
	ID   string `xml:"id,attr"`
	Name string
	OS   struct {
		Type        string `xml:"osType,attr"`
		Description string
	} `xml:"OperatingSystemSection"`
	Hardware []struct {
		Items []ovfItem `xml:"Item"`
		// Version 2 has own names for these.
		Storage []ovfItem `xml:"StorageItem"`
		Cards   []ovfItem `xml:"EthernetPortItem"`
		// Settings are VMware's.
		Settings []struct {
			Key   string `xml:"key,attr"`
			Value string `xml:"value,attr"`
		} `xml:"Config"`
	} `xml:"VirtualHardwareSection"`
	// Firmware is VirtualBox's.
	Firmware struct {
		Type string `xml:"type,attr"`
	} `xml:"Machine>Hardware>Firmware"`
}

type ovfItem struct {
	Configuration string `xml:"configuration,attr"`
	Bound         string `xml:"bound,attr"`

	ResourceType    int
	VirtualQuantity int64

	InstanceID, Parent, ElementName, ResourceSubType, AllocationUnits string
	Address, AddressOnParent, Connection, HostResource                string
}

// The types of items, from CIM_ResourceAllocationSettingData.
const (
	itemProcessor  = 3
	itemMemory     = 4
	itemIDE        = 5
	itemSCSI       = 6
	itemEthernet   = 10
	itemCD         = 15
	itemDVD        = 16
	itemDisk       = 17
	itemOtherStore = 20 // SATA and NVMe
)

// ovfReader converts an OVF descriptor.
type ovfReader struct {
	*Machine
	envelope
	files archive
	items []ovfItem
}

func parseOVF(text []byte, files archive) (*Machine, error) {
	r := &ovfReader{files: files}
	if err := decodeXML(text, &r.envelope); err != nil {
		return nil, err
	}
	if len(r.Systems) != 1 || len(r.Systems[0].Hardware) == 0 {
		return nil, errors.New("the descriptor has no single machine (want one VirtualSystem with a " +
			"VirtualHardwareSection)")
	}
	system := &r.Systems[0]
	r.Machine = newMachine(cmp.Or(strings.TrimSpace(system.Name), system.ID))
	r.Instance.Flavor.VCPUs = 1
	if err := r.readSystem(system); err != nil {
		return nil, err
	}
	r.chooseItems(system)
	for _, item := range r.items {
		if err := r.readItem(item); err != nil {
			return nil, fmt.Errorf("item %.40q: %w", cmp.Or(item.ElementName, item.InstanceID), err)
		}
	}
	if r.Instance.Flavor.MemoryMiB == 0 {
		return nil, errors.New("the descriptor has no memory (want an item of the type 4)")
	}
	return r.Machine, r.readDisks()
}

func (r *ovfReader) readSystem(system *ovfSystem) error {
	kind := strings.ToLower(system.OS.Type)
	if strings.HasPrefix(kind, "arm") {
		return checkArchitecture("arm")
	}
	if strings.HasPrefix(kind, "win") || strings.Contains(strings.ToLower(system.OS.Description), "windows") {
		r.set("os_type", "windows")
	}
	uefi := strings.HasPrefix(system.Firmware.Type, "EFI")
	for _, s := range system.Hardware[0].Settings {
		uefi = uefi || (s.Key == "firmware" && strings.EqualFold(s.Value, "efi"))
		if s.Key == "bootOptions.efiSecureBootEnabled" && s.Value == "true" {
			r.set("os_secure_boot", "optional")
		}
	}
	if uefi {
		r.set("hw_firmware_type", "uefi")
		r.note("The guest starts without its UEFI boot entries, which an OVF package does not have in OVMF's form.")
	}
	return nil
}

// chooseItems takes the items of the default configuration, without those that only give the bounds of a range.
func (r *ovfReader) chooseItems(system *ovfSystem) {
	var configuration string
	for _, c := range r.Configurations {
		if c.Default || configuration == "" {
			configuration = c.ID
		}
	}
	hardware := &system.Hardware[0]
	for _, item := range slices.Concat(hardware.Items, hardware.Storage, hardware.Cards) {
		only := strings.Fields(item.Configuration)
		if item.Bound == "min" || item.Bound == "max" || (len(only) > 0 && !slices.Contains(only, configuration)) {
			continue
		}
		for _, text := range []*string{&item.InstanceID, &item.Parent, &item.ElementName, &item.ResourceSubType,
			&item.Address, &item.AddressOnParent, &item.Connection, &item.HostResource} {
			*text = strings.TrimSpace(*text)
		}
		r.items = append(r.items, item)
	}
}

func (r *ovfReader) readItem(item ovfItem) error {
	flavor := &r.Instance.Flavor
	switch subtype := strings.ToLower(item.ResourceSubType); {
	case item.ResourceType == itemProcessor:
		if item.VirtualQuantity < 1 || item.VirtualQuantity > 1<<16 {
			return fmt.Errorf("invalid number of processors %d", item.VirtualQuantity)
		}
		flavor.VCPUs = int(item.VirtualQuantity)
	case item.ResourceType == itemMemory:
		unit, err := ovfUnit(item.AllocationUnits, 1<<20)
		if err != nil {
			return err
		}
		flavor.MemoryMiB, err = mebibytes(item.VirtualQuantity, unit)
		return err
	case item.ResourceType == itemEthernet:
		network := cmp.Or(item.Connection, fmt.Sprintf("interface%d", len(r.Ports)))
		return r.AddInterface(network, item.Address, cmp.Or(item.ResourceSubType, "e1000"))
	case item.ResourceType == itemCD || item.ResourceType == itemDVD:
		r.note("The drive %.40q is left out.", item.ElementName)
	case strings.HasSuffix(subtype, "vtpm"):
		r.addTPM("")
	case strings.Contains(subtype, "pcipassthrough"):
		r.drop("the device %.40q of the host", item.ElementName)
	}
	return nil
}

var (
	scaledUnit = lazyregexp.New(`^bytes?\*(2|10)\^([0-9]{1,2})$`)
	namedUnits = map[string]int64{"byte": 1, "bytes": 1, "kb": 1 << 10, "kilobytes": 1 << 10, "mb": 1 << 20,
		"megabytes": 1 << 20, "gb": 1 << 30, "gigabytes": 1 << 30}
)

// ovfUnit returns the bytes in a unit such as "byte * 2^20" or "MegaBytes".
func ovfUnit(name string, otherwise int64) (int64, error) {
	unit := strings.ToLower(strings.Join(strings.Fields(name), ""))
	if unit == "" {
		return otherwise, nil
	}
	size := namedUnits[unit]
	if parts := scaledUnit().FindStringSubmatch(unit); parts != nil {
		base, _ := strconv.ParseFloat(parts[1], 64) // the pattern has only digits
		power, _ := strconv.ParseFloat(parts[2], 64)
		size = int64(min(math.Pow(base, power), 1<<60))
	}
	if size == 0 {
		return 0, fmt.Errorf("invalid unit %.40q (want one such as \"byte * 2^20\")", name)
	}
	return size, nil
}

// readDisks adds the disks by controller and then by address, which is the order in which firmware tries them.
func (r *ovfReader) readDisks() error {
	controller := func(disk ovfItem) int {
		isParent := func(c ovfItem) bool { return disk.Parent != "" && c.InstanceID == disk.Parent }
		return slices.IndexFunc(r.items, isParent)
	}
	// The first disk in the descriptor decides which controller comes first.
	var controllers []int
	var disks []ovfItem
	for _, item := range r.items {
		if item.ResourceType == itemDisk && len(disks) <= target.MaxDisks {
			disks = append(disks, item)
			controllers = append(controllers, controller(item))
		}
	}
	slices.SortStableFunc(disks, func(a, b ovfItem) int {
		return cmp.Or(slices.Index(controllers, controller(a))-slices.Index(controllers, controller(b)),
			len(a.AddressOnParent)-len(b.AddressOnParent), strings.Compare(a.AddressOnParent, b.AddressOnParent))
	})
	for _, item := range disks {
		disk, err := r.diskOf(path.Base(item.HostResource))
		if err != nil {
			return fmt.Errorf("disk %.40q: %w", item.HostResource, err)
		}
		disk.Bus = "sata" // for which every guest has a driver
		if i := controller(item); i >= 0 {
			disk.Bus = r.busOf(r.items[i])
		}
		r.Machine.Disks = append(r.Machine.Disks, disk)
	}
	return nil
}

func (r *ovfReader) busOf(controller ovfItem) string {
	switch subtype := strings.ToLower(controller.ResourceSubType); {
	case controller.ResourceType == itemIDE:
		return "ide"
	case controller.ResourceType == itemSCSI:
		r.setModel("hw_scsi_model", "SCSI controller", scsiModels, cmp.Or(controller.ResourceSubType, "lsilogic"))
		return "scsi"
	case subtype == "virtioscsi":
		r.setModel("hw_scsi_model", "SCSI controller", scsiModels, "virtio-scsi")
		return "scsi"
	case controller.ResourceType != itemOtherStore || strings.Contains(subtype, "nvme"):
		r.note("A disk on the controller %.40q moves to SATA.", controller.ElementName)
	}
	return "sata"
}

func (r *ovfReader) diskOf(id string) (*Disk, error) {
	i := slices.IndexFunc(r.envelope.Disks, func(d ovfDisk) bool { return d.ID == id })
	if i < 0 {
		return nil, errors.New("the DiskSection does not have it")
	}
	described := r.envelope.Disks[i]
	if described.Parent != "" {
		return nil, errors.New("it has only the changes to a parent (want a whole disk)")
	}
	disk := &Disk{Name: id, archived: true}
	unit, err := ovfUnit(described.Units, 1)
	if err != nil {
		return nil, err
	}
	// The capacity may be a variable. An image has its own.
	capacity, err := strconv.ParseInt(strings.TrimSpace(described.Capacity), 10, 64)
	if err == nil && capacity > 0 && capacity <= math.MaxInt64/unit {
		disk.Size = capacity * unit
	}
	if described.File == "" && disk.Size == 0 {
		return nil, fmt.Errorf("invalid capacity %.40q (want a number)", described.Capacity)
	}
	if described.File == "" {
		return disk, nil
	}
	return disk, r.locate(disk, described.File)
}

// locate gives a disk the file with an id.
func (r *ovfReader) locate(disk *Disk, id string) error {
	for _, f := range r.Files {
		if f.ID != id {
			continue
		}
		if f.ChunkSize != "" || (f.Compression != "" && f.Compression != "identity") {
			return fmt.Errorf("%.80q is compressed or split (want it unpacked and joined, as a disk file)", f.Href)
		}
		found, err := r.files.find(f.Href)
		if err != nil {
			return err
		}
		if found.length == 0 {
			return fmt.Errorf("%.80q is empty", f.Href)
		}
		disk.Name, disk.path = f.Href, found.path
		if found.offset > 0 { // otherwise it is a whole file, which has no padding
			disk.offset, disk.length = found.offset, found.length
		}
		return nil
	}
	return fmt.Errorf("the References have no file %.40q", id)
}

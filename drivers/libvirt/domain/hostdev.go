package domain

import (
	"fmt"
	"regexp"
	"strconv"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Mediated is a mediated device that must exist while its guest runs.
type Mediated struct {
	UUID   string `xml:"uuid,attr"`
	Parent string `xml:"parent,attr"` // PCI address
	Type   string `xml:"type,attr"`
}

// Both are parts of paths in sysfs.
var (
	pciAddress   = regexp.MustCompile(`^([0-9a-f]{4,8}):([0-9a-f]{2}):([0-9a-f]{2})\.([0-7])$`)
	mediatedType = regexp.MustCompile(`^\w[\w.-]*$`)
)

// MediatedPrefix returns the beginning of the uuid of each mediated device of an instance. The last
// four digits count the devices.
func MediatedPrefix(instanceID string) string {
	id := uuids.Derive(uuids.URL, "urn:kilonova:mdev:"+instanceID)
	return id[:len(id)-4]
}

// MediatedDevices returns the mediated devices of a spec's placement.
func MediatedDevices(spec *driver.InstanceSpec) []Mediated {
	if spec.Placement == nil {
		return nil
	}
	var devices []Mediated
	for _, placed := range spec.Placement.Devices {
		if placed.MediatedType != "" {
			id := fmt.Sprintf("%s%04x", MediatedPrefix(spec.InstanceID), len(devices))
			devices = append(devices, Mediated{UUID: id, Parent: placed.Address, Type: placed.MediatedType})
		}
	}
	return devices
}

// MediatedDevicesOf returns the mediated devices that a domain was built with.
func MediatedDevicesOf(d *libvirtxml.Domain) []Mediated { return readNotes(d).Mediated }

func (b *builder) addHostDevices() {
	if b.Spec.Placement == nil {
		return
	}
	for _, placed := range b.Spec.Placement.Devices {
		address := parsePCI(placed.Address)
		if address == nil || placed.MediatedType != "" && !mediatedType.MatchString(placed.MediatedType) {
			b.fail("invalid device %q of type %q in the placement (want a PCI address such as 0000:03:00.0)",
				placed.Address, placed.MediatedType)
			return
		}
		if placed.MediatedType != "" {
			continue
		}
		// With managed, libvirt binds the device to vfio-pci and gives it back afterwards.
		b.devices.Hostdevs = append(b.devices.Hostdevs, libvirtxml.DomainHostdev{Managed: "yes",
			SubsysPCI: &libvirtxml.DomainHostdevSubsysPCI{
				Source: &libvirtxml.DomainHostdevSubsysPCISource{Address: address}}})
	}
	b.notes.Mediated = MediatedDevices(b.Spec)
	for _, device := range b.notes.Mediated {
		b.devices.Hostdevs = append(b.devices.Hostdevs, libvirtxml.DomainHostdev{Managed: "no",
			SubsysMDev: &libvirtxml.DomainHostdevSubsysMDev{Model: "vfio-pci",
				Source: &libvirtxml.DomainHostdevSubsysMDevSource{
					Address: &libvirtxml.DomainAddressMDev{UUID: device.UUID},
				}}})
	}
}

// parsePCI returns nil for text that is no PCI address.
func parsePCI(text string) *libvirtxml.DomainAddressPCI {
	parts := pciAddress.FindStringSubmatch(text)
	if parts == nil {
		return nil
	}
	part := func(i int) *uint {
		n, _ := strconv.ParseUint(parts[i], 16, 32) // the pattern has checked it
		return new(uint(n))
	}
	return &libvirtxml.DomainAddressPCI{Domain: part(1), Bus: part(2), Slot: part(3), Function: part(4)}
}

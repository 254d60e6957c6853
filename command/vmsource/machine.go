// Package vmsource reads the machines of other products for `kilonova instance import`: their hardware as a
// manifest, and their disks as NBD exports. It changes neither a source's disks nor its guest's state.
//
// Descriptors and the headers of disks are untrusted. A disk's format is the declared one if there is one, and an
// image that names another file is refused unless the user asks to follow it, which an archive never allows.
package vmsource

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// Machine is a virtual machine at its source.
type Machine struct {
	Instance target.Instance
	Ports    []target.Port // with the source's names of their networks
	Disks    []*Disk       // the root disk first
	// Dropped names what an import would lose, which the user has to accept. Notes has lesser differences.
	Dropped, Notes []string

	variables *Disk // the store of UEFI variables, or nil
	// running returns why the guest counts as running, or "". It is nil if only the disks can tell.
	running func(context.Context) (string, error)
	// verify compares the disks with the sums that came with them. It may be nil.
	verify func(context.Context) error
}

func newMachine(name string) *Machine {
	return &Machine{Instance: target.Instance{Name: strings.TrimSpace(name), ImageProperties: map[string]string{}}}
}

func (m *Machine) drop(format string, args ...any) {
	m.Dropped = append(m.Dropped, fmt.Sprintf(format, args...))
}

func (m *Machine) note(format string, args ...any) {
	m.Notes = append(m.Notes, fmt.Sprintf(format, args...))
}

func (m *Machine) set(property, value string) { m.Instance.ImageProperties[property] = value }

// SetProperty replaces an image property, and "" removes it. hw_disk_bus moves all disks to that bus.
func (m *Machine) SetProperty(name, value string) {
	m.set(name, value)
	if value == "" {
		delete(m.Instance.ImageProperties, name)
	}
	if name == "hw_disk_bus" {
		for _, d := range m.Disks {
			d.Bus = value
		}
	}
}

// Manifest returns the description of the machine for the servers.
func (m *Machine) Manifest() *target.Manifest {
	manifest := &target.Manifest{Instance: m.Instance, Ports: m.Ports}
	for i, d := range m.Disks {
		// Firmware tries the other disks by itself.
		disk := target.Disk{Name: fmt.Sprintf("disk%d", i), Size: d.Size, Bus: d.Bus, BootIndex: -1}
		if i == 0 {
			disk.BootIndex = 0
		}
		manifest.Disks = append(manifest.Disks, disk)
	}
	return manifest
}

// Origin returns a hash of the places of the disks, which tells two machines with the same hardware apart.
func (m *Machine) Origin() string {
	sum := sha256.New()
	for _, d := range m.Disks {
		_, _ = fmt.Fprintf(sum, "%q %d\n", cmp.Or(d.path, d.Name), d.offset) // a hash does not fail
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// Running returns why the guest counts as running, or "".
func (m *Machine) Running(ctx context.Context) (string, error) {
	for _, d := range m.Disks {
		if d.path != "" && hasWriter(d.path) {
			return "a QEMU writes to " + d.path, nil
		}
	}
	if m.running == nil {
		return "", nil
	}
	return m.running(ctx)
}

// Verify compares the disks with the sums that came with them, if there are any.
func (m *Machine) Verify(ctx context.Context) error {
	if m.verify == nil {
		return nil
	}
	return m.verify(ctx)
}

// CheckUnchanged fails if the guest runs, or if a file has changed since the machine was read.
func (m *Machine) CheckUnchanged(ctx context.Context) error {
	why, err := m.Running(ctx)
	if err != nil {
		return err
	}
	if why != "" {
		return errors.New("the source has started during the import: " + why)
	}
	for _, d := range m.Disks {
		if d.changed() {
			return fmt.Errorf("%s has changed during the import", d.path)
		}
	}
	return nil
}

var versionedMachine = lazyregexp.New(`^pc-(i440fx|q35)-[0-9]+\.[0-9]+`)

// setMachineType requires the family of a QEMU machine type. Its version is only a wish, because hosts may lack it.
func (m *Machine) setMachineType(name string) error {
	switch {
	case name == "":
		return nil
	case name == "q35" || strings.HasPrefix(name, "pc-q35"):
		m.set("hw_machine_type", "q35")
	case name == "pc" || strings.HasPrefix(name, "pc-") || strings.HasPrefix(name, "rhel"):
		m.set("hw_machine_type", "pc")
	default:
		return fmt.Errorf("invalid machine type %.80q (want one of x86: pc or q35)", name)
	}
	m.Instance.MachineType = versionedMachine().FindString(name)
	return nil
}

func checkArchitecture(name string) error {
	if !slices.Contains([]string{"", "x86_64", "amd64", "i686", "i386"}, strings.ToLower(name)) {
		return fmt.Errorf("the guest has the architecture %.40q (want x86)", name)
	}
	return nil
}

// The models that guests can have, by their names in lower case at any source.
var (
	cardModels = map[string]string{"virtio": "virtio", "virtio-net": "virtio", "virtio-transitional": "virtio",
		"virtio-non-transitional": "virtio", "e1000": "e1000", "e1000-82540em": "e1000", "e1000e": "e1000e",
		"igb": "igb", "rtl8139": "rtl8139", "ne2k_pci": "ne2k_pci", "pcnet": "pcnet", "pcnet32": "pcnet",
		"vmxnet3": "vmxnet3"}
	scsiModels = map[string]string{"virtio-scsi": "virtio-scsi", "virtio-scsi-pci": "virtio-scsi",
		"virtio-scsi-single": "virtio-scsi", "virtio-transitional": "virtio-scsi",
		"virtio-non-transitional": "virtio-scsi", "lsi": "lsilogic", "lsilogic": "lsilogic",
		"lsisas1068": "lsisas1068", "lsilogicsas": "lsisas1068", "lsisas1078": "lsisas1078", "megasas": "lsisas1078",
		"vmpvscsi": "vmpvscsi", "pvscsi": "vmpvscsi", "virtualscsi": "vmpvscsi"}
)

// setModel sets the property for a kind of device. All devices of an instance have the model of the first.
func (m *Machine) setModel(property, device string, models map[string]string, name string) {
	model, first := models[strings.ToLower(name)], m.Instance.ImageProperties[property]
	switch {
	case name == "" || (model != "" && model == first):
	case model != "" && first == "":
		m.set(property, model)
	default:
		m.note("A %s of the model %.40q becomes %s.", device, name, cmp.Or(first, "the default one"))
	}
}

// AddInterface adds a network card. mac and model may be "".
func (m *Machine) AddInterface(network, mac, model string) error {
	port := target.Port{NetworkName: network}
	if mac != "" {
		digits := strings.NewReplacer(":", "", "-", "").Replace(mac) // VirtualBox has no separators
		parsed, err := hex.DecodeString(digits)
		if err != nil || len(parsed) != 6 {
			return fmt.Errorf("invalid MAC address %.40q (want 12 hexadecimal digits)", mac)
		}
		port.MAC = net.HardwareAddr(parsed).String()
	}
	m.Ports = append(m.Ports, port)
	m.setModel("hw_vif_model", "network card", cardModels, model)
	return nil
}

// addTPM gives the instance an empty TPM.
func (m *Machine) addTPM(version string) {
	m.set("hw_tpm_version", cmp.Or(version, "2.0"))
	m.drop("the state of the TPM, so a disk that it unlocks needs its recovery key")
}

// bootFrom makes a disk the root disk, which is the first.
func (m *Machine) bootFrom(i int) {
	if i > 0 {
		root := m.Disks[i]
		m.Disks = slices.Insert(slices.Delete(m.Disks, i, i+1), 0, root)
		m.note("The boot disk %s becomes the first disk.", root.Name)
	}
}

// checkDisks applies the limits for all sources, and sets the bus of the instance.
func (m *Machine) checkDisks() error {
	if len(m.Disks) == 0 || len(m.Disks) > target.MaxDisks {
		return fmt.Errorf("the machine has %d disks (want 1 to %d)", len(m.Disks), target.MaxDisks)
	}
	if bus := m.Disks[0].Bus; bus != "" {
		m.set("hw_disk_bus", bus)
	}
	return nil
}

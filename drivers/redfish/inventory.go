package redfish

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stmcginnis/gofish"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// hardware is what the BMC has said of a machine. The record keeps it, because iLO names no disks and
// cards while the machine is off.
type hardware struct {
	System    string `json:"system"` // its UUID
	Model     string `json:"model"`
	Serial    string `json:"serial"`
	Version   int64  `json:"version"` // of Redfish, as Fingerprint.HypervisorVersion
	CPUModel  string `json:"cpu_model"`
	Sockets   int    `json:"sockets"`
	CPUs      int    `json:"cpus"`
	MemoryMiB int64  `json:"memory_mib"`
	DiskGiB   int64  `json:"disk_gib"` // of the disk for the image
	Disks     int    `json:"disks"`
	MACs      string `json:"macs"` // separated by spaces
}

// survey updates the record's hardware if the settings are new or it is incomplete, which takes many
// requests. The error says why it stays incomplete. The caller holds the lock.
func (d *Driver) survey(b *bmc) error {
	d.mu.Lock()
	c, h := d.config, d.record.Hardware
	fresh := d.readWith == c
	d.mu.Unlock()
	if h.System != b.system.UUID {
		h = hardware{System: b.system.UUID}
	} else if fresh && h.with(c.machine).check(c.machine) == nil {
		return nil
	}
	unread := errors.Join(b.readSystem(&h), b.readDisks(&h, c.machine), b.readMACs(&h, c.machine))
	if err := d.update(func(r *record) { r.Hardware = h }); err != nil {
		return err
	}
	if unread == nil {
		d.mu.Lock()
		d.readWith = c
		d.mu.Unlock()
	}
	if err := h.with(c.machine).check(c.machine); err != nil {
		return errors.Join(err, unread)
	}
	return nil
}

func (b *bmc) readSystem(h *hardware) error {
	s := b.system
	h.Model, h.Serial = strings.TrimSpace(s.Manufacturer+" "+s.Model), s.SerialNumber
	var major, minor, errata int64
	_, _ = fmt.Sscanf(b.client.Service.RedfishVersion, "%d.%d.%d", &major, &minor, &errata) // only for display
	h.Version = major*1e6 + minor*1e3 + errata
	h.MemoryMiB = cmp.Or(int64(gofish.Deref(s.MemorySummary.TotalSystemMemoryGiB)*1024), h.MemoryMiB)
	h.CPUModel = cmp.Or(s.ProcessorSummary.Model, h.CPUModel)
	h.Sockets = cmp.Or(int(gofish.Deref(s.ProcessorSummary.Count)), h.Sockets)
	threads := int(gofish.Deref(s.ProcessorSummary.LogicalProcessorCount))
	if threads == 0 {
		processors, err := s.Processors()
		if err != nil {
			return fmt.Errorf("read the processors: %w", err)
		}
		for _, p := range processors {
			threads += gofish.Deref(p.TotalThreads)
		}
	}
	h.CPUs = cmp.Or(threads, h.CPUs)
	return nil
}

func (b *bmc) readDisks(h *hardware, m machine) error {
	s, err := b.storage()
	if err == nil && len(s.sizes) >= h.Disks { // a shorter list may be incomplete, which only a wipe can tell
		h.noteStorage(s, m)
	}
	return err
}

// noteStorage takes the size of the disk with the configured serial number, or else of the smallest.
func (h *hardware) noteStorage(s *storage, m machine) {
	h.Disks = len(s.sizes)
	if h.Disks > 0 {
		h.DiskGiB = cmp.Or(s.drives[m.DiskSerial], slices.Min(s.sizes)) >> 30
	}
}

func (b *bmc) readMACs(h *hardware, m machine) error {
	if m.MAC != "" {
		return nil
	}
	interfaces, err := b.system.EthernetInterfaces()
	if err != nil {
		return fmt.Errorf("read the network interfaces: %w", err)
	}
	var all []string
	for _, i := range interfaces {
		if mac := canonicalMAC(i.MACAddress); mac != "" {
			all = append(all, mac)
		}
	}
	slices.Sort(all)
	h.MACs = cmp.Or(strings.Join(all, " "), h.MACs)
	return nil
}

// with returns the hardware as the settings correct it.
func (h hardware) with(m machine) hardware {
	h.CPUs = cmp.Or(m.CPUs, h.CPUs)
	h.MemoryMiB = cmp.Or(m.MemoryMiB, h.MemoryMiB)
	h.DiskGiB = cmp.Or(m.DiskGiB, h.DiskGiB)
	h.Disks = cmp.Or(m.Disks, h.Disks)
	h.MACs = cmp.Or(m.MAC, h.MACs)
	return h
}

// hardware returns the record's, with the settings.
func (d *Driver) hardware() hardware {
	r, _ := d.current()
	return r.Hardware.with(d.settings().machine)
}

// mac returns the address of the interface that instances and the medium use. It is "" for several,
// among which the driver does not guess.
func (h hardware) mac() string { return canonicalMAC(h.MACs) }

func (h hardware) inventory() driver.Inventory {
	return driver.Inventory{VCPUs: h.CPUs, MemoryMiB: h.MemoryMiB, DiskGiB: h.DiskGiB}
}

// check returns what a deployment lacks.
func (h hardware) check(m machine) error {
	const later = "; it may learn that when the machine boots, as for its first wipe (or else want %s)"
	switch {
	case h.mac() == "":
		return fmt.Errorf("the BMC names the network interfaces %q (want mac, for the one that is connected)",
			strings.Fields(h.MACs))
	case h.CPUs == 0 || h.MemoryMiB == 0:
		return fmt.Errorf("the BMC names no processors or no memory"+later, "cpus and memory_mib")
	case h.DiskGiB == 0:
		return fmt.Errorf("the BMC names no disk"+later, "disks and disk_gib")
	case h.Disks > 1 && m.DiskSerial == "":
		return fmt.Errorf("the machine has %d disks (want disk_serial, for the one that it boots from)", h.Disks)
	}
	return nil
}

// fingerprint returns the host's fingerprint. The caller holds d.mu.
func (d *Driver) fingerprint() *driver.Fingerprint {
	f := &driver.Fingerprint{Healthy: d.problem == "", HealthDescription: d.problem, HypervisorType: Name,
		HypervisorHostname: d.config.name, Architectures: []string{architecture}, Switches: []string{uplink},
		Traits:     []string{driver.TraitBareMetal},
		Attributes: map[string]string{driver.AttributeProvisionState: string(d.record.Stage)}}
	if d.record.Hardware.System != "" {
		h := d.record.Hardware.with(d.config.machine)
		f.Inventory, f.HypervisorVersion = h.inventory(), h.Version
		f.CPU = driver.CPUInfo{Arch: architecture, Model: h.CPUModel, Sockets: h.Sockets}
		f.Attributes[driver.AttributeMAC], f.Attributes["model"] = h.mac(), h.Model
	}
	check := driver.HostCheck{Name: "wiped", Passed: true, Text: "the disks have no data of an earlier instance"}
	if project := d.record.reservedFor(d.config); project != "" {
		f.Attributes[driver.AttributeReservedFor] = project
		f.Attributes[driver.AttributeReservationCure] = "set share_machines, or disable the host, create the file " +
			d.permissionPath(d.record.System) + " and watch the wipe on the machine's screen"
	}
	if why := d.unwiped(); why != "" {
		check = driver.HostCheck{Name: check.Name, Text: why, Blocks: driver.AbilityInstances}
	}
	f.Checks = []driver.HostCheck{check}
	return f
}

package redfish

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// hardware is what the BMC says of a machine.
type hardware struct {
	inventory driver.Inventory
	cpu       driver.CPUInfo
	version   int64 // of Redfish, as Fingerprint.HypervisorVersion
	model     string
	serial    string
	system    string // its UUID
	mac       string // of the interface that instances and the medium use
	disks     int    // that a system on the machine must see
}

// hardware reads the machine's inventory. That takes many requests.
func (b *bmc) hardware(m machine) (*hardware, error) {
	s := b.system
	cpus := s.ProcessorSummary
	h := &hardware{model: strings.TrimSpace(s.Manufacturer + " " + s.Model), serial: s.SerialNumber, system: s.UUID,
		cpu: driver.CPUInfo{Arch: architecture, Model: cpus.Model, Sockets: cpus.Count},
		inventory: driver.Inventory{VCPUs: cpus.LogicalProcessorCount,
			MemoryMiB: int64(s.MemorySummary.TotalSystemMemoryGiB * 1024)}}
	var major, minor, errata int64
	_, _ = fmt.Sscanf(b.client.Service.RedfishVersion, "%d.%d.%d", &major, &minor, &errata) // only for display
	h.version = major*1e6 + minor*1e3 + errata
	if h.inventory.VCPUs == 0 {
		processors, err := s.Processors()
		if err != nil {
			return nil, fmt.Errorf("read the processors: %w", err)
		}
		for _, p := range processors {
			h.inventory.VCPUs += p.TotalThreads
		}
	}
	if h.inventory.VCPUs == 0 || h.inventory.MemoryMiB == 0 {
		return nil, errors.New("the BMC names no processors or no memory; it may learn them when the machine boots")
	}
	if err := b.readDisks(h, m.DiskSerial); err != nil {
		return nil, err
	}
	return h, b.readMAC(h, m.MAC)
}

// readDisks counts the disks, and takes the size of the one with the serial number, or else of the
// smallest. The volumes of a RAID controller hide its drives.
func (b *bmc) readDisks(h *hardware, serial string) error {
	controllers, err := b.system.Storage()
	if err != nil {
		return fmt.Errorf("read the storage: %w", err)
	}
	var sizes []int64
	var named int64
	for _, c := range controllers {
		volumes, volumesErr := c.Volumes()
		drives, err := c.Drives()
		if err = cmp.Or(err, volumesErr); err != nil {
			return fmt.Errorf("read the storage %s: %w", c.ID, err)
		}
		for _, v := range volumes {
			sizes = append(sizes, int64(v.CapacityBytes))
		}
		for _, d := range drives {
			if len(volumes) == 0 && d.CapacityBytes > 0 { // an empty bay has no size
				sizes = append(sizes, d.CapacityBytes)
			}
			if serial != "" && strings.TrimSpace(d.SerialNumber) == serial {
				named = d.CapacityBytes
			}
		}
	}
	if len(sizes) == 0 {
		return errors.New("the BMC names no disk")
	}
	if len(sizes) > 1 && serial == "" {
		return fmt.Errorf("the machine has %d disks (want disk_serial, for the one that it boots from)", len(sizes))
	}
	h.disks, h.inventory.DiskGiB = len(sizes), cmp.Or(named, slices.Min(sizes))>>30
	return nil
}

// readMAC finds the interface. It does not guess among several.
func (b *bmc) readMAC(h *hardware, configured string) error {
	if h.mac = configured; h.mac != "" {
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
	if slices.Sort(all); len(all) != 1 {
		return fmt.Errorf("the BMC names the network interfaces %q (want mac, for the one that is connected)", all)
	}
	h.mac = all[0]
	return nil
}

// fingerprint returns the host's fingerprint. The caller holds d.mu.
func (d *Driver) fingerprint() *driver.Fingerprint {
	f := &driver.Fingerprint{Healthy: d.problem == "", HealthDescription: d.problem, HypervisorType: Name,
		HypervisorHostname: d.config.name, Architectures: []string{architecture}, Switches: []string{uplink},
		Traits:     []string{driver.TraitBareMetal},
		Attributes: map[string]string{driver.AttributeProvisionState: string(d.record.Stage)}}
	if h := d.hardware; h != nil {
		f.Inventory, f.CPU, f.HypervisorVersion = h.inventory, h.cpu, h.version
		f.Attributes[driver.AttributeMAC], f.Attributes["model"] = h.mac, h.model
	}
	check := driver.HostCheck{Name: "wiped", Passed: true, Text: "the disks have no data of an earlier instance"}
	if why := d.unwiped(); why != "" {
		check = driver.HostCheck{Name: check.Name, Text: why, Blocks: driver.AbilityInstances}
	}
	f.Checks = []driver.HostCheck{check}
	return f
}

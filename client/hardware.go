package client

import (
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// topologyOf returns the part of a driver's inventory that the settings offer to guests, or nil if
// there is none. sharedCPUs is the number of processors for guests without dedicated ones.
func topologyOf(inv *driver.Inventory, offer *hardware.Offer) (t *hardware.Topology, sharedCPUs int) {
	t = &hardware.Topology{Confined: offer.Dedicated != nil || offer.Shared != nil}
	cells := inv.Cells
	if cells == nil && t.Confined {
		cells = []driver.NUMACell{{MemoryMiB: inv.MemoryMiB}}
		for cpu := range inv.VCPUs {
			cells[0].CPUs = append(cells[0].CPUs, cpu)
		}
	}
	for _, c := range cells {
		var pages []hardware.Pages
		for _, p := range c.Pages {
			pages = append(pages, hardware.Pages{SizeKiB: p.SizeKiB, Total: p.Total})
		}
		if pages == nil {
			pages = []hardware.Pages{{SizeKiB: 4, Total: c.MemoryMiB << 8}}
		}
		cell := offer.Cell(c.ID, c.CPUs, c.Siblings, pages)
		t.Cells, sharedCPUs = append(t.Cells, cell), sharedCPUs+cell.SharedCount
	}
	for _, d := range inv.Devices {
		if device, ok := offeredDevice(d, offer); ok {
			t.Devices = append(t.Devices, device)
		}
	}
	if !t.Confined {
		sharedCPUs = inv.VCPUs
	}
	if t.Cells == nil && t.Devices == nil {
		return nil, sharedCPUs
	}
	return t, sharedCPUs
}

func offeredDevice(from driver.HostDevice, offer *hardware.Offer) (hardware.Device, bool) {
	d := hardware.Device{Address: from.Address, Vendor: from.Vendor, Product: from.Product, Type: string(from.Type),
		Parent: from.Parent, Cell: from.Cell}
	for _, m := range offer.Mediated {
		i := slices.IndexFunc(from.MediatedTypes, func(t driver.MediatedType) bool { return t.Name == m.Type })
		if i >= 0 && hardware.Selects(m.Devices, &d) {
			d.MediatedType, d.Slots = m.Type, from.MediatedTypes[i].Available
			return d, true
		}
	}
	return offer.Whole(d)
}

// warnOfMissingCPUs logs processors of the settings that the host does not have.
func (h *Host) warnOfMissingCPUs(t *hardware.Topology, shared int) {
	offer := &h.cfg.Offer
	if dedicated, _ := t.Totals(); dedicated < len(offer.Dedicated) || shared < len(offer.Shared) {
		h.c.logger.Warn("cpu_dedicated_set or cpu_shared_set names processors that the host lacks", "host", h.cfg.Name,
			"dedicated_found", dedicated, "shared_found", shared)
	}
}

// hardwareNotes returns runner.Config.HardwareNotes for this host.
func (h *Host) hardwareNotes() string {
	if h.c.cfg.HardwareNotes == "" {
		return ""
	}
	return filepath.Join(h.c.cfg.HardwareNotes, string(h.cfg.ID))
}

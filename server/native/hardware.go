package native

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// viewHostHardware returns nil for a host without a topology.
func viewHostHardware(st state.Reader, h *instances.Host) *api.HostHardware {
	if h.Topology == nil {
		return nil
	}
	v, u := &api.HostHardware{Cells: []api.HostCell{}, Devices: []api.HostDevice{}}, instances.HardwareUsage(st, h.ID, "")
	for _, c := range h.Topology.Cells {
		dedicated := c.Dedicated()
		cell := api.HostCell{ID: c.ID, SharedCPUs: c.Shared, DedicatedCPUs: hardware.FormatCPUs(dedicated),
			FreeCPUs:  hardware.FormatCPUs(u.FreeCPUs(dedicated)),
			HugePages: []api.HugePages{}}
		for i, p := range c.Pages {
			if i > 0 && p.Total > 0 && p.SizeKiB > 0 {
				cell.HugePages = append(cell.HugePages,
					api.HugePages{SizeKiB: p.SizeKiB, Total: p.Total,
						Used: u.MemoryMiB(c.ID, p.SizeKiB) << 10 / p.SizeKiB})
			}
		}
		v.Cells = append(v.Cells, cell)
	}
	for _, d := range h.Topology.Devices {
		v.Devices = append(v.Devices,
			api.HostDevice{Address: d.Address, Vendor: d.Vendor, Product: d.Product, Cell: d.Cell,
				MediatedType: d.MediatedType, Free: u.Free(&d)})
	}
	return v
}

// viewInstanceHardware returns nil for nil.
func viewInstanceHardware(a *hardware.Assignment) *api.InstanceHardware {
	if a == nil {
		return nil
	}
	v := &api.InstanceHardware{Cells: []api.InstanceCell{}, EmulatorCPUs: hardware.FormatCPUs(a.EmulatorCPUs),
		PageSizeKiB: a.PageSizeKiB, Devices: []string{}}
	for _, c := range a.Cells {
		var pinned []int
		for _, pin := range c.Pins {
			if pin != hardware.Floating {
				pinned = append(pinned, pin)
			}
		}
		v.Cells = append(v.Cells,
			api.InstanceCell{HostCell: c.HostCell, VCPUs: hardware.FormatCPUs(c.CPUs),
				PinnedCPUs: hardware.FormatCPUs(pinned), MemoryMiB: c.MemoryMiB})
	}
	for _, d := range a.Devices {
		v.Devices = append(v.Devices, d.Address)
	}
	return v
}

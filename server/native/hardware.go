package native

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

type hostHardwareView struct {
	Cells   []hostCellView   `json:"cells"`
	Devices []hostDeviceView `json:"devices"`
}

type hostCellView struct {
	ID            int             `json:"id"`
	SharedCPUs    string          `json:"shared_cpus"`
	DedicatedCPUs string          `json:"dedicated_cpus"`
	FreeCPUs      string          `json:"free_cpus"` // of the dedicated ones
	HugePages     []hugePagesView `json:"huge_pages"`
}

type hugePagesView struct {
	SizeKiB int64 `json:"size_kib"`
	Total   int64 `json:"total"`
	Used    int64 `json:"used"`
}

type hostDeviceView struct {
	Address      string `json:"address"`
	Vendor       string `json:"vendor_id"`
	Product      string `json:"product_id"`
	Cell         int    `json:"cell"` // -1 if unknown
	MediatedType string `json:"mediated_type"`
	Free         int    `json:"free"` // how many more instances can have it
}

type instanceHardwareView struct {
	Cells        []instanceCellView `json:"cells"`
	EmulatorCPUs string             `json:"emulator_cpus"` // dedicated to the hypervisor's threads
	PageSizeKiB  int64              `json:"page_size_kib"` // 0 if none was asked for
	Devices      []string           `json:"devices"`       // addresses
}

type instanceCellView struct {
	HostCell   int    `json:"host_cell"`
	VCPUs      string `json:"vcpus"`
	PinnedCPUs string `json:"pinned_cpus"` // of the host
	MemoryMiB  int64  `json:"memory_mib"`
}

// viewHostHardware returns nil for a host without a topology.
func viewHostHardware(st state.Reader, h *instances.Host) *hostHardwareView {
	if h.Topology == nil {
		return nil
	}
	v, u := &hostHardwareView{[]hostCellView{}, []hostDeviceView{}}, instances.HardwareUsage(st, h.ID, "")
	for _, c := range h.Topology.Cells {
		dedicated := c.Dedicated()
		cell := hostCellView{c.ID, c.Shared, hardware.FormatCPUs(dedicated), hardware.FormatCPUs(u.FreeCPUs(dedicated)),
			[]hugePagesView{}}
		for i, p := range c.Pages {
			if i > 0 && p.Total > 0 && p.SizeKiB > 0 {
				cell.HugePages = append(cell.HugePages,
					hugePagesView{p.SizeKiB, p.Total, u.MemoryMiB(c.ID, p.SizeKiB) << 10 / p.SizeKiB})
			}
		}
		v.Cells = append(v.Cells, cell)
	}
	for _, d := range h.Topology.Devices {
		v.Devices = append(v.Devices,
			hostDeviceView{d.Address, d.Vendor, d.Product, d.Cell, d.MediatedType, u.Free(&d)})
	}
	return v
}

// viewInstanceHardware returns nil for nil.
func viewInstanceHardware(a *hardware.Assignment) *instanceHardwareView {
	if a == nil {
		return nil
	}
	v := &instanceHardwareView{[]instanceCellView{}, hardware.FormatCPUs(a.EmulatorCPUs), a.PageSizeKiB, []string{}}
	for _, c := range a.Cells {
		var pinned []int
		for _, pin := range c.Pins {
			if pin != hardware.Floating {
				pinned = append(pinned, pin)
			}
		}
		v.Cells = append(v.Cells,
			instanceCellView{c.HostCell, hardware.FormatCPUs(c.CPUs), hardware.FormatCPUs(pinned), c.MemoryMiB})
	}
	for _, d := range a.Devices {
		v.Devices = append(v.Devices, d.Address)
	}
	return v
}

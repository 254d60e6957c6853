package runner

import (
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// placementOf returns the place on this host for the flavor of w.Instance, or nil if any will do.
func placementOf(w instances.Work) *driver.Placement {
	a := w.Hardware.For(&w.Instance.Flavor)
	if a == nil && w.SharedCPUs == nil {
		return nil
	}
	if a == nil {
		a = &hardware.Assignment{}
	}
	p := &driver.Placement{EmulatorCPUs: a.EmulatorCPUs, RealtimeCPUs: a.Realtime, ThreadsPerCore: a.ThreadsPerCore}
	shared, _ := hardware.ParseCPUs(strings.Join(slices.Collect(maps.Values(w.SharedCPUs)), ","))
	if shared != nil || a.Cells != nil {
		p.CPUs = slices.Repeat([][]int{shared}, w.Instance.Flavor.VCPUs)
	}
	for _, c := range a.Cells {
		p.Cells = append(p.Cells, driver.GuestCell{HostCell: c.HostCell, CPUs: c.CPUs, MemoryMiB: c.MemoryMiB})
		near, _ := hardware.ParseCPUs(w.SharedCPUs[c.HostCell])
		for i, cpu := range c.CPUs {
			if c.Pins[i] != hardware.Floating {
				p.CPUs[cpu] = []int{c.Pins[i]}
			} else if near != nil { // the operator may have dedicated all of them since
				p.CPUs[cpu] = near
			}
		}
	}
	if a.SharedEmulator {
		p.EmulatorCPUs = shared
	}
	if a.HugePages {
		p.PageSizeKiB = a.PageSizeKiB
	}
	for _, d := range a.Devices {
		if d.PortID == "" { // the others are interfaces
			p.Devices = append(p.Devices, driver.PlacedDevice{Address: d.Address, MediatedType: d.MediatedType})
		}
	}
	return p
}

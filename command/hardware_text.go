package command

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

// hostHardwareLines returns a line for each NUMA cell and device. h may be nil.
func hostHardwareLines(h *api.HostHardware) (lines [][2]string) {
	if h == nil {
		return nil
	}
	for _, c := range h.Cells {
		text := "shared CPUs " + cmp.Or(c.SharedCPUs, "none")
		if c.DedicatedCPUs != "" {
			text += fmt.Sprintf("; dedicated CPUs %s (free: %s)", c.DedicatedCPUs, cmp.Or(c.FreeCPUs, "none"))
		}
		for _, p := range c.HugePages {
			text += fmt.Sprintf("; %d/%d pages of %d KiB", p.Used, p.Total, p.SizeKiB)
		}
		lines = append(lines, [2]string{fmt.Sprint("NUMA cell ", c.ID), text})
	}
	for _, d := range h.Devices {
		text := d.Vendor + ":" + d.Product
		if d.Cell >= 0 {
			text += fmt.Sprint(" in cell ", d.Cell)
		}
		if d.MediatedType != "" {
			text += fmt.Sprintf("; %d of type %s free", d.Free, d.MediatedType)
		} else if d.Free > 0 {
			text += "; free"
		} else {
			text += "; in use"
		}
		lines = append(lines, [2]string{"Device " + d.Address, text})
	}
	return lines
}

// instanceHardwareLines returns the lines for an instance's place inside its host. h may be nil.
func instanceHardwareLines(h *api.InstanceHardware) (lines [][2]string) {
	if h == nil {
		return nil
	}
	for i, c := range h.Cells {
		text := fmt.Sprintf("VCPUs %s and %d MiB in host cell %d", c.VCPUs, c.MemoryMiB, c.HostCell)
		if c.PinnedCPUs != "" {
			text += "; dedicated CPUs " + c.PinnedCPUs
		}
		lines = append(lines, [2]string{fmt.Sprint("NUMA node ", i), text})
	}
	if h.EmulatorCPUs != "" {
		lines = append(lines, [2]string{"Emulator CPUs", h.EmulatorCPUs})
	}
	if h.PageSizeKiB != 0 {
		lines = append(lines, [2]string{"Page size", fmt.Sprint(h.PageSizeKiB, " KiB")})
	}
	if len(h.Devices) > 0 {
		lines = append(lines, [2]string{"Host devices", strings.Join(h.Devices, ", ")})
	}
	return lines
}

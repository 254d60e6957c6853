package placement

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// resources is an amount of each class.
type resources struct {
	instances.Resources
	pcpus, vgpus int
}

// withHardware adds the dedicated processors and mediated devices of t to r.
func withHardware(r instances.Resources, t interface{ Totals() (int, int) }) resources {
	pcpus, vgpus := t.Totals()
	return resources{r, pcpus, vgpus}
}

// claimed returns the sum of claims.
func claimed(claims ...*instances.Claim) resources {
	var sum instances.Resources
	var held hardware.Usage
	for _, c := range claims {
		sum = sum.Add(c.Resources)
		c.Hardware.AddTo(&held)
	}
	return withHardware(sum, &held)
}

// usedOn returns what the claims and orphans of a host hold.
func usedOn(st state.Reader, h *instances.Host) resources {
	used := instances.GetHostUsage(st, h.ID).Used
	if pcpus, vgpus := h.Topology.Totals(); pcpus+vgpus == 0 {
		return resources{Resources: used}
	}
	return withHardware(used, instances.HardwareUsage(st, h.ID, ""))
}

// class is a standard resource class with functions that read its values from stored records.
type class struct {
	name   string
	amount func(resources) int64
	ratio  func(*settings.ClusterSettings) float64
}

func noOvercommit(*settings.ClusterSettings) float64 { return 1 }

// classes has the resource classes of hosts, sorted by name.
var classes = []class{
	{"DISK_GB", func(r resources) int64 { return r.DiskGiB }, func(s *settings.ClusterSettings) float64 {
		return s.DiskRatio
	}},
	{"MEMORY_MB", func(r resources) int64 { return r.MemoryMiB }, func(s *settings.ClusterSettings) float64 {
		return s.MemoryRatio
	}},
	{"PCPU", func(r resources) int64 { return int64(r.pcpus) }, noOvercommit},
	{"VCPU", func(r resources) int64 { return r.VCPUs }, func(s *settings.ClusterSettings) float64 {
		return s.CPURatio
	}},
	{"VGPU", func(r resources) int64 { return int64(r.vgpus) }, noOvercommit},
}

// classNamed returns the class with the name, or nil.
func classNamed(name string) *class {
	for i := range classes {
		if classes[i].name == name {
			return &classes[i]
		}
	}
	return nil
}

// amounts returns the resources that are not zero, by name of the class.
func amounts(r resources) map[string]int64 {
	out := map[string]int64{}
	for _, c := range classes {
		if n := c.amount(r); n != 0 {
			out[c.name] = n
		}
	}
	return out
}

// generation returns the generation of a provider, which increases when its inventory or usage
// changes.
func generation(st state.Reader, h *instances.Host) uint64 {
	return max(h.ModifyIndex, instances.GetHostUsage(st, h.ID).ModifyIndex)
}

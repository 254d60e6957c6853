package instances

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

// The resource classes that clients report.
const (
	ClassVCPU   = "VCPU"
	ClassMemory = "MEMORY_MB"
	ClassDisk   = "DISK_GB"
	ClassPCPU   = "PCPU"
	ClassVGPU   = "VGPU"
)

// basicClasses are the classes of Resources.
var basicClasses = []string{ClassVCPU, ClassMemory, ClassDisk}

// HardwareClass reports whether a class counts particular processors or devices of a host's topology.
func HardwareClass(class string) bool { return class == ClassPCPU || class == ClassVGPU }

// ExtraClass reports whether only operators can give a host an inventory of a class.
func ExtraClass(class string) bool {
	return !HardwareClass(class) && !slices.Contains(basicClasses, class)
}

// field returns the amount of a class, or nil if Resources does not have the class.
func (r *Resources) field(class string) *int64 {
	switch class {
	case ClassVCPU:
		return &r.VCPUs
	case ClassMemory:
		return &r.MemoryMiB
	case ClassDisk:
		return &r.DiskGiB
	}
	return nil
}

// Amounts returns the amounts that are not zero, by resource class.
func (r Resources) Amounts() map[string]int64 {
	out := map[string]int64{}
	for _, class := range basicClasses {
		if n := *r.field(class); n != 0 {
			out[class] = n
		}
	}
	return out
}

// Inventory is what a resource provider has of one resource class.
type Inventory struct {
	Total    int64   `codec:"t"`
	Reserved int64   `codec:"r"`
	MinUnit  int64   `codec:"min"`
	MaxUnit  int64   `codec:"max"`
	StepSize int64   `codec:"step"`
	Ratio    float64 `codec:"ratio"`
}

// Capacity returns the limit for the sum of all allocations.
func (i Inventory) Capacity() int64 {
	return overcommit(i.Total-i.Reserved, i.Ratio, fsm.FormatPlacement)
}

// Allows reports whether the units of the inventory allow one allocation of n.
func (i Inventory) Allows(n int64) bool {
	return n >= i.MinUnit && (i.MaxUnit == unset || n <= i.MaxUnit) && (i.StepSize < 2 || n%i.StepSize == 0)
}

// Fits reports whether an allocation of n is possible while used is allocated.
func (i Inventory) Fits(used, n int64) bool { return i.Allows(n) && used+n <= i.Capacity() }

// unset marks a field of an inventory in an Adjustment that has the host's own value.
const unset = -1

// over returns the inventory with its unset fields taken from def.
func (i Inventory) over(def Inventory) Inventory {
	return Inventory{orElse(i.Total, def.Total), orElse(i.Reserved, def.Reserved), orElse(i.MinUnit, def.MinUnit),
		orElse(i.MaxUnit, def.MaxUnit), orElse(i.StepSize, def.StepSize), orElse(i.Ratio, def.Ratio)}
}

// without returns the inventory with the fields unset that equal those of def.
func (i Inventory) without(def Inventory) Inventory {
	return Inventory{unless(i.Total, def.Total), unless(i.Reserved, def.Reserved), unless(i.MinUnit, def.MinUnit),
		unless(i.MaxUnit, def.MaxUnit), unless(i.StepSize, def.StepSize), unless(i.Ratio, def.Ratio)}
}

func orElse[T int64 | float64](v, def T) T {
	if v == unset {
		return def
	}
	return v
}

func unless[T int64 | float64](v, def T) T {
	if v == def {
		return unset
	}
	return v
}

// Adjustment is what operators have set on a host through the Placement API. It is constant.
// Host.Total, Host.Reserved and Host.Traits include it, so that their readers need not know it.
type Adjustment struct {
	// Inventories has the extra classes, and of the basic ones the fields that differ from the report.
	Inventories map[string]Inventory `codec:"inv,omitempty"`
	Traits      []string             `codec:"traits,omitempty"` // in addition to the reported ones
	Report      HostReport           `codec:"rep"`
}

// HostReport has the values of a host that an Adjustment can change, as its client reported them.
type HostReport struct {
	Total    Resources `codec:"total"`
	Reserved Resources `codec:"resv"`
	Traits   []string  `codec:"traits,omitempty"`
}

// adjustment returns a copy of the host's adjustment, which is empty if it has none.
func (h *Host) adjustment() Adjustment {
	if h.Adjustment != nil {
		return *h.Adjustment
	}
	return Adjustment{Report: HostReport{h.Total, h.Reserved, h.Traits}}
}

// adjust derives the host's values from an adjustment and the report in it.
func (h *Host) adjust(a Adjustment) {
	h.Total, h.Reserved, h.Adjustment = a.Report.Total, a.Report.Reserved, nil
	if len(a.Inventories)+len(a.Traits) > 0 {
		h.Adjustment = &a
	}
	for _, class := range basicClasses {
		if inv, ok := a.Inventories[class]; ok {
			total, reserved := h.Total.field(class), h.Reserved.field(class)
			*total, *reserved = orElse(inv.Total, *total), orElse(inv.Reserved, *reserved)
		}
	}
	h.Traits = slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.Report.Traits, a.Traits))))
	h.DriverDisabled = slices.Contains(h.Traits, TraitDisabled)
	h.Class = 0 // it covers the traits; the scheduler computes a missing one
}

// KeepAdjustment applies the adjustment of the stored host to a host as its client reports it.
// old may be nil.
func (h *Host) KeepAdjustment(old *Host) {
	h.Adjustment = nil
	if old != nil && old.Adjustment != nil {
		a := *old.Adjustment
		a.Report = h.adjustment().Report
		h.adjust(a)
	}
}

// SetTraits gives the host these traits and those that its client reports.
func (h *Host) SetTraits(traits []string) {
	a := h.adjustment()
	a.Traits = slices.DeleteFunc(slices.Clone(traits), func(t string) bool {
		return slices.Contains(a.Report.Traits, t)
	})
	h.adjust(a)
}

// SetInventories replaces what operators have set of the host's inventories. A value that equals the
// client's report or the default ratio keeps following it, and so does a class that is left out.
// Hardware classes are ignored.
func (h *Host) SetInventories(all map[string]Inventory, s *settings.ClusterSettings) {
	a, shown := h.adjustment(), h.Inventories(s)
	before := a.Inventories
	a.Inventories = map[string]Inventory{}
	// order-free: each class is set by itself
	for class, inv := range all {
		if ExtraClass(class) {
			a.Inventories[class] = inv
		} else if def := a.Report.inventory(class, h.defaultRatio(class, s)); !HardwareClass(class) && inv != def {
			a.Inventories[class] = inv.without(def)
		}
	}
	// The caller has not changed a class that it returns as it was, or that it could not see because
	// the driver reports nothing at present.
	for _, class := range basicClasses {
		if set, ok := before[class]; ok && all[class] == shown[class] {
			a.Inventories[class] = set
		}
	}
	h.adjust(a)
}

// inventory returns the inventory of a basic class, and an empty one for other classes.
func (r HostReport) inventory(class string, ratio float64) Inventory {
	total := r.Total.field(class)
	if total == nil {
		return Inventory{}
	}
	return Inventory{*total, *r.Reserved.field(class), 1, *total, 1, ratio}
}

// Inventories returns all inventories of the host, by resource class.
func (h *Host) Inventories(s *settings.ClusterSettings) map[string]Inventory {
	a, out := h.adjustment(), map[string]Inventory{}
	maps.Copy(out, a.Inventories)
	for _, class := range basicClasses {
		inv := a.Report.inventory(class, h.defaultRatio(class, s))
		if set, ok := out[class]; ok {
			inv = set.over(inv)
		}
		out[class] = inv
	}
	pcpus, vgpus := h.Topology.Totals()
	out[ClassPCPU] = Inventory{int64(pcpus), 0, 1, int64(pcpus), 1, 1}
	out[ClassVGPU] = Inventory{int64(vgpus), 0, 1, int64(vgpus), 1, 1}
	maps.DeleteFunc(out, func(_ string, inv Inventory) bool { return inv.Total <= 0 })
	return out
}

// Ratio returns the allocation ratio of a basic class on the host: that of its inventory if operators have
// set one, else that of its aggregates if the filter for them is enabled, else that of the cluster.
func (h *Host) Ratio(class string, s *settings.ClusterSettings) float64 {
	ratio := h.defaultRatio(class, s)
	if h.Adjustment != nil {
		if inv, ok := h.Adjustment.Inventories[class]; ok {
			return orElse(inv.Ratio, ratio)
		}
	}
	return ratio
}

// The host filters that enable the allocation ratios of aggregates.
const (
	FilterAggregateCore = "AggregateCoreFilter"
	FilterAggregateRAM  = "AggregateRamFilter"
	FilterAggregateDisk = "AggregateDiskFilter"
)

func (h *Host) defaultRatio(class string, s *settings.ClusterSettings) float64 {
	if h.Whole(s) {
		return 1
	}
	ratio, filter := s.CPURatio, FilterAggregateCore
	switch class {
	case ClassMemory:
		ratio, filter = s.MemoryRatio, FilterAggregateRAM
	case ClassDisk:
		ratio, filter = s.DiskRatio, FilterAggregateDisk
	}
	if own, ok := h.AggregateRatios[class]; ok && slices.Contains(s.Filters, filter) {
		return own
	}
	return ratio
}

// UnitsRefuse returns why the units that operators have set do not allow an instance of size r on
// the host, or "".
func (h *Host) UnitsRefuse(r Resources) string {
	if h.Adjustment == nil {
		return ""
	}
	for _, class := range basicClasses {
		if inv, ok := h.Adjustment.Inventories[class]; ok {
			if n := *r.field(class); n > 0 && !inv.Allows(n) {
				return fmt.Sprintf("min_unit, max_unit or step_size of the inventory do not allow %d %s", n, class)
			}
		}
	}
	return ""
}

package hardware

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// CheckAliases returns an error if the request names an alias that is not defined.
func (r *Request) CheckAliases(aliases map[string][]Selector) error {
	for _, d := range r.Devices {
		if len(aliases[d.Alias]) == 0 {
			return fmt.Errorf("PCI alias %s is not defined", d.Alias)
		}
	}
	return nil
}

// FitDevices returns an error if the host lacks free devices for the request, in whichever cells.
func FitDevices(r *Request, t *Topology, u *Usage, rules Rules) error {
	if !r.needsDevices() {
		return nil
	}
	if err := r.CheckAliases(rules.Aliases); err != nil {
		return err
	}
	if t != nil && (&fitter{r, t, u, rules}).devices(nil, false) != nil {
		return nil
	}
	var wants []string
	for _, d := range r.Devices {
		wants = append(wants, fmt.Sprintf("%s:%d", d.Alias, d.Count))
	}
	if r.VGPUs > 0 {
		wants = append(wants, fmt.Sprint("VGPU:", r.VGPUs))
	}
	for _, p := range r.Ports {
		wants = append(wants, "a direct port on physical network "+p.Physical)
	}
	return fmt.Errorf("too few free devices for %s", strings.Join(wants, ", "))
}

// nearDevices chooses host cells and devices that meet the NUMA policies, or returns nil. first is
// the best choice without devices, and among chooses from a set; both are indexes of cells.
func (f *fitter) nearDevices(cells []*Cell, first []int, among func([]int) []int) ([]int, []AssignedDevice) {
	for _, strict := range []bool{true, false} {
		chosen, set := first, span(0, len(first))
		for tries, more := 0, true; tries <= maxCellSets; tries++ {
			if chosen != nil {
				var ids []int
				for _, h := range chosen {
					ids = append(ids, cells[h].ID)
				}
				if devices := f.devices(ids, strict); devices != nil {
					return chosen, devices
				}
			}
			if !more {
				break
			}
			chosen = among(set)
			more = nextSet(set, len(cells))
		}
	}
	return nil, nil
}

// nextSet changes a sorted set of numbers below n to the next one. It returns false after the last.
func nextSet(set []int, n int) bool {
	for i := len(set) - 1; i >= 0; i-- {
		if set[i] < n-len(set)+i {
			copy(set[i:], span(set[i]+1, n))
			return true
		}
	}
	return false
}

// devices chooses the devices for a guest in these host cells, or returns nil. cells is nil if they
// do not matter. With strict, preferences count as requirements.
func (f *fitter) devices(cells []int, strict bool) []AssignedDevice {
	var wants [][]Selector // for each device to choose; nil for a mediated one
	for _, p := range f.Ports {
		wants = append(wants, []Selector{{Physical: p.Physical}})
	}
	for _, d := range f.Devices {
		wants = append(wants, slices.Repeat([][]Selector{f.rules.Aliases[d.Alias]}, d.Count)...)
	}
	wants = append(wants, make([][]Selector, f.VGPUs)...)
	var free []*Device // a device is listed once for each free slot
	for i := range f.host.Devices {
		d := &f.host.Devices[i]
		free = append(free, slices.Repeat([]*Device{d}, min(f.usage.Free(d), len(wants)))...)
	}
	// Each round gives up a physical function that was chosen together with one of its own virtual
	// functions, or those functions if the request cannot do without it.
	suits := func(w, d int) bool { return f.suits(wants[w], free[d], cells, strict) }
	childOf := func(i int) func(int) bool { return func(j int) bool { return free[j].Parent == free[i].Address } }
	for offers := span(0, len(free)); ; {
		chosen := match(len(wants), offers, suits)
		var all []AssignedDevice
		parent := -1
		for w, i := range chosen {
			d := free[i]
			all = append(all, AssignedDevice{Address: d.Address, Parent: d.Parent, MediatedType: d.MediatedType})
			if w < len(f.Ports) {
				all[w].PortID = f.Ports[w].ID
			}
			if d.MediatedType == "" && slices.ContainsFunc(chosen, childOf(i)) {
				parent = i
			}
		}
		if parent < 0 {
			return all
		}
		rest := slices.DeleteFunc(slices.Clone(offers), childOf(parent))
		if offers = without(offers, []int{parent}); match(len(wants), offers, suits) == nil {
			offers = rest
		}
	}
}

// suits reports whether a device is one of an alias, or a mediated one if alias is nil. As in Nova,
// only an alias that asks for it gets a physical function.
func (f *fitter) suits(alias []Selector, d *Device, cells []int, strict bool) bool {
	near := cells == nil || slices.Contains(cells, d.Cell)
	if alias == nil || d.MediatedType != "" {
		return alias == nil && d.MediatedType != "" && (near || !strict)
	}
	return slices.ContainsFunc(alias, func(s Selector) bool {
		if !s.Matches(d) || d.Type == "pf" && s.Type != "pf" {
			return false
		}
		switch cmp.Or(f.Affinity, s.Policy, "legacy") {
		case "preferred":
			return near || !strict
		case "legacy":
			return near || !strict && d.Cell < 0
		}
		return near // also for the policy socket, because drivers do not report sockets
	})
}

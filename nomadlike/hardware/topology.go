package hardware

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// Topology is what a host offers to Fit. It is constant, and nil for a host that reports nothing.
type Topology struct {
	Cells   []Cell   `codec:"c,omitempty"`
	Devices []Device `codec:"d,omitempty"`
	// Confined is set if guests must not use all processors for their shared ones.
	Confined bool `codec:"cf,omitempty"`
}

// Cell is a NUMA cell of a host.
type Cell struct {
	ID          int     `codec:"id"`
	Shared      string  `codec:"s"` // as FormatCPUs writes it, which keeps the records of large hosts small
	SharedCount int     `codec:"n"`
	Cores       []Core  `codec:"c,omitempty"` // that have dedicated processors
	Pages       []Pages `codec:"p"`           // smallest first; not empty
}

// Core has the dedicated processors of one core.
type Core struct {
	CPUs    []int `codec:"c"`
	Partial bool  `codec:"p,omitempty"` // the core has other processors, too
}

// Pages counts the memory pages of one size.
type Pages struct {
	SizeKiB int64 `codec:"s"`
	Total   int64 `codec:"t"`
}

// Device is a PCI device for guests.
type Device struct {
	Address string `codec:"a"`
	Vendor  string `codec:"v"`
	Product string `codec:"p"`
	Type    string `codec:"t"`            // pci, pf or vf
	Parent  string `codec:"pf,omitempty"` // address of a virtual function's physical one
	Cell    int    `codec:"c"`            // -1 if unknown
	// MediatedType is "" for a device that a guest gets as a whole. Otherwise the device is split
	// into Slots virtual ones.
	MediatedType string `codec:"m,omitempty"`
	Slots        int    `codec:"n,omitempty"`
	// Physical is the physical network of a virtual function that ports may use, or "".
	Physical string `codec:"phys,omitempty"`
}

// Dedicated returns the dedicated processors of the cell.
func (c *Cell) Dedicated() (cpus []int) {
	for _, core := range c.Cores {
		cpus = append(cpus, core.CPUs...)
	}
	return cpus
}

// Totals returns the numbers of dedicated processors and of mediated devices. t may be nil.
func (t *Topology) Totals() (pcpus, vgpus int) {
	if t == nil {
		return 0, 0
	}
	for i := range t.Cells {
		pcpus += len(t.Cells[i].Dedicated())
	}
	for _, d := range t.Devices {
		vgpus += d.Slots
	}
	return pcpus, vgpus
}

// WithSlotsOf returns t with at least the slots that its devices had before. A driver reports only
// how many more virtual devices it can make, which falls while guests use some. Both may be nil.
func (t *Topology) WithSlotsOf(old *Topology) *Topology {
	if t == nil || old == nil {
		return t
	}
	next := *t
	next.Devices = slices.Clone(t.Devices)
	slots := map[[2]string]int{}
	for _, d := range old.Devices {
		slots[[2]string{d.Address, d.MediatedType}] = d.Slots
	}
	for i, d := range next.Devices {
		next.Devices[i].Slots = max(d.Slots, slots[[2]string{d.Address, d.MediatedType}])
	}
	return &next
}

// The most that a host may report. The state machine searches topologies, and a host cannot be trusted.
const (
	maxHostCells   = 128
	maxPageSizes   = 8
	maxHostDevices = 4096
)

// Validate returns an error for a topology that no machine has. t may be nil.
func (t *Topology) Validate() error {
	if t == nil {
		return nil
	}
	if len(t.Cells) > maxHostCells || len(t.Devices) > maxHostDevices {
		return fmt.Errorf("%d NUMA cells and %d devices are too many (want at most %d and %d)", len(t.Cells),
			len(t.Devices), maxHostCells, maxHostDevices)
	}
	cpus := 0
	for _, c := range t.Cells {
		if len(c.Pages) == 0 || len(c.Pages) > maxPageSizes ||
			slices.ContainsFunc(c.Pages, func(p Pages) bool { return p.SizeKiB <= 0 }) {
			return fmt.Errorf("cell %d has invalid page sizes (want 1 to %d positive ones)", c.ID, maxPageSizes)
		}
		for _, core := range c.Cores {
			cpus += max(1, len(core.CPUs))
		}
	}
	if cpus > maxCPU+1 {
		return fmt.Errorf("%d dedicated processors are too many (want at most %d)", cpus, maxCPU+1)
	}
	return nil
}

// Offer is the part of a client's settings that says what guests may have.
type Offer struct {
	Dedicated []int
	Shared    []int // nil for all that are not dedicated
	Devices   []Selector
	Mediated  []Mediated // the first that matches a device applies
}

// Mediated selects devices to be split into virtual ones of a type.
type Mediated struct {
	Type    string
	Devices []Selector
}

// Cell returns a cell with the host's processors cpus. siblings may be nil.
func (o *Offer) Cell(id int, cpus []int, siblings [][]int, pages []Pages) Cell {
	shared, dedicated := without(cpus, o.Dedicated), common(cpus, o.Dedicated)
	if o.Shared != nil {
		shared = common(shared, o.Shared)
	}
	c := Cell{ID: id, Shared: FormatCPUs(shared), SharedCount: len(shared), Pages: pages}
	for _, group := range siblings {
		if core := common(group, dedicated); core != nil {
			c.Cores = append(c.Cores, Core{CPUs: core, Partial: len(core) < len(group)})
			dedicated = without(dedicated, core)
		}
	}
	for _, cpu := range dedicated {
		c.Cores = append(c.Cores, Core{CPUs: []int{cpu}})
	}
	return c
}

// Whole returns a device as the first selector of Devices that matches offers it, or false. A selector
// with a physical network matches only virtual functions.
func (o *Offer) Whole(d Device) (Device, bool) {
	for _, s := range o.Devices {
		if d.Physical = s.Physical; s.Matches(&d) && (s.Physical == "" || d.Type == "vf") {
			return d, true
		}
	}
	return Device{}, false
}

// Selector selects devices. An empty field matches all.
type Selector struct {
	Vendor  string `codec:"v,omitempty"`
	Product string `codec:"p,omitempty"`
	Address string `codec:"a,omitempty"` // may have the wildcards of path.Match
	Type    string `codec:"t,omitempty"` // pci, pf or vf
	Policy  string `codec:"n,omitempty"` // NUMA policy of an alias; "" is legacy
	// Physical is a physical network. In an Offer it does not select devices, but says where they lead.
	Physical string `codec:"phys,omitempty"`
}

const numaPolicies = "required preferred legacy socket"

// ParseSelectors parses selectors with Nova's keys, such as "vendor_id=10de,product_id=1db4". A
// semicolon separates alternatives.
func ParseSelectors(text string) (all []Selector, err error) {
	for one := range strings.SplitSeq(text, ";") {
		var s Selector
		for pair := range strings.SplitSeq(one, ",") {
			key, value, _ := strings.Cut(strings.TrimSpace(pair), "=")
			if want := s.set(strings.ToLower(key), value); want != "" {
				return nil, fmt.Errorf("invalid %q in the device selector %q (want %s)", pair, text, want)
			}
		}
		all = append(all, s)
	}
	return all, nil
}

// set sets a field. If key or value is invalid, it returns what is accepted.
func (s *Selector) set(key, text string) (want string) {
	value := strings.ToLower(text)
	hex := len(value) == 4 && strings.Trim(value, "0123456789abcdef") == ""
	valid := false
	switch key {
	case "vendor_id":
		s.Vendor, valid, want = value, hex, "four hexadecimal digits"
	case "product_id":
		s.Product, valid, want = value, hex, "four hexadecimal digits"
	case "address":
		_, err := path.Match(value, "")
		s.Address, valid, want = value, err == nil && value != "", "an address such as 0000:03:00.*"
	case "device_type":
		s.Type, want = strings.TrimPrefix(value, "type-"), "type-PCI, type-PF or type-VF"
		valid = s.Type == "pci" || s.Type == "pf" || s.Type == "vf"
	case "numa_policy":
		s.Policy, want = value, "required, preferred, legacy or socket"
		valid = slices.Contains(strings.Fields(numaPolicies), value)
	case "physical_network":
		s.Physical, valid, want = text, text != "", "the name of a physical network"
	default:
		want = "vendor_id=, product_id=, address=, device_type=, physical_network= or numa_policy="
	}
	if valid {
		return ""
	}
	return want
}

// Matches reports whether the selector selects a device.
func (s Selector) Matches(d *Device) bool {
	if s.Vendor != "" && s.Vendor != d.Vendor || s.Product != "" && s.Product != d.Product ||
		s.Type != "" && s.Type != d.Type || s.Physical != "" && s.Physical != d.Physical {
		return false
	}
	if s.Address == "" {
		return true
	}
	ok, _ := path.Match(s.Address, d.Address)
	return ok
}

// Selects reports whether one of the selectors selects a device.
func Selects(selectors []Selector, d *Device) bool {
	return slices.ContainsFunc(selectors, func(s Selector) bool { return s.Matches(d) })
}

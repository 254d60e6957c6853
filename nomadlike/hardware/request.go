package hardware

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Input is what a flavor and an image say about an instance.
type Input struct {
	VCPUs     int
	MemoryMiB int64
	Specs     map[string]string // extra specs of the flavor
	Props     map[string]string // properties of the image
}

// Request is what an instance needs of the inside of a host.
type Request struct {
	Cells        []CellRequest // nil for an instance that only needs devices
	ThreadPolicy string        // "", prefer, isolate or require
	Emulator     string        // "", share or isolate
	Realtime     []int
	PageSizeKiB  int64 // 0 for no wish, a size, or one of the constants below
	Devices      []DeviceRequest
	Affinity     string // overrides the NUMA policy of the aliases
	VGPUs        int
	Ports        []PortRequest

	keepThreads int // see Like; 0 for a free choice
}

// Page sizes that leave a choice.
const (
	pagesSmall = -1
	pagesLarge = -2
	pagesAny   = -3
)

// CellRequest is a NUMA cell of the guest. The numbers are the guest's.
type CellRequest struct {
	CPUs      []int
	Dedicated []int // those of CPUs that need a processor of their own
	MemoryMiB int64
}

// DeviceRequest asks for PCI devices by an alias.
type DeviceRequest struct {
	Alias string
	Count int
}

// PortRequest asks for a virtual function on a physical network.
type PortRequest struct {
	ID       string // of the network port
	Physical string
}

// WithPorts returns the request of an instance that also has such ports. r may be nil, and so is the result if
// the instance then needs nothing.
func (r *Request) WithPorts(ports []PortRequest) (*Request, error) {
	if len(ports) == 0 {
		return r, nil
	}
	if len(ports) > maxDevices {
		return nil, fmt.Errorf("%d ports have the vnic_type direct (want at most %d)", len(ports), maxDevices)
	}
	with := *cmp.Or(r, &Request{})
	with.Ports = ports
	return &with, nil
}

func (r *Request) needsDevices() bool { return len(r.Devices)+r.VGPUs+len(r.Ports) > 0 }

// maxDevices limits the devices of an instance, and with them the work of Fit.
const maxDevices = 64

// SharedCPUs returns how many processors of the guest are not dedicated, and whether any is.
func (r *Request) SharedCPUs() (n int, pinned bool) {
	for _, c := range r.Cells {
		n += len(c.CPUs) - len(c.Dedicated)
		pinned = pinned || len(c.Dedicated) > 0
	}
	return n, pinned
}

// Like returns a request for the shape that a running guest has with a: the same page size and the
// same threads in each core.
func (r *Request) Like(a *Assignment) *Request {
	like := *r
	like.keepThreads = max(1, a.ThreadsPerCore)
	if a.PageSizeKiB != 0 {
		like.PageSizeKiB = a.PageSizeKiB
	}
	return &like
}

// mentions reports whether a key may be one that Parse reads. Most instances have none.
func mentions(m map[string]string) bool {
	// order-free: it looks for any match
	for key := range m {
		if len(key) > 3 && key[:2] == "hw" {
			name, _, _ := strings.Cut(key[3:], ".")
			switch name {
			case "cpu_policy", "cpu_thread_policy", "cpu_dedicated_mask", "cpu_realtime", "emulator_threads_policy",
				"numa_nodes", "numa_cpus", "numa_mem", "mem_page_size", "locked_memory", "pci_numa_affinity_policy":
				return true
			}
		} else if key == aliasSpec || strings.HasPrefix(key, "resources") {
			return true
		}
	}
	return false
}

const aliasSpec = "pci_passthrough:alias"

// Parse returns the request of an instance, or nil if any place on a host will do. An error is for
// the user: it names the setting that is invalid or contradicts another.
func Parse(in Input) (*Request, error) {
	if !mentions(in.Specs) && !mentions(in.Props) {
		return nil, nil
	}
	p := &parser{Input: in}
	r := &Request{PageSizeKiB: p.pageSize(), Affinity: p.agreed("pci_numa_affinity_policy"), Devices: p.aliases(),
		VGPUs: p.amount("VGPU"), Emulator: p.spec("emulator_threads_policy")}
	if r.VGPUs > maxDevices {
		p.fail("resources:VGPU is %d (want at most %d)", r.VGPUs, maxDevices)
	}
	policy := p.cpuPolicy()
	r.ThreadPolicy = p.threadPolicy(policy)
	if policy == "shared" && r.Emulator == "isolate" {
		p.fail("hw:emulator_threads_policy=isolate needs the CPU policy dedicated or mixed")
	}
	r.Cells = p.cells(policy != "shared" || r.PageSizeKiB != 0)
	if p.err == nil {
		p.dedicate(r, policy)
	}
	if p.agreed("locked_memory") == "true" && r.Cells == nil {
		p.fail("locked memory needs hw:mem_page_size or a NUMA topology")
	}
	for _, c := range r.Cells {
		if r.PageSizeKiB > 0 && c.MemoryMiB<<10%r.PageSizeKiB != 0 {
			p.fail("%d MiB of memory cannot be divided into pages of %d KiB", c.MemoryMiB, r.PageSizeKiB)
		}
	}
	if p.err != nil || r.Cells == nil && r.Devices == nil && r.VGPUs == 0 {
		return nil, p.err
	}
	return r, nil
}

// parser reads settings and keeps the first error.
type parser struct {
	Input
	err error
}

func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

// amount returns the sum of the extra specs resources[G]:class.
func (p *parser) amount(class string) (sum int) {
	for _, key := range slices.Sorted(maps.Keys(p.Specs)) {
		if strings.HasPrefix(key, "resources") && strings.HasSuffix(key, ":"+class) {
			n, err := strconv.ParseInt(strings.TrimSpace(p.Specs[key]), 10, 32)
			if err != nil || n < 0 {
				p.fail("invalid value %q of %s (want a number of at least 0)", p.Specs[key], key)
			}
			sum += int(n)
		}
	}
	return sum
}

func (p *parser) aliases() (all []DeviceRequest) {
	value, total := p.Specs[aliasSpec], 0
	if value == "" {
		return nil
	}
	for part := range strings.SplitSeq(value, ",") {
		name, count, _ := strings.Cut(part, ":")
		n, err := strconv.ParseUint(strings.TrimSpace(count), 10, 16)
		if total += int(n); err != nil || total > maxDevices {
			p.fail("invalid value %q of %s (want NAME:COUNT,... with at most %d devices)", value, aliasSpec, maxDevices)
		}
		if n > 0 {
			all = append(all, DeviceRequest{strings.TrimSpace(name), int(n)})
		}
	}
	return all
}

func (p *parser) pageSize() int64 {
	spec, prop := p.spec("mem_page_size"), p.prop("mem_page_size")
	flavor, _ := parsePageSize(spec)
	image, _ := parsePageSize(prop)
	switch {
	case image == 0 || image == flavor || flavor == pagesLarge && image == pagesAny:
		return flavor
	case flavor != pagesLarge && flavor != pagesAny:
		p.fail("the image asks for the page size %s, which needs a flavor with hw:mem_page_size large or any", prop)
	}
	return image
}

// parsePageSize returns a size in KiB, which is also the unit of a plain number. As in Nova, MB and
// MiB are the same.
func parsePageSize(s string) (int64, error) {
	if i := slices.Index([]string{"", "small", "large", "any"}, s); i >= 0 {
		return int64(-i), nil
	}
	digits := strings.TrimRight(s, "kKMGTiB")
	n, err := strconv.ParseInt(digits, 10, 32)
	unit := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(s[len(digits):]), "B"), "I")
	shift, known := map[string]int{"": 0, "K": 0, "M": 10, "G": 20, "T": 30}[unit]
	if s[len(digits):] == "B" {
		known = n%1024 == 0
		n /= 1024
	}
	if err != nil || !known || n <= 0 {
		return 0, errors.New("small, large, any or a size such as 2MB")
	}
	return n << shift, nil
}

func (p *parser) cpuPolicy() string {
	flavor, image := p.spec("cpu_policy"), p.prop("cpu_policy")
	if flavor == "shared" && image != "" && image != flavor || flavor == "mixed" && image == "dedicated" {
		p.fail("the image's hw_cpu_policy=%s is not allowed with the flavor's hw:cpu_policy=%s", image, flavor)
	}
	policy, shared, dedicated := cmp.Or(flavor, image), p.amount("VCPU"), p.amount("PCPU")
	switch {
	case policy != "" && shared+dedicated > 0:
		p.fail("resources:VCPU and resources:PCPU cannot be combined with hw:cpu_policy or hw_cpu_policy")
	case dedicated > 0 && shared > 0:
		return "mixed"
	case dedicated > 0:
		return "dedicated"
	}
	return cmp.Or(policy, "shared")
}

func (p *parser) threadPolicy(cpuPolicy string) string {
	flavor, image := p.spec("cpu_thread_policy"), p.prop("cpu_thread_policy")
	if flavor != "" && flavor != "prefer" && image != "" && image != flavor {
		p.conflict("cpu_thread_policy", flavor, image)
	}
	policy := cmp.Or(image, flavor)
	if policy != "" && cpuPolicy == "shared" {
		p.fail("the CPU thread policy %s needs the CPU policy dedicated or mixed", policy)
	}
	return policy
}

// cells returns the guest's NUMA cells. With implied there is one even if none is asked for.
func (p *parser) cells(implied bool) []CellRequest {
	n, _ := strconv.Atoi(p.exclusive("numa_nodes"))
	maps := p.numaMaps()
	switch {
	case n == 0 && maps > 0:
		p.fail("hw:numa_cpus.N and hw:numa_mem.N need hw:numa_nodes")
	case n == 0 && !implied:
		return nil
	case p.VCPUs > maxCPU || n > p.VCPUs:
		p.fail("%d VCPUs cannot be placed on %d NUMA nodes", p.VCPUs, max(n, 1))
	}
	if n = max(n, 1); p.err != nil {
		return nil
	}
	if maps > 0 {
		return p.mappedCells(n, maps)
	}
	if p.VCPUs%n != 0 || p.MemoryMiB%int64(n) != 0 {
		p.fail("%d VCPUs and %d MiB cannot be divided evenly among %d NUMA nodes: set hw:numa_cpus.N and "+
			"hw:numa_mem.N", p.VCPUs, p.MemoryMiB, n)
	}
	cells := make([]CellRequest, n)
	for i := range cells {
		cells[i] = CellRequest{CPUs: span(i*p.VCPUs/n, (i+1)*p.VCPUs/n), MemoryMiB: p.MemoryMiB / int64(n)}
	}
	return cells
}

// numaMaps counts the settings numa_cpus.N and numa_mem.N.
func (p *parser) numaMaps() (n int) {
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(p.Specs)), slices.Sorted(maps.Keys(p.Props))) {
		if slices.Contains([]string{"hw:numa_cpus", "hw:numa_mem", "hw_numa_cpus", "hw_numa_mem"},
			strings.Split(key, ".")[0]) {
			n++
		}
	}
	return n
}

func (p *parser) mappedCells(n, settings int) []CellRequest {
	cells := make([]CellRequest, n)
	var all []int
	var memory int64
	for i := range cells {
		c := &cells[i]
		c.CPUs, _ = ParseCPUs(p.exclusive(fmt.Sprint("numa_cpus.", i)))
		c.MemoryMiB, _ = strconv.ParseInt(p.exclusive(fmt.Sprint("numa_mem.", i)), 10, 64)
		if len(c.CPUs) == 0 || c.MemoryMiB == 0 {
			p.fail("NUMA node %[1]d needs both hw:numa_cpus.%[1]d and hw:numa_mem.%[1]d", i)
			return nil
		}
		all, memory = append(all, c.CPUs...), memory+c.MemoryMiB
	}
	slices.Sort(all)
	switch {
	case settings != 2*n:
		p.fail("hw:numa_cpus.N and hw:numa_mem.N name more than the %d NUMA nodes", n)
	case !slices.Equal(all, span(0, p.VCPUs)):
		p.fail("hw:numa_cpus.N must name each of the VCPUs 0 to %d once", p.VCPUs-1)
	case memory != p.MemoryMiB:
		p.fail("hw:numa_mem.N add up to %d MiB, the flavor has %d MiB", memory, p.MemoryMiB)
	}
	return cells
}

// mask returns the guest's processors that a mask selects. One that begins with ^ selects all others.
func (p *parser) mask(name, value string) []int {
	if strings.HasPrefix(value, "^") {
		value = fmt.Sprintf("0-%d,%s", p.VCPUs-1, value)
	}
	cpus, _ := ParseCPUs(value)
	if len(cpus) == 0 || cpus[len(cpus)-1] >= p.VCPUs {
		p.fail("%s must select some of the VCPUs 0 to %d", name, p.VCPUs-1)
	}
	return cpus
}

// dedicate sets the real-time and the dedicated processors of r.
func (p *parser) dedicate(r *Request, policy string) {
	if p.spec("cpu_realtime") == "true" {
		r.Realtime = p.mask("the real-time mask", cmp.Or(p.prop("cpu_realtime_mask"), p.spec("cpu_realtime_mask"),
			fmt.Sprint("0-", p.VCPUs-1)))
		if policy == "shared" {
			p.fail("hw:cpu_realtime needs the CPU policy dedicated or mixed")
		} else if len(r.Realtime) == p.VCPUs && r.Emulator == "" {
			p.fail("hw:cpu_realtime needs hw:emulator_threads_policy, or a real-time mask that leaves out a VCPU")
		}
	}
	mask, count := p.spec("cpu_dedicated_mask"), p.amount("PCPU")
	if total := count + p.amount("VCPU"); count > 0 && total != p.VCPUs &&
		(r.Emulator != "isolate" || total != p.VCPUs+1) {
		p.fail("resources:VCPU and resources:PCPU add up to %d, the flavor has %d VCPUs", total, p.VCPUs)
	}
	var dedicated []int
	switch {
	case mask != "" && (policy != "mixed" || count > 0):
		p.fail("hw:cpu_dedicated_mask needs hw:cpu_policy=mixed")
	case policy == "shared":
		return
	case policy == "dedicated":
		dedicated = span(0, p.VCPUs)
	case count > 0:
		dedicated = spreadDedicated(r.Cells, p.amount("VCPU"))
	case (mask == "") == (r.Realtime == nil):
		p.fail("the CPU policy mixed needs either hw:cpu_dedicated_mask or a real-time mask")
	case mask == "":
		dedicated = r.Realtime
	default:
		dedicated = p.mask("hw:cpu_dedicated_mask", mask)
	}
	if policy == "mixed" && (len(dedicated) == 0 || len(dedicated) == p.VCPUs) {
		p.fail("the CPU policy mixed needs both shared and dedicated VCPUs")
	}
	if len(without(r.Realtime, dedicated)) > 0 {
		p.fail("real-time VCPUs must be dedicated")
	}
	for i := range r.Cells {
		r.Cells[i].Dedicated = common(r.Cells[i].CPUs, dedicated)
	}
}

// spreadDedicated returns the processors that remain after each cell in turn has given its first
// one to the shared ones, as in Nova.
func spreadDedicated(cells []CellRequest, shared int) (dedicated []int) {
	for round, found := 0, true; found; round++ {
		found = false
		for _, c := range cells {
			if round >= len(c.CPUs) {
				continue
			}
			if found, shared = true, shared-1; shared < 0 {
				dedicated = append(dedicated, c.CPUs[round])
			}
		}
	}
	return dedicated
}

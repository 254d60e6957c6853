package domain

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// placedKeys are the names after hw: or hw_ that the scheduler resolves into a placement, with the
// values that need none.
var placedKeys = map[string][]string{
	"cpu_policy":              {"shared"},
	"cpu_thread_policy":       nil,
	"cpu_dedicated_mask":      nil,
	"cpu_realtime":            {"false"},
	"emulator_threads_policy": {"share"},
	"mem_page_size":           {"small", "any"},
	"numa_nodes":              nil,
	"numa_cpus":               nil,
	"numa_mem":                nil,
}

var placedResource = regexp.MustCompile(`^resources[^:]*:(PCPU|VGPU)$`)

// refuseUnplaced refuses a request whose guest would otherwise run without what it was promised.
func (b *builder) refuseUnplaced() {
	const reason = "the scheduler chose no processors, memory or devices for it"
	check := func(v value, prefix string) {
		name, found := strings.CutPrefix(v.key, prefix)
		name, _, _ = strings.Cut(name, ".")
		if met, placed := placedKeys[name]; found && placed && v.given() && !slices.Contains(met, normalized(v.text)) {
			v.refuse(reason)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(b.extraSpecs)) {
		v := b.flavor(key)
		check(v, "hw:")
		if v.given() && (key == "pci_passthrough:alias" || placedResource.MatchString(key) && v.text != "0") {
			v.refuse(reason)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(b.properties)) {
		check(b.image(key), "hw_")
	}
}

// addPlacement adds the guest's side of the placement, and then the host's.
func (b *builder) addPlacement() {
	p := b.Spec.Placement
	if p == nil {
		b.refuseUnplaced()
		return
	}
	b.checkPlacement(p)
	if len(p.Cells) > 0 {
		b.domain.CPU.Numa = &libvirtxml.DomainNuma{}
	}
	for i, cell := range p.Cells {
		b.domain.CPU.Numa.Cell = append(b.domain.CPU.Numa.Cell,
			libvirtxml.DomainCell{ID: new(uint(i)), CPUs: cpuSet(cell.CPUs), Memory: uint(cell.MemoryMiB), Unit: "MiB"})
	}
	if b.realtime() {
		cpuTune(b.domain).VCPUSched = []libvirtxml.DomainCPUTuneVCPUSched{
			{VCPUs: cpuSet(p.RealtimeCPUs), Scheduler: "fifo", Priority: new(1)},
		}
	}
	pinCPUs(b.domain, p)
	bindMemory(b.domain, p)
}

func (b *builder) realtime() bool {
	return b.Spec.Placement != nil && len(b.Spec.Placement.RealtimeCPUs) > 0
}

func (b *builder) checkPlacement(p *driver.Placement) {
	vcpus := b.Spec.VCPUs
	if len(p.CPUs) > 0 && len(p.CPUs) != vcpus {
		b.fail("the placement has processors for %d vCPUs (want %d)", len(p.CPUs), vcpus)
	}
	var cpus []int
	var memory int64
	for _, cell := range p.Cells {
		cpus, memory = append(cpus, cell.CPUs...), memory+cell.MemoryMiB
	}
	all := make([]int, vcpus)
	for i := range all {
		all[i] = i
	}
	slices.Sort(cpus)
	if len(p.Cells) > 0 && (!slices.Equal(cpus, all) || memory != b.Spec.MemoryMiB) {
		b.fail("the cells of the placement have the vCPUs %v and %d MiB (want each of %d vCPUs once, and %d MiB)",
			cpus, memory, vcpus, b.Spec.MemoryMiB)
	}
}

// Place replaces the host's processors and memory cells in the domain of a running guest with those
// of spec.Placement, for its live migration. It changes nothing that the guest can see.
func Place(d *libvirtxml.Domain, spec *driver.InstanceSpec) {
	p := spec.Placement
	if p == nil {
		p = &driver.Placement{}
	}
	pinCPUs(d, p)
	bindMemory(d, p)
	if n := readNotes(d); len(n.Mediated) > 0 {
		n.Mediated = MediatedDevices(spec)
		n.write(d)
	}
}

func cpuTune(d *libvirtxml.Domain) *libvirtxml.DomainCPUTune {
	if d.CPUTune == nil {
		d.CPUTune = &libvirtxml.DomainCPUTune{}
	}
	return d.CPUTune
}

// pinCPUs replaces the pinning of all threads, and keeps quotas and priorities.
func pinCPUs(d *libvirtxml.Domain, p *driver.Placement) {
	if tune := d.CPUTune; tune != nil {
		tune.VCPUPin, tune.EmulatorPin, tune.IOThreadPin = nil, nil, nil
	}
	d.VCPU.CPUSet = cpuSet(slices.Concat(p.CPUs...))
	for vcpu, cpus := range p.CPUs {
		if len(cpus) > 0 {
			tune := cpuTune(d)
			tune.VCPUPin = append(tune.VCPUPin, libvirtxml.DomainCPUTuneVCPUPin{VCPU: uint(vcpu), CPUSet: cpuSet(cpus)})
		}
	}
	emulator := cpuSet(p.EmulatorCPUs)
	if emulator == "" {
		// QEMU's threads would starve beside a real-time vCPU.
		var ordinary []int
		for vcpu, cpus := range p.CPUs {
			if !slices.Contains(p.RealtimeCPUs, vcpu) || len(p.RealtimeCPUs) == len(p.CPUs) {
				ordinary = append(ordinary, cpus...)
			}
		}
		emulator = cpuSet(ordinary)
	}
	if emulator == "" {
		return
	}
	tune := cpuTune(d)
	tune.EmulatorPin = &libvirtxml.DomainCPUTuneEmulatorPin{CPUSet: emulator}
	for i := range d.IOThreads {
		tune.IOThreadPin = append(tune.IOThreadPin,
			libvirtxml.DomainCPUTuneIOThreadPin{IOThread: i + 1, CPUSet: emulator})
	}
}

// bindMemory replaces the host cells that the guest's memory comes from.
func bindMemory(d *libvirtxml.Domain, p *driver.Placement) {
	d.NUMATune = nil
	if len(p.Cells) == 0 {
		return
	}
	d.NUMATune = &libvirtxml.DomainNUMATune{}
	sameCells := d.CPU != nil && d.CPU.Numa != nil && len(d.CPU.Numa.Cell) == len(p.Cells)
	var hostCells []int
	for i, cell := range p.Cells {
		hostCells = append(hostCells, cell.HostCell)
		if sameCells {
			d.NUMATune.MemNodes = append(d.NUMATune.MemNodes,
				libvirtxml.DomainNUMATuneMemNode{CellID: uint(i), Mode: "strict", Nodeset: strconv.Itoa(cell.HostCell)})
		}
	}
	d.NUMATune.Memory = &libvirtxml.DomainNUMATuneMemory{Mode: "strict", Nodeset: cpuSet(hostCells)}
}

// cpuSet writes numbers as libvirt does: 0-2,5.
func cpuSet(numbers []int) string {
	numbers = slices.Compact(slices.Sorted(slices.Values(numbers)))
	var ranges []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[0]+n {
			n++
		}
		text := strconv.Itoa(numbers[0])
		if n > 1 {
			text += "-" + strconv.Itoa(numbers[n-1])
		}
		ranges, numbers = append(ranges, text), numbers[n:]
	}
	return strings.Join(ranges, ",")
}

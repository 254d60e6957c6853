package domain

import (
	"math"
	"slices"

	"libvirt.org/go/libvirtxml"
)

func (b *builder) addCPU() {
	mode, model := b.Settings.CPU(b.Host.VirtType, b.PreviousCPU)
	cpu := &libvirtxml.DomainCPU{
		Mode:     mode,
		Topology: b.topology(),
		Features: b.Settings.CPUFeatures(),
	}
	if cpu.Mode == "custom" {
		cpu.Match = "exact"
		cpu.Model = &libvirtxml.DomainCPUModel{Fallback: "forbid", Value: model}
	}
	b.domain.CPU = cpu
	b.addAddressWidth()
	b.addCPUQuota()
}

// topology holds sockets, cores for each socket and threads for each core.
type topology [3]int

// topologyLimits returns the preferred topology, with 0 for no preference, and the largest one.
func (b *builder) topologyLimits() (preferred, limit topology) {
	for i, name := range []string{"sockets", "cores", "threads"} {
		limit[i] = math.MaxInt32
		for _, v := range []value{b.flavor("hw:cpu_max_" + name), b.image("hw_cpu_max_" + name)} {
			if n := int(v.number(0, int64(limit[i]))); n > 0 {
				limit[i] = n
			}
		}
		preferred[i] = int(b.image("hw_cpu_"+name).or(b.flavor("hw:cpu_"+name)).number(0, int64(limit[i])))
	}
	return preferred, limit
}

// topology returns the topology within the limits that meets most preferences. Among equals it
// follows the placement, and then takes the fewest threads and sockets: client editions of Windows
// use two sockets at most.
func (b *builder) topology() *libvirtxml.DomainCPUTopology {
	preferred, limit := b.topologyLimits()
	placed := topology{1, 0, 1}
	if p := b.Spec.Placement; p != nil {
		placed = topology{max(len(p.Cells), 1), 0, max(p.ThreadsPerCore, 1)}
	}
	var best *libvirtxml.DomainCPUTopology
	var bestScore []int
	for _, t := range topologies(b.Spec.VCPUs) {
		if t[0] > limit[0] || t[1] > limit[1] || t[2] > limit[2] {
			continue
		}
		score := []int{t.matches(preferred), t.matches(placed), -t[2], -t[0]}
		if best == nil || slices.Compare(score, bestScore) > 0 {
			best, bestScore = &libvirtxml.DomainCPUTopology{Sockets: t[0], Cores: t[1], Threads: t[2]}, score
		}
	}
	if best == nil {
		b.fail("no topology of %d vCPUs fits the limits of hw:cpu_max_sockets, hw:cpu_max_cores and "+
			"hw:cpu_max_threads (%d, %d, %d)", b.Spec.VCPUs, limit[0], limit[1], limit[2])
	}
	return best
}

func topologies(vcpus int) []topology {
	var all []topology
	for sockets := 1; sockets <= vcpus; sockets++ {
		for cores := 1; vcpus%sockets == 0 && cores <= vcpus/sockets; cores++ {
			if vcpus/sockets%cores == 0 {
				all = append(all, topology{sockets, cores, vcpus / sockets / cores})
			}
		}
	}
	return all
}

func (t topology) matches(other topology) (count int) {
	for i := range t {
		if t[i] == other[i] {
			count++
		}
	}
	return count
}

func (b *builder) addAddressWidth() {
	v, bits := b.flavor("hw:maxphysaddr_mode").or(b.image("hw_maxphysaddr_mode")),
		b.flavor("hw:maxphysaddr_bits").or(b.image("hw_maxphysaddr_bits"))
	mode := v.oneOf("emulate", "passthrough")
	switch {
	case mode != "emulate" && bits.given():
		bits.refuse("it needs hw_maxphysaddr_mode=emulate")
	case mode == "":
		return
	case mode == "emulate" && !bits.given():
		v.refuse("it needs hw_maxphysaddr_bits")
	case !b.Host.kvm() || b.Host.Libvirt < 8_007_000:
		v.refuse("it needs KVM and libvirt 8.7")
	case mode == "passthrough" && b.domain.CPU.Mode != "host-passthrough":
		v.refuse("it needs a host with cpu_mode host-passthrough")
	}
	b.domain.CPU.MaxPhysAddr = &libvirtxml.DomainCPUMaxPhysAddr{Mode: mode, Bits: uint(bits.number(32, 52))}
}

// addCPUQuota limits the vCPUs by their cgroup. The bounds are libvirt's.
func (b *builder) addCPUQuota() {
	tune := &libvirtxml.DomainCPUTune{}
	if n := b.flavor("quota:cpu_shares").number(0, 262144); n > 0 {
		tune.Shares = &libvirtxml.DomainCPUTuneShares{Value: uint(max(n, 2))}
	}
	period, quota := b.flavor("quota:cpu_period"), b.flavor("quota:cpu_quota")
	if period.number(0, 1_000_000) > 0 {
		tune.Period = &libvirtxml.DomainCPUTunePeriod{Value: uint64(period.number(1000, 1_000_000))}
	}
	const maxQuota = 1<<44 - 1
	if quota.number(-maxQuota, maxQuota) > 0 {
		tune.Quota = &libvirtxml.DomainCPUTuneQuota{Value: quota.number(1000, maxQuota)}
	}
	if tune.Shares != nil || tune.Period != nil || tune.Quota != nil {
		b.domain.CPUTune = tune
	}
}

package scheduler

import (
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// HardwareOf returns what an instance with a flavor needs inside its next host, or nil. A live
// migration keeps the shape that the guest has. op may be nil.
func HardwareOf(r state.Reader, ins *instances.Instance, f *instances.Flavor,
	op *instances.Operation) (*hardware.Request, error) {
	want, err := flavorHardware(r, ins, f, op)
	if err != nil {
		return want, err
	}
	var ports []hardware.PortRequest
	for _, p := range networks.DevicePorts(r, string(ins.ID)) {
		if !p.Direct() || !settings.Reached(r, fsm.FormatRemaining) {
			continue
		}
		if why := networks.DirectRefusal(r, p); why != "" {
			return nil, errors.New(why)
		}
		ports = append(ports, hardware.PortRequest{ID: string(p.ID),
			Physical: networks.GetNetwork(r, p.NetworkID).PhysicalNetwork})
	}
	return want.WithPorts(ports)
}

// flavorHardware is HardwareOf without the ports.
func flavorHardware(r state.Reader, ins *instances.Instance, f *instances.Flavor,
	op *instances.Operation) (*hardware.Request, error) {
	want, err := hardware.Parse(f.HardwareInput(ins.ImageProps))
	if want == nil && err == nil || !settings.Reached(r, fsm.FormatGuests) {
		return nil, nil
	}
	if op == nil || op.Kind == instances.OpBuild || op.Kind == instances.OpResize {
		return want, err
	}
	if err != nil { // it was built before fsm.FormatGuests, and its settings cannot be corrected
		return nil, nil
	}
	if op.Kind != instances.OpLiveMigrate {
		return want, nil
	}
	has := ins.Assignment(r)
	if has == nil { // it was placed before fsm.FormatGuests
		return nil, nil
	}
	return want.Like(has), nil
}

// HardwareRules returns the rules for hardware.Fit on a host.
func HardwareRules(h *instances.Host, s *settings.ClusterSettings) hardware.Rules {
	return hardware.Rules{CPURatio: h.Ratio(instances.ClassVCPU, s), MemoryRatio: h.Ratio(instances.ClassMemory, s),
		Aliases: s.PCIAliases}
}

// ResourcesWith is ResourcesOf for an instance with an assignment, which may be nil. Its dedicated
// processors do not count as VCPUs.
func ResourcesWith(f *instances.Flavor, a *hardware.Assignment) instances.Resources {
	r := ResourcesOf(f)
	if a != nil {
		if shared, pinned := a.SharedCPUs(); pinned {
			r.VCPUs = int64(shared)
		}
	}
	return r
}

// setHardware adds the result of HardwareOf to the request.
func (r *Request) setHardware(want *hardware.Request, err error) {
	r.Hardware, r.HardwareError = want, err
	if want != nil {
		if shared, pinned := want.SharedCPUs(); pinned {
			r.Resources.VCPUs = int64(shared)
		}
	}
}

// usage returns what other instances hold of a host.
func (q *query) usage(h *candidate) *hardware.Usage {
	if q.Move != nil && q.Move.Source == h.host.ID {
		return instances.HardwareUsage(q.scheduler.reader, h.host.ID, q.InstanceID)
	}
	return q.scheduler.held(h)
}

// heldHardware is the hardware usage of a host. Each change of it also replaces the HostUsage.
type heldHardware struct {
	version *instances.HostUsage
	usage   *hardware.Usage
}

// held returns what all instances hold of a host, including those of the running Place.
func (s *Scheduler) held(h *candidate) *hardware.Usage {
	held, ok := s.cache.held[h.host.ID]
	if !ok || held.version != h.usage {
		held = heldHardware{h.usage, instances.HardwareUsage(s.reader, h.host.ID, "")}
		s.cache.held[h.host.ID] = held
	}
	return held.usage
}

func (q *query) rules(h *candidate) hardware.Rules {
	return HardwareRules(h.host, q.scheduler.cache.settings)
}

// freeDevices returns the number of a host's PCI devices that no claim holds, for PCIWeigher.
func freeDevices(r state.Reader, h *instances.Host) int32 {
	n := 0
	for i := 0; h.Topology != nil && i < len(h.Topology.Devices); i++ {
		if h.Topology.Devices[i].MediatedType == "" {
			n++
		}
	}
	if n == 0 {
		return 0
	}
	return int32(n - instances.HeldDevices(r, h.ID))
}

// planHardware lets a host hold an assignment until the running Place ends.
func (s *Scheduler) planHardware(h *candidate, a *hardware.Assignment) {
	s.held(h).Add(a)
	for _, d := range a.Devices {
		if d.MediatedType == "" {
			h.devices--
		}
	}
}

func (q *query) fit(h *candidate) (*hardware.Assignment, error) {
	if q.HardwareError != nil {
		return nil, q.HardwareError
	}
	if err := instances.CheckHardwareKnown(q.scheduler.reader, h.host.ID); err != nil {
		return nil, err
	}
	return hardware.Fit(q.Hardware, h.host.Topology, q.usage(h), q.rules(h))
}

// pciPassthroughFilter is Nova's PciPassthroughFilter. The host must have the requested PCI devices
// free. It also checks mediated devices, which Nova leaves to Placement.
type pciPassthroughFilter struct{}

func (pciPassthroughFilter) name() string                       { return "PciPassthroughFilter" }
func (pciPassthroughFilter) applies(q *query) bool              { return q.Hardware != nil }
func (f pciPassthroughFilter) pass(q *query, h *candidate) bool { return f.why(q, h) == "" }
func (pciPassthroughFilter) why(q *query, h *candidate) string {
	return reason(hardware.FitDevices(q.Hardware, h.host.Topology, q.usage(h), q.rules(h)))
}

// numaTopologyFilter is Nova's NUMATopologyFilter. The guest's cells, processors and pages must fit
// into the host, near its devices. The plan applier makes the final choice.
type numaTopologyFilter struct{}

func (numaTopologyFilter) name() string                       { return "NUMATopologyFilter" }
func (numaTopologyFilter) applies(q *query) bool              { return q.Hardware != nil || q.HardwareError != nil }
func (f numaTopologyFilter) pass(q *query, h *candidate) bool { return f.why(q, h) == "" }
func (numaTopologyFilter) why(q *query, h *candidate) string {
	_, err := q.fit(h)
	return reason(err)
}

func reason(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

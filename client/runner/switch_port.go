package runner

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// SwitchPorts has the settings of ports that the driver makes itself.
type SwitchPorts interface {
	// Await waits until Port knows the interfaces of the instance.
	Await(ctx context.Context, w *instances.Work) error
	// Port returns the present settings of a port, or nil.
	Port(id structs.InstanceID, port structs.PortID) *driver.SwitchPortInterface
	// Refresh gives the driver the present settings again, after a call that may have had older ones.
	// Config.Connect waits for that.
	Refresh(id structs.InstanceID)
}

// UseSwitchPorts gives guests switch ports instead of taps, and each a config drive, because they have no
// DHCP and no metadata service. It must be called before Do.
func (r *Runner) UseSwitchPorts(p SwitchPorts) { r.switches = p }

// needsPorts reports whether a step gives the driver interfaces, or makes them part of a guest.
func (j *job) needsPorts(step instances.StepName) bool {
	return j.r.switches != nil && (runsGuest[step] || needsVolumes[step] && step != instances.StepImage ||
		step == instances.StepDiscard && j.sameHost())
}

// withPorts replaces the taps of a spec on a host with switch ports, and returns the spec.
func (r *Runner) withPorts(spec *driver.InstanceSpec) *driver.InstanceSpec {
	for i := range spec.Interfaces {
		spec.Interfaces[i] = r.withPort(structs.InstanceID(spec.InstanceID), spec.Interfaces[i])
	}
	return spec
}

// withPort is withPorts for one interface. One that the host has lost gets no kind, which is enough to
// remove it.
func (r *Runner) withPort(id structs.InstanceID, nic driver.Interface) driver.Interface {
	if r.switches != nil {
		nic.Tap, nic.SwitchPort = nil, r.switches.Port(id, structs.PortID(nic.ID))
	}
	return nic
}

// renewPorts waits until a guest that has just been defined has the present settings of its ports.
func (j *job) renewPorts(ctx context.Context) (err error) {
	if j.r.switches != nil {
		j.r.switches.Refresh(j.work.Instance.ID)
		j.ports, err = j.r.cfg.Connect(ctx, &j.work, instances.StepStart)
	}
	return err
}

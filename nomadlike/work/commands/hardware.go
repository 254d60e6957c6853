package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// share is what a claim holds of its host.
type share struct {
	resources instances.Resources
	hardware  instances.Holdings
	extras    instances.Extras
}

// with returns the share with room for the instance in one more flavor. a and extras may be nil.
func (s share) with(f *instances.Flavor, a *hardware.Assignment, extras []instances.Allocation) share {
	return share{larger(s.resources, scheduler.ResourcesWith(f, a)), s.hardware.With(f, a), s.extras.With(f, extras)}
}

// assign chooses the hardware for an instance with a flavor on a host, from what other instances do
// not hold. It returns nil for an instance that needs none. op may be nil.
func assign(tx *state.Txn, ins *instances.Instance, f *instances.Flavor, op *instances.Operation,
	h *instances.Host) (*hardware.Assignment, error) {
	r, err := scheduler.HardwareOf(tx, ins, f, op)
	if r == nil {
		return nil, err
	}
	return hardware.Fit(r, h.Topology, instances.HardwareUsage(tx, h.ID, ins.ID),
		scheduler.HardwareRules(h, settings.GetClusterSettings(tx)))
}

// chooseExtras chooses the providers for the extra resource classes of a flavor. It returns nil for a
// flavor without such classes.
func chooseExtras(tx *state.Txn, ins *instances.Instance, f *instances.Flavor,
	h *instances.Host) ([]instances.Allocation, error) {
	needs := scheduler.NeedsOf(f.ExtraSpecs)
	if needs == nil || !settings.Reached(tx, fsm.FormatPlacement) {
		return nil, nil
	}
	return providers.NewPool(tx).Choose(h, ins.ID, needs)
}

// heldExtras returns the allocations of extra classes that an instance has on a host with its flavor.
func heldExtras(tx *state.Txn, ins *instances.Instance, host structs.HostID) []instances.Allocation {
	if c := instances.GetClaim(tx, ins.ID, host); c != nil {
		return c.Extras.For(&ins.Flavor)
	}
	return nil
}

// adoptHardware returns the assignment of an orphan's guest, as its host or else the state knows it.
// If neither does, it chooses a new one.
func adoptHardware(tx *state.Txn, ins *instances.Instance, o *instances.Orphan) (*hardware.Assignment, error) {
	if a := o.Guest.Hardware; a != nil && len(a.Cells)+len(a.Devices) > 0 {
		return a, nil
	}
	held := o.Hardware
	if c := instances.GetClaim(tx, ins.ID, o.HostID); c != nil {
		held = c.Hardware
	}
	if a := held.For(&ins.Flavor); a != nil {
		return a, nil
	}
	a, err := assign(tx, ins, &ins.Flavor, nil, instances.GetHost(tx, o.HostID))
	if err != nil {
		return nil, structs.Errorf(structs.KindConflict, "The host cannot give orphan %s what its flavor and image "+
			"ask for: %v.", ins.ID, err)
	}
	return a, nil
}

// keepHardware passes the hardware of an ended claim on to the orphan that remains of its guest.
func keepHardware(tx *state.Txn, c *instances.Claim) {
	if old := instances.GetOrphan(tx, c.InstanceID, c.HostID); old != nil && len(c.Hardware) > 0 {
		o := *old
		o.Hardware = c.Hardware
		instances.PutOrphan(tx, &o)
	}
}

// CheckMemoryCanMove refuses an action that saves or copies the memory of a guest, if part of its
// state is out of the hypervisor's reach.
func CheckMemoryCanMove(rd state.Reader, ins *instances.Instance, action string) error {
	if a := ins.Assignment(rd); a != nil && len(a.Devices) > 0 {
		return structs.Errorf(structs.KindInvalid,
			"Operation '%s' not supported for instance %s, which has devices of its host.", action, ins.ID)
	}
	if ins.Flavor.HardwareInput(ins.ImageProps).EncryptsMemory() {
		return structs.Errorf(structs.KindInvalid,
			"Operation '%s' not supported for SEV-enabled instance (%s).", action, ins.ID)
	}
	return nil
}

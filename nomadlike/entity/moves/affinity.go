package moves

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MustLeave reports whether a host is being drained, or is down with proof that the instance's guest is off.
func MustLeave(r state.Reader, ins *instances.Instance, host structs.HostID) bool {
	h := instances.GetHost(r, host)
	switch {
	case h == nil:
		return false
	case h.Status == instances.HostDown || h.ForcedDown:
		return h.ProvesOff(ins)
	}
	return GetDrain(r, host).Active()
}

// BindingHosts returns those of a member's held hosts that restrict the placement of the other members. A host
// that it must leave does not bind an affinity group, so the first member to move chooses the host of all.
// BindingHosts may overwrite held.
func BindingHosts(r state.Reader, g *instances.ServerGroup, member *instances.Instance,
	held []structs.HostID) []structs.HostID {
	if g.Policy != instances.PolicyAffinity || !settings.Reached(r, fsm.FormatOwners) {
		return held
	}
	return slices.DeleteFunc(held, func(host structs.HostID) bool { return MustLeave(r, member, host) })
}

package networks

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Readdressed calls f with the ids of the devices whose fixed or floating IPs may differ after the change of
// an entity from old to now. Either may be nil. r is the state after the change, or a later one.
func Readdressed(r state.Reader, old, now any, f func(device string)) {
	before, _ := old.(*Port)
	after, _ := now.(*Port)
	if before != nil && after != nil && before.DeviceID == after.DeviceID && before.Deleted == after.Deleted &&
		slices.Equal(before.FixedIPs, after.FixedIPs) {
		return
	}
	for _, entity := range []any{old, now} {
		if id := addressedDevice(r, entity); id != "" {
			f(id)
		}
	}
}

func addressedDevice(r state.Reader, entity any) string {
	switch v := entity.(type) {
	case *Port:
		if v != nil {
			return v.DeviceID
		}
	case *FloatingIP:
		if v != nil {
			return addressedDevice(r, GetPort(r, v.PortID))
		}
	case *ExternalDevice:
		if v != nil {
			return v.ID
		}
	}
	return ""
}

// AddressFollower is a state.Follower for the addresses of devices.
type AddressFollower struct {
	ports       state.Follower[Port]
	floatingIPs state.Follower[FloatingIP]
	external    state.Follower[ExternalDevice]
}

// Begin makes a start at the state r, without reading it.
func (a *AddressFollower) Begin(r state.Reader) {
	state.Changes(portTable, r, &a.ports)
	state.Changes(floatingIPTable, r, &a.floatingIPs)
	state.Changes(externalTable, r, &a.external)
}

// Advance calls Readdressed for the changes from the previous state to r.
func (a *AddressFollower) Advance(r state.Reader, f func(device string)) {
	follow(r, portTable, &a.ports, func(old, now *Port) { Readdressed(r, old, now, f) })
	follow(r, floatingIPTable, &a.floatingIPs, func(old, now *FloatingIP) { Readdressed(r, old, now, f) })
	follow(r, externalTable, &a.external, func(old, now *ExternalDevice) { Readdressed(r, old, now, f) })
}

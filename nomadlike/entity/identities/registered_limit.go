package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

var registeredLimitTable = state.NewTable("registered_limits", func(v *RegisteredLimit) []string {
	return []string{v.ID}
},
	state.NewIndex("service", func(v *RegisteredLimit, keys *state.Keys) {
		keys.Add(v.ServiceID, v.RegionID, v.Resource)
	}))

// GetRegisteredLimit returns a registered limit by id, or nil.
func GetRegisteredLimit(r state.Reader, id string) *RegisteredLimit {
	return registeredLimitTable.Get(r, id)
}

// RegisteredLimits iterates over all registered limits by id.
func RegisteredLimits(r state.Reader) iter.Seq[*RegisteredLimit] {
	return registeredLimitTable.All(r)
}

// RegisteredLimitsOfService iterates over the registered limits of a service, by region and
// resource.
func RegisteredLimitsOfService(r state.Reader, id string) iter.Seq[*RegisteredLimit] {
	return registeredLimitTable.Scan(r, "service", string(id))
}

// PutRegisteredLimit stores a registered limit.
func PutRegisteredLimit(t *state.Txn, v *RegisteredLimit) { registeredLimitTable.Put(t, v) }

// DeleteRegisteredLimit removes a registered limit and returns it, or nil.
func DeleteRegisteredLimit(t *state.Txn, id string) *RegisteredLimit {
	return registeredLimitTable.Delete(t, id)
}

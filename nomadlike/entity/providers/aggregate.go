package providers

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// SetAggregatesRequest replaces the aggregates of a provider. A host stays in its aggregates of
// Compute. Without a Generation, the generation is neither checked nor raised.
type SetAggregatesRequest struct {
	ID         structs.ProviderID `codec:"id"`
	Generation *int64             `codec:"g"`
	Aggregates []string           `codec:"a,omitempty"`
	Now        structs.Time       `codec:"now"`
}

// mirrored returns the UUIDs of a host's aggregates of Compute.
func mirrored(r state.Reader, id structs.HostID) (out []string) {
	for a := range instances.AggregatesOfHost(r, id) {
		out = append(out, a.UUID)
	}
	return out
}

// SetAggregates replaces the aggregates of a provider.
var SetAggregates = fsm.RegisterOnce(243, "provider-set-aggregates",
	func(tx *state.Txn, r *SetAggregatesRequest) (*View, error) {
		v, err := Current(tx, r.ID, r.Generation)
		if err != nil {
			return nil, err
		}
		// Aggregates of Compute are not stored, so that they end when the host is removed from them.
		derived := mirrored(tx, structs.HostID(v.ID))
		own := slices.DeleteFunc(sortedSet(r.Aggregates), func(a string) bool { return slices.Contains(derived, a) })
		change(tx, v, r.Now, func(p *Provider) { p.Aggregates = own })
		if r.Generation != nil {
			instances.RaiseProviderGeneration(tx, v.ID)
		}
		return Get(tx, v.ID), nil
	})

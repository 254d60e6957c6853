package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

var endpointGroupTable = state.NewTable("endpoint_groups", func(v *EndpointGroup) []string { return []string{v.ID} })

// GetEndpointGroup returns a group of endpoints by id, or nil.
func GetEndpointGroup(r state.Reader, id string) *EndpointGroup {
	return endpointGroupTable.Get(r, id)
}

// EndpointGroups iterates over all groups of endpoints by id.
func EndpointGroups(r state.Reader) iter.Seq[*EndpointGroup] { return endpointGroupTable.All(r) }

// PutEndpointGroup stores a group of endpoints.
func PutEndpointGroup(t *state.Txn, v *EndpointGroup) { endpointGroupTable.Put(t, v) }

// DeleteEndpointGroup removes a group of endpoints and returns it, or nil.
func DeleteEndpointGroup(t *state.Txn, id string) *EndpointGroup {
	return endpointGroupTable.Delete(t, id)
}

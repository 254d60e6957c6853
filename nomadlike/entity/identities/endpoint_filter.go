package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var endpointFilterTable = state.NewTable("endpoint_filters", func(v *EndpointFilter) []string {
	return []string{string(v.ProjectID), v.EndpointID, v.GroupID}
})

// GetEndpointFilter returns the association of a project with an endpoint or with a group of them,
// or nil.
func GetEndpointFilter(r state.Reader, v *EndpointFilter) *EndpointFilter {
	return endpointFilterTable.Get(r, string(v.ProjectID), v.EndpointID, v.GroupID)
}

// EndpointFilters iterates over all associations by project.
func EndpointFilters(r state.Reader) iter.Seq[*EndpointFilter] {
	return endpointFilterTable.All(r)
}

// EndpointFiltersOf iterates over a project's associations.
func EndpointFiltersOf(r state.Reader, p structs.ProjectID) iter.Seq[*EndpointFilter] {
	return endpointFilterTable.Scan(r, "id", string(p))
}

// PutEndpointFilter stores an association.
func PutEndpointFilter(t *state.Txn, v *EndpointFilter) { endpointFilterTable.Put(t, v) }

// DeleteEndpointFilter removes an association and returns it, or nil.
func DeleteEndpointFilter(t *state.Txn, v *EndpointFilter) *EndpointFilter {
	return endpointFilterTable.Delete(t, string(v.ProjectID), v.EndpointID, v.GroupID)
}

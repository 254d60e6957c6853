package identities

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Endpoint is the URL of a service in the catalog. Endpoints of Kilonova's own services are in the
// catalog without a record. A record with the id of one of them overrides its entry.
type Endpoint struct {
	structs.Meta
	ID        string `codec:"id"`
	ServiceID string `codec:"svc"`
	Interface string `codec:"if"` // public, internal, admin
	RegionID  string `codec:"region,omitempty"`
	URL       string `codec:"url"` // may contain $(project_id)s and $(user_id)s
	Enabled   bool   `codec:"on"`
	Extra     Extra  `codec:"extra,omitempty"`
}

// EndpointWriteRequest creates an endpoint or replaces an existing one (see Index).
type EndpointWriteRequest struct {
	Endpoint Endpoint `codec:"e"`
	Index    uint64   `codec:"ix,omitempty"`  // ModifyIndex of the version to replace; 0 creates a new record
	Known    bool     `codec:"own,omitempty"` // ServiceID is one of Kilonova's own services, which have no record
}

// EndpointDeleteRequest removes an endpoint with its associations.
type EndpointDeleteRequest struct {
	ID string `codec:"id"`
}

// EndpointGroup is the set of endpoints that match all of its filters (OS-EP-FILTER).
type EndpointGroup struct {
	structs.Meta
	ID          string `codec:"id"`
	Name        string `codec:"name"`
	Description string `codec:"desc,omitempty"`
	ServiceID   string `codec:"svc,omitempty"` // "" matches all, also in the other filters
	RegionID    string `codec:"region,omitempty"`
	Interface   string `codec:"if,omitempty"`
	EndpointID  string `codec:"ep,omitempty"`
	Enabled     *bool  `codec:"on,omitempty"`
}

// EndpointGroupWriteRequest creates a group or replaces an existing one (see Index).
type EndpointGroupWriteRequest struct {
	Group EndpointGroup `codec:"g"`
	Index uint64        `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// EndpointGroupDeleteRequest removes a group with its associations.
type EndpointGroupDeleteRequest struct {
	ID string `codec:"id"`
}

// EndpointFilterWriteRequest creates or removes an association.
type EndpointFilterWriteRequest struct {
	Filter EndpointFilter `codec:"f"`
	Remove bool           `codec:"rm,omitempty"` // fails with KindNotFound if it does not exist
}

// EndpointFilter associates a project with an endpoint or an endpoint group (OS-EP-FILTER). A
// project with associations sees only those endpoints in its catalog.
type EndpointFilter struct {
	structs.Meta
	ProjectID  structs.ProjectID `codec:"p"`
	EndpointID string            `codec:"ep,omitempty"` // either this
	GroupID    string            `codec:"g,omitempty"`  // or this
}

var endpointTable = state.NewTable("endpoints", func(v *Endpoint) []string { return []string{v.ID} },
	state.NewIndex("service", func(v *Endpoint, keys *state.Keys) { keys.Add(v.ServiceID) }),
	state.NewIndex("region", func(v *Endpoint, keys *state.Keys) { keys.Add(v.RegionID) }))

// GetEndpoint returns an endpoint by id, or nil.
func GetEndpoint(r state.Reader, id string) *Endpoint { return endpointTable.Get(r, id) }

// Endpoints iterates over all endpoints by id.
func Endpoints(r state.Reader) iter.Seq[*Endpoint] { return endpointTable.All(r) }

// EndpointsOfService iterates over the endpoints of a service, by id.
func EndpointsOfService(r state.Reader, id string) iter.Seq[*Endpoint] {
	return endpointTable.Scan(r, "service", string(id))
}

// EndpointsInRegion iterates over the endpoints in a region, by id.
func EndpointsInRegion(r state.Reader, id string) iter.Seq[*Endpoint] {
	return endpointTable.Scan(r, "region", string(id))
}

// PutEndpoint stores an endpoint.
func PutEndpoint(t *state.Txn, v *Endpoint) { endpointTable.Put(t, v) }

// DeleteEndpoint removes an endpoint and returns it, or nil.
func DeleteEndpoint(t *state.Txn, id string) *Endpoint { return endpointTable.Delete(t, id) }

// expecting returns Keystone's error for a reference to an entity that does not exist.
func expecting(attribute, target string) error {
	return structs.Errorf(structs.KindInvalid, "Expecting to find %s in %s. The server could not comply with the "+
		"request since it is either malformed or otherwise incorrect. The client is assumed to be in error.", attribute,
		target)
}

// EndpointWrite creates or updates an endpoint.
var EndpointWrite = fsm.RegisterOnce(84, "endpoint-write",
	func(tx *state.Txn, r *EndpointWriteRequest) (fsm.None, error) {
		e := &r.Endpoint
		old := GetEndpoint(tx, e.ID)
		if err := checkVersion(old, r.Index); err != nil {
			return fsm.None{}, err
		}
		if !r.Known && GetCatalogService(tx, e.ServiceID) == nil {
			return fsm.None{}, expecting("endpoint service_id", "service table")
		}
		if e.RegionID != "" && !IsBuiltinRegion(tx, e.RegionID) && GetRegion(tx, e.RegionID) == nil {
			return fsm.None{}, expecting("endpoint region_id", "region table")
		}
		PutEndpoint(tx, e)
		return fsm.None{}, nil
	})

// EndpointDelete removes an endpoint.
var EndpointDelete = fsm.RegisterOnce(85, "endpoint-delete",
	func(tx *state.Txn, r *EndpointDeleteRequest) (fsm.None, error) {
		if GetEndpoint(tx, r.ID) == nil {
			return fsm.None{}, notFound("endpoint", r.ID)
		}
		dropEndpoint(tx, r.ID)
		return fsm.None{}, nil
	})

// dropEndpoint removes an endpoint and its associations.
func dropEndpoint(tx *state.Txn, id string) {
	dropFilters(tx, func(f *EndpointFilter) bool { return f.EndpointID == id })
	DeleteEndpoint(tx, id)
}

func dropFilters(tx *state.Txn, these func(*EndpointFilter) bool) {
	for _, f := range slices.Collect(EndpointFilters(tx)) {
		if these(f) {
			DeleteEndpointFilter(tx, f)
		}
	}
}

// EndpointGroupWrite creates or updates a group of endpoints.
var EndpointGroupWrite = fsm.RegisterOnce(104, "endpoint-group-write",
	func(tx *state.Txn, r *EndpointGroupWriteRequest) (fsm.None, error) {
		old := GetEndpointGroup(tx, r.Group.ID)
		if err := checkVersion(old, r.Index); err != nil {
			return fsm.None{}, err
		}
		PutEndpointGroup(tx, &r.Group)
		return fsm.None{}, nil
	})

// EndpointGroupDelete removes a group of endpoints.
var EndpointGroupDelete = fsm.RegisterOnce(105, "endpoint-group-delete",
	func(tx *state.Txn, r *EndpointGroupDeleteRequest) (fsm.None, error) {
		if DeleteEndpointGroup(tx, r.ID) == nil {
			return fsm.None{}, notFound("Endpoint Group", r.ID)
		}
		dropFilters(tx, func(f *EndpointFilter) bool { return f.GroupID == r.ID })
		return fsm.None{}, nil
	})

// EndpointFilterWrite creates or removes an association. The proposer must check that the endpoint
// exists, because endpoints of Kilonova's own services have no record.
var EndpointFilterWrite = fsm.RegisterOnce(106, "endpoint-filter-write",
	func(tx *state.Txn, r *EndpointFilterWriteRequest) (fsm.None, error) {
		f := &r.Filter
		switch {
		case GetProject(tx, f.ProjectID) == nil:
			return fsm.None{}, notFound("project", f.ProjectID)
		case f.GroupID != "" && GetEndpointGroup(tx, f.GroupID) == nil:
			return fsm.None{}, notFound("Endpoint Group", f.GroupID)
		case r.Remove && DeleteEndpointFilter(tx, f) == nil:
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "Endpoint %s%s not found in project %s",
				f.EndpointID,
				f.GroupID, f.ProjectID)
		case !r.Remove && GetEndpointFilter(tx, f) != nil && f.GroupID != "":
			return fsm.None{}, structs.Errorf(structs.KindConflict,
				"Conflict occurred attempting to store project_endpoint_group - Duplicate entry.")
		case !r.Remove && GetEndpointFilter(tx, f) == nil:
			PutEndpointFilter(tx, f)
		}
		return fsm.None{}, nil
	})

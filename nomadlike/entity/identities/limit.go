package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RegisteredLimit is the default limit for a resource of a service (Keystone's unified limits).
type RegisteredLimit struct {
	structs.Meta
	ID          string `codec:"id"`
	ServiceID   string `codec:"svc"`
	RegionID    string `codec:"region,omitempty"`
	Resource    string `codec:"res"`
	Default     int64  `codec:"n"` // -1 means no limit
	Description string `codec:"desc,omitempty"`
}

// Limit overrides a registered limit for a project or a domain.
type Limit struct {
	structs.Meta
	ID           string            `codec:"id"`
	RegisteredID string            `codec:"of"`
	ProjectID    structs.ProjectID `codec:"p,omitempty"` // either this
	DomainID     structs.DomainID  `codec:"d,omitempty"` // or this
	Value        int64             `codec:"n"`           // -1 means no limit
	Description  string            `codec:"desc,omitempty"`
}

// RegisteredLimitsWriteRequest creates registered limits, all or none, or replaces one (see Index).
// It fails with KindConflict if there already is one for the same service, region and resource.
type RegisteredLimitsWriteRequest struct {
	Limits []RegisteredLimit `codec:"l"`
	Index  uint64            `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates new records
}

// RegisteredLimitDeleteRequest removes a registered limit. It fails with KindForbidden if a project
// or domain overrides it.
type RegisteredLimitDeleteRequest struct {
	ID string `codec:"id"`
}

// LimitsWriteRequest creates limits, all or none, or replaces one (see Index). It fails with
// KindConflict if the project or domain already has a limit for the same resource.
type LimitsWriteRequest struct {
	Limits []Limit `codec:"l"`
	Index  uint64  `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates new records
}

// LimitDeleteRequest removes a limit, so that the registered limit applies again.
type LimitDeleteRequest struct {
	ID string `codec:"id"`
}

// QuotaOfResource maps the names of the resources for which Nova registers limits to the names of
// Compute's quotas (nova/limit/local.py, nova/limit/placement.py).
var QuotaOfResource = map[string]string{"servers": "instances", "class:VCPU": "cores", "class:MEMORY_MB": "ram",
	"server_metadata_items": "metadata_items",
	"server_injected_files": "injected_files", "server_injected_file_content_bytes": "injected_file_content_bytes",
	"server_injected_file_path_bytes": "injected_file_path_bytes",
	"server_key_pairs":                "key_pairs", "server_groups": "server_groups",
	"server_group_members": "server_group_members"}

var limitTable = state.NewTable("limits", func(v *Limit) []string { return []string{v.ID} },
	state.NewIndex("project", func(v *Limit, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("domain", func(v *Limit, keys *state.Keys) { keys.Add(string(v.DomainID)) }),
	state.NewIndex("registered", func(v *Limit, keys *state.Keys) { keys.Add(v.RegisteredID) }))

// GetLimit returns a limit by id, or nil.
func GetLimit(r state.Reader, id string) *Limit { return limitTable.Get(r, id) }

// Limits iterates over all limits by id.
func Limits(r state.Reader) iter.Seq[*Limit] { return limitTable.All(r) }

// LimitsOfProject iterates over the limits of a project, by id.
func LimitsOfProject(r state.Reader, p structs.ProjectID) iter.Seq[*Limit] {
	return limitTable.Scan(r, "project", string(p))
}

// LimitsOfDomain iterates over the limits of a domain, by id.
func LimitsOfDomain(r state.Reader, d structs.DomainID) iter.Seq[*Limit] {
	return limitTable.Scan(r, "domain", string(d))
}

// LimitsOfRegistered iterates over the limits of a registered limit, by id.
func LimitsOfRegistered(r state.Reader, id string) iter.Seq[*Limit] {
	return limitTable.Scan(r, "registered", string(id))
}

// PutLimit stores a limit.
func PutLimit(t *state.Txn, v *Limit) { limitTable.Put(t, v) }

// DeleteLimit removes a limit and returns it, or nil.
func DeleteLimit(t *state.Txn, id string) *Limit { return limitTable.Delete(t, id) }

// RegisteredDefaults returns the registered limits of a service by resource. Those for the
// cluster's region take precedence over those for all regions.
func RegisteredDefaults(r state.Reader, service string) map[string]int64 {
	return limits(r, service, func(l *RegisteredLimit) (int64, bool) { return l.Default, true })
}

// ProjectLimits returns the limits by resource that override the registered limits of a service for
// a project.
func ProjectLimits(r state.Reader, service string, p structs.ProjectID) map[string]int64 {
	var own map[string]int64 // by the id of the registered limit
	for l := range LimitsOfProject(r, p) {
		if own == nil {
			own = map[string]int64{}
		}
		own[l.RegisteredID] = l.Value
	}
	if own == nil {
		return nil
	}
	return limits(r, service, func(l *RegisteredLimit) (int64, bool) { n, has := own[l.ID]; return n, has })
}

// limits returns the result of value for each registered limit of a service that applies in the
// cluster's region, by resource. Limits without a region come first in the scan, so those of the
// region replace them.
func limits(r state.Reader, service string, value func(*RegisteredLimit) (int64, bool)) map[string]int64 {
	var out map[string]int64
	for l := range RegisteredLimitsOfService(r, service) {
		n, has := value(l)
		if !has || l.RegionID != "" && l.RegionID != settings.GetClusterSettings(r).Region {
			continue
		}
		if out == nil {
			out = map[string]int64{}
		}
		out[l.Resource] = n
	}
	return out
}

// RegisteredLimitsWrite creates registered limits or updates one. The service, region and resource
// of a registered limit cannot change while projects or domains override it.
var RegisteredLimitsWrite = fsm.RegisterOnce(100, "registered-limits-write",
	func(tx *state.Txn, r *RegisteredLimitsWriteRequest) (fsm.None, error) {
		for i := range r.Limits {
			l := &r.Limits[i]
			old := GetRegisteredLimit(tx, l.ID)
			if err := checkVersion(old, r.Index); err != nil {
				return fsm.None{}, err
			}
			if l.RegionID != "" && !IsBuiltinRegion(tx, l.RegionID) && GetRegion(tx, l.RegionID) == nil {
				return fsm.None{}, expecting("region_id", "registered_limit")
			}
			for other := range RegisteredLimitsOfService(tx, l.ServiceID) {
				if other.ID != l.ID && other.RegionID == l.RegionID && other.Resource == l.Resource {
					return fsm.None{}, structs.Errorf(structs.KindConflict,
						"Conflict occurred attempting to store registered_limit - Duplicate entry.")
				}
			}
			if old != nil && (old.ServiceID != l.ServiceID || old.RegionID != l.RegionID ||
				old.Resource != l.Resource) {
				if err := unused(tx, l.ID, "update"); err != nil {
					return fsm.None{}, err
				}
			}
			PutRegisteredLimit(tx, l)
		}
		return fsm.None{}, nil
	})

// unused returns Keystone's error if projects or domains override the registered limit.
func unused(tx *state.Txn, id, verb string) error {
	for range LimitsOfRegistered(tx, id) {
		return structs.Errorf(structs.KindForbidden, "Unable to %s registered limit %s because there are project "+
			"limits associated with it.", verb, id)
	}
	return nil
}

// RegisteredLimitDelete removes a registered limit.
var RegisteredLimitDelete = fsm.RegisterOnce(101, "registered-limit-delete",
	func(tx *state.Txn, r *RegisteredLimitDeleteRequest) (fsm.None, error) {
		if GetRegisteredLimit(tx, r.ID) == nil {
			return fsm.None{}, notFound("registered limit for", r.ID)
		}
		if err := unused(tx, r.ID, "delete"); err != nil {
			return fsm.None{}, err
		}
		DeleteRegisteredLimit(tx, r.ID)
		return fsm.None{}, nil
	})

// LimitsWrite creates limits or updates one.
var LimitsWrite = fsm.RegisterOnce(102, "limits-write", func(tx *state.Txn, r *LimitsWriteRequest) (fsm.None, error) {
	for i := range r.Limits {
		l := &r.Limits[i]
		old := GetLimit(tx, l.ID)
		if err := checkVersion(old, r.Index); err != nil {
			return fsm.None{}, err
		}
		switch {
		case GetRegisteredLimit(tx, l.RegisteredID) == nil:
			return fsm.None{}, structs.Errorf(structs.KindForbidden,
				"Unable to create a limit that has no corresponding registered limit.")
		case l.ProjectID != "" && GetProject(tx, l.ProjectID) == nil:
			return fsm.None{}, expecting("project_id", "limit")
		case l.DomainID != "" && GetDomain(tx, l.DomainID) == nil:
			return fsm.None{}, expecting("domain_id", "limit")
		case (l.ProjectID == "") == (l.DomainID == ""):
			return fsm.None{}, structs.Errorf(structs.KindInvalid, "invalid limit: want either a project or a domain")
		}
		for other := range LimitsOfRegistered(tx, l.RegisteredID) {
			if other.ID != l.ID && other.ProjectID == l.ProjectID && other.DomainID == l.DomainID {
				return fsm.None{}, structs.Errorf(structs.KindConflict,
					"Conflict occurred attempting to store limit - Duplicate entry.")
			}
		}
		PutLimit(tx, l)
	}
	return fsm.None{}, nil
})

// LimitDelete removes a limit.
var LimitDelete = fsm.RegisterOnce(103, "limit-delete", func(tx *state.Txn, r *LimitDeleteRequest) (fsm.None, error) {
	if DeleteLimit(tx, r.ID) == nil {
		return fsm.None{}, notFound("limit for", r.ID)
	}
	return fsm.None{}, nil
})

package identities

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Extra has additional attributes that clients of the Identity API have set, as a JSON object with
// sorted keys. It is nil if there are none. Keystone stores them in the same way.
type Extra []byte

// Option is a resource option of Keystone with three values. An unset option does not appear in API
// responses.
type Option int8

// Values of an Option.
const (
	Unsaid Option = iota
	No
	Yes
)

// Domain is a Keystone domain. Users, groups and projects belong to a domain, in which their names
// are unique.
type Domain struct {
	structs.Meta
	ID          structs.DomainID `codec:"id"`
	Name        string           `codec:"name"` // unique, ignoring case
	Description string           `codec:"desc"`
	Enabled     bool             `codec:"on"`
	Tags        []string         `codec:"tags,omitempty"` // sorted
	Immutable   Option           `codec:"immutable,omitempty"`
	TokensFrom  structs.Time     `codec:"from,omitempty"` // time of the last deactivation; older tokens are invalid
	Extra       Extra            `codec:"extra,omitempty"`
}

// DomainWriteRequest creates a domain or replaces an existing one (see Index). It fails with
// KindConflict if the name is taken, and with ErrChanged if Index is out of date.
type DomainWriteRequest struct {
	Domain Domain `codec:"d"`
	Index  uint64 `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// DomainDeleteRequest removes a domain with its configuration and all of its projects, users,
// groups, roles and grants. It fails with KindForbidden if the domain is enabled.
type DomainDeleteRequest struct {
	ID structs.DomainID `codec:"id"`
}

var domainTable = state.NewTable("domains", func(v *Domain) []string { return []string{string(v.ID)} },
	state.NewIndex("name", func(v *Domain, keys *state.Keys) { keys.Add(strings.ToLower(v.Name)) }))

// GetDomain returns a domain by id, or nil.
func GetDomain(r state.Reader, id structs.DomainID) *Domain { return domainTable.Get(r, string(id)) }

// DomainByName returns a domain by name, ignoring case as Keystone does, or nil.
func DomainByName(r state.Reader, name string) *Domain {
	return domainTable.First(r, "name", strings.ToLower(name))
}

// Domains iterates over all domains by id.
func Domains(r state.Reader) iter.Seq[*Domain] { return domainTable.All(r) }

// PutDomain stores a domain.
func PutDomain(t *state.Txn, v *Domain) { domainTable.Put(t, v) }

// DeleteDomain removes a domain and returns it, or nil.
func DeleteDomain(t *state.Txn, id structs.DomainID) *Domain {
	return domainTable.Delete(t, string(id))
}

// DomainWrite creates or updates a domain. Domains and projects must not share ids, because the API
// also shows a domain as a project.
var DomainWrite = fsm.RegisterOnce(64, "domain-write", func(tx *state.Txn, r *DomainWriteRequest) (*Domain, error) {
	d := &r.Domain
	old := GetDomain(tx, d.ID)
	if err := checkVersion(old, r.Index); err != nil {
		return nil, err
	}
	if old == nil && GetProject(tx, structs.ProjectID(d.ID)) != nil {
		return nil, errDuplicate
	}
	if other := DomainByName(tx, d.Name); other != nil && other.ID != d.ID {
		return nil, structs.Errorf(structs.KindConflict,
			"Conflict occurred attempting to store project - it is not permitted to have two projects acting as "+
				"domains with the same name: %s.", d.Name)
	}
	PutDomain(tx, d)
	return d, nil
})

// DomainDelete removes a domain with everything that belongs to it.
var DomainDelete = fsm.RegisterOnce(65, "domain-delete", func(tx *state.Txn, r *DomainDeleteRequest) (fsm.None, error) {
	d := GetDomain(tx, r.ID)
	if d == nil {
		return fsm.None{}, notFound("domain", r.ID)
	}
	if d.Enabled {
		return fsm.None{}, structs.Errorf(structs.KindForbidden,
			"Cannot delete a domain that is enabled, please disable it first.")
	}
	for _, u := range slices.Collect(UsersOfDomain(tx, r.ID)) {
		dropUser(tx, u.ID)
	}
	for _, g := range slices.Collect(GroupsOfDomain(tx, r.ID)) {
		dropGroup(tx, g.ID)
	}
	for _, p := range slices.Collect(ProjectsOfDomain(tx, r.ID)) {
		dropProject(tx, p.ID)
	}
	for _, x := range slices.Collect(RolesOfDomain(tx, r.ID)) {
		dropRole(tx, x.ID)
	}
	for _, g := range slices.Collect(GrantsOnDomain(tx, r.ID)) {
		DeleteGrant(tx, g)
	}
	for _, l := range slices.Collect(LimitsOfDomain(tx, r.ID)) {
		DeleteLimit(tx, l.ID)
	}
	domainConfigTable.Delete(tx, string(r.ID))
	DeleteDomain(tx, r.ID)
	return fsm.None{}, nil
})

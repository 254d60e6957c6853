package identities

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DefaultImplications are the implied roles of a new cluster. Each pair has a role and the role
// that it implies. They are those of "keystone-manage bootstrap".
var DefaultImplications = [][2]string{{"admin", "manager"}, {"manager", "member"}, {"member", "reader"}}

// IdentityUpsertRequest stores several identities at once. With Bootstrap it also records that the
// cluster has an administrator, and fails with KindConflict if it already had one.
type IdentityUpsertRequest struct {
	Bootstrap bool      `codec:"boot"`
	Domains   []Domain  `codec:"domains"`
	Projects  []Project `codec:"projects"`
	Users     []User    `codec:"users"`
	Roles     []Role    `codec:"roles"`
	Grants    []Grant   `codec:"grants"`
	// Implications adds DefaultImplications between the existing roles, unless that was done
	// before. Clusters of older versions, which did not store implied roles, get theirs this way.
	Implications bool `codec:"implied,omitempty"`
}

// IdentityUpsert stores domains, projects, users, roles, implied roles and grants.
var IdentityUpsert = fsm.RegisterOnce(2, "identity-upsert", applyIdentityUpsert)

func applyIdentityUpsert(tx *state.Txn, r *IdentityUpsertRequest) (fsm.None, error) {
	if r.Bootstrap {
		s := *settings.GetClusterSettings(tx)
		if s.Bootstrapped {
			return fsm.None{}, structs.Errorf(structs.KindConflict,
				"this cluster already has an administrator; it can be bootstrapped only once")
		}
		s.Bootstrapped = true
		settings.PutClusterSettings(tx, &s)
	}
	for i := range r.Domains {
		PutDomain(tx, &r.Domains[i])
	}
	for i := range r.Projects {
		PutProject(tx, &r.Projects[i])
	}
	for i := range r.Users {
		PutUser(tx, &r.Users[i])
	}
	for i := range r.Roles {
		PutRole(tx, &r.Roles[i])
	}
	for i := range r.Grants {
		PutGrant(tx, &r.Grants[i])
	}
	if r.Implications && !settings.GetClusterSettings(tx).RolesImply {
		makeImplications(tx)
	}
	return fsm.None{}, nil
}

// makeImplications stores the default implied roles and records that this was done.
func makeImplications(tx *state.Txn) {
	for _, pair := range DefaultImplications {
		prior, implied := RoleByName(tx, "", pair[0]), RoleByName(tx, "", pair[1])
		if prior != nil && implied != nil {
			PutImpliedRole(tx, &ImpliedRole{PriorID: prior.ID, ImpliedID: implied.ID})
		}
	}
	s := *settings.GetClusterSettings(tx)
	s.RolesImply = true
	settings.PutClusterSettings(tx, &s)
}

var errDuplicate = structs.Errorf(structs.KindConflict, "Duplicate entry.")

// checkVersion implements optimistic locking for all writes of identities. old is the stored entity
// or nil, and index is the Index of the request. If index is 0, the entity must not exist.
// Otherwise its ModifyIndex must be index; if it is not, the caller gets ErrChanged and must read
// the entity again.
func checkVersion[T any, P interface {
	*T
	GetMeta() *structs.Meta
}](old P, index uint64) error {
	if index == 0 && old != nil {
		return errDuplicate
	}
	if index != 0 && (old == nil || old.GetMeta().ModifyIndex != index) {
		return structs.ErrChanged
	}
	return nil
}

// duplicate returns Keystone's error for a name that is taken.
func duplicate(kind, name string) error {
	return structs.Errorf(structs.KindConflict, "Conflict occurred attempting to store %s - Duplicate entry found "+
		"with name %s.", kind, name)
}

// notFound returns Keystone's error for a missing entity.
func notFound(kind string, id any) error {
	return structs.Errorf(structs.KindNotFound, "Could not find %s: %v.", kind, id)
}

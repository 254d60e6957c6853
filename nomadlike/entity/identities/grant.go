package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Grant gives a user or a group a role on a project, on a domain or on the whole system.
type Grant struct {
	structs.Meta
	UserID    structs.UserID    `codec:"u"`             // either this
	GroupID   structs.GroupID   `codec:"g,omitempty"`   // or this
	ProjectID structs.ProjectID `codec:"p"`             // either this
	DomainID  structs.DomainID  `codec:"d,omitempty"`   // or this
	System    bool              `codec:"sys,omitempty"` // or the whole system
	RoleID    structs.RoleID    `codec:"r"`
	// Inherited makes the grant apply to the projects below the project or domain, but not to that
	// itself.
	Inherited bool `codec:"inh,omitempty"`
}

// GrantWriteRequest creates or removes a grant. The entities that it refers to must exist.
type GrantWriteRequest struct {
	Grant  Grant `codec:"g"`
	Remove bool  `codec:"rm,omitempty"` // fails with KindNotFound if it does not exist
}

// The key of a grant begins with the user or group, so that the verification of a token reads one
// range. It continues with the target, the role, and whether the grant is inherited. Keys of users
// have no prefix, for compatibility with the first version of the state.
var grantTable = state.NewTable("grants", grantKey,
	state.NewIndex("target", func(v *Grant, keys *state.Keys) { keys.Add(grantTarget(v.ProjectID, v.DomainID)) }),
	state.NewIndex("role", func(v *Grant, keys *state.Keys) { keys.Add(string(v.RoleID)) }))

// Prefixes of groups, domains and the system in keys of grants.
const ofGroup, ofDomain, ofSystem = "group/", "domain/", "system/"

// grantKey returns the key of a grant.
func grantKey(v *Grant) []string {
	who := string(v.UserID)
	if v.GroupID != "" {
		who = ofGroup + string(v.GroupID)
	}
	key := []string{who, grantTarget(v.ProjectID, v.DomainID), string(v.RoleID)}
	if v.Inherited {
		key = append(key, "inherited")
	}
	return key
}

// grantTarget returns the part of the key for a project, for a domain, or for the system if both
// are "".
func grantTarget(p structs.ProjectID, d structs.DomainID) string {
	switch {
	case p != "":
		return string(p)
	case d != "":
		return ofDomain + string(d)
	}
	return ofSystem
}

// GetGrant returns the stored grant with the same user or group, target, role and inheritance as g,
// or nil.
func GetGrant(r state.Reader, g *Grant) *Grant {
	key := grantKey(g)
	return grantTable.Get(r, key[0], key[1:]...)
}

// Grants iterates over all grants by user and project.
func Grants(r state.Reader) iter.Seq[*Grant] { return grantTable.All(r) }

// GrantsOfUser iterates over a user's own grants by project.
func GrantsOfUser(r state.Reader, u structs.UserID) iter.Seq[*Grant] {
	return grantTable.Scan(r, "id", string(u))
}

// GrantsOfGroup iterates over a group's grants by project.
func GrantsOfGroup(r state.Reader, g structs.GroupID) iter.Seq[*Grant] {
	return grantTable.Scan(r, "id", ofGroup+string(g))
}

// GrantsOnProject iterates over the grants on a project itself.
func GrantsOnProject(r state.Reader, p structs.ProjectID) iter.Seq[*Grant] {
	return grantTable.Scan(r, "target", grantTarget(p, ""))
}

// GrantsOnDomain iterates over the grants on a domain itself.
func GrantsOnDomain(r state.Reader, d structs.DomainID) iter.Seq[*Grant] {
	return grantTable.Scan(r, "target", grantTarget("", d))
}

// GrantsOfRole iterates over the grants of a role.
func GrantsOfRole(r state.Reader, id structs.RoleID) iter.Seq[*Grant] {
	return grantTable.Scan(r, "role", string(id))
}

// PutGrant stores a grant.
func PutGrant(t *state.Txn, v *Grant) { grantTable.Put(t, v) }

// DeleteGrant removes the stored grant that equals v (see GetGrant) and returns it, or nil.
func DeleteGrant(t *state.Txn, v *Grant) *Grant {
	return grantTable.Delete(t, grantKey(v)...)
}

// GrantWrite creates or removes a grant. As in Keystone, creating an existing grant is not an
// error.
var GrantWrite = fsm.RegisterOnce(77, "grant-write", func(tx *state.Txn, r *GrantWriteRequest) (fsm.None, error) {
	g := &r.Grant
	if err := checkGrant(tx, g); err != nil {
		return fsm.None{}, err
	}
	if r.Remove {
		if DeleteGrant(tx, g) == nil {
			return fsm.None{}, structs.Errorf(structs.KindNotFound,
				"Could not find role assignment with role: %s, user or group: %s%s, project, domain, or system: %s.",
				g.RoleID, g.UserID, g.GroupID, grantedOn(g))
		}
		return fsm.None{}, nil
	}
	if GetGrant(tx, g) == nil {
		PutGrant(tx, g)
	}
	return fsm.None{}, nil
})

func grantedOn(g *Grant) string {
	if g.System {
		return "system"
	}
	return string(g.ProjectID) + string(g.DomainID)
}

// checkGrant refuses a grant that refers to missing entities, or that gives a domain's role outside
// of the domain.
func checkGrant(tx *state.Txn, g *Grant) error {
	role := GetRole(tx, g.RoleID)
	domain := g.DomainID
	switch {
	case role == nil:
		return notFound("role", g.RoleID)
	case g.UserID != "" && GetUser(tx, g.UserID) == nil:
		return notFound("user", g.UserID)
	case g.GroupID != "" && GetGroup(tx, g.GroupID) == nil:
		return notFound("group", g.GroupID)
	case (g.UserID == "") == (g.GroupID == ""):
		return structs.Errorf(structs.KindInvalid, "invalid grant: want either a user or a group")
	case g.DomainID != "" && GetDomain(tx, g.DomainID) == nil:
		return notFound("domain", g.DomainID)
	case g.ProjectID != "":
		p := GetProject(tx, g.ProjectID)
		if p == nil {
			return notFound("project", g.ProjectID)
		}
		domain = p.DomainID
	}
	if g.System && (g.ProjectID != "" || g.DomainID != "" || g.Inherited) || !g.System &&
		(g.ProjectID == "") == (g.DomainID == "") {
		return structs.Errorf(structs.KindInvalid, "invalid grant: want one of a project, a domain or the system")
	}
	if role.DomainID != "" && role.DomainID != domain &&
		(g.DomainID == "" || !settings.Reached(tx, fsm.FormatPlacement)) { // Keystone accepts any domain
		return structs.Errorf(structs.KindForbidden, "Project %s must be in the same domain as the role %s being "+
			"assigned.", grantedOn(g), role.ID)
	}
	return nil
}

// Package bootstrap creates the first identities of a new cluster: the default domain, the roles
// and the administrator.
package bootstrap

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// Options configure the first users.
type Options struct {
	AdminPassword string // required
	AdminUser     string // "" selects "admin"
	AdminProject  string // "" selects "admin"
	// DemoPassword, if not empty, also creates the project and user "demo" with the role member.
	DemoPassword string
	BcryptCost   int // 0 selects bcrypt.DefaultCost
	Now          structs.Time
}

// RoleNames are the roles of every cluster. Each role except service implies the next one.
var RoleNames = []string{"admin", "manager", "member", "reader", "service"}

// Request returns the request that creates the default domain, the roles and the administrator.
// Propose it with identities.IdentityUpsert; the state accepts it only once.
func Request(o Options) (*identities.IdentityUpsertRequest, error) {
	if o.AdminPassword == "" {
		return nil, structs.Errorf(structs.KindInvalid, "the administrator's password is missing")
	}
	req := &identities.IdentityUpsertRequest{Bootstrap: true, Implications: true,
		Domains: []identities.Domain{{ID: identity.DefaultDomain, Name: "Default", Description: "The default domain",
			Enabled: true}}}
	roles := map[string]structs.RoleID{}
	for _, name := range RoleNames {
		roles[name] = structs.RoleID(nomadlike.NewHexID())
		// immutable, as keystone-manage bootstrap creates them
		req.Roles = append(req.Roles, identities.Role{ID: roles[name], Name: name, Immutable: identities.Yes})
	}
	if err := addUser(req, &o, cmp.Or(o.AdminUser, "admin"), cmp.Or(o.AdminProject, "admin"), o.AdminPassword,
		roles["admin"]); err != nil {
		return nil, err
	}
	req.Grants = append(req.Grants, identities.Grant{UserID: req.Users[0].ID, System: true, RoleID: roles["admin"]})
	if o.DemoPassword != "" {
		if err := addUser(req, &o, "demo", "demo", o.DemoPassword, roles["member"]); err != nil {
			return nil, err
		}
	}
	return req, nil
}

// addUser adds a user, a project, and the user's role on it to the request.
func addUser(req *identities.IdentityUpsertRequest, o *Options, user, project, password string,
	role structs.RoleID) error {
	hash, err := identity.HashPassword(password, o.BcryptCost)
	if err != nil {
		return err
	}
	p := identities.Project{ID: structs.ProjectID(nomadlike.NewHexID()), DomainID: identity.DefaultDomain,
		Name: project, Enabled: true}
	u := identities.User{ID: structs.UserID(nomadlike.NewHexID()), DomainID: identity.DefaultDomain, Name: user,
		Enabled: true, PasswordHash: hash, DefaultProjectID: p.ID, PasswordAt: o.Now}
	req.Projects = append(req.Projects, p)
	req.Users = append(req.Users, u)
	req.Grants = append(req.Grants, identities.Grant{UserID: u.ID, ProjectID: p.ID, RoleID: role})
	return nil
}

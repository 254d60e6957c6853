package token

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// Scope is what a token is for. The zero Scope is that of an unscoped token.
type Scope struct {
	Project structs.ProjectID
	Domain  structs.DomainID
	System  bool
}

// ScopeRequest is the scope that a login asks for. The zero ScopeRequest selects the user's default
// project if the user has a role on it, else an unscoped token.
type ScopeRequest struct {
	// Explicit says that the login names a scope, or asks for an unscoped token if none of the
	// other fields is set.
	Explicit bool
	Project  *Ref
	Domain   *Ref
	System   bool
	Trust    string // id
}

// Ref names a user, project or domain by its id, or by its name within a domain.
type Ref struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Domain *Ref   `json:"domain"`
}

// findDomain returns the domain, or nil if there is none.
func (d *Ref) findDomain(st state.Reader) *identities.Domain {
	switch {
	case d == nil:
		return nil
	case d.ID != "":
		return identities.GetDomain(st, structs.DomainID(d.ID))
	}
	return identities.DomainByName(st, d.Name)
}

// findUser returns the user, or nil if there is none.
func (u *Ref) findUser(st state.Reader) *identities.User {
	if u.ID != "" {
		return identities.GetUser(st, structs.UserID(u.ID))
	}
	if d := u.Domain.findDomain(st); d != nil {
		return identities.UserByName(st, d.ID, u.Name)
	}
	return nil
}

// findProject returns the project, or nil if there is none.
func (p *Ref) findProject(st state.Reader) *identities.Project {
	if p.ID != "" {
		return identities.GetProject(st, structs.ProjectID(p.ID))
	}
	if d := p.Domain.findDomain(st); d != nil {
		return identities.ProjectByName(st, d.ID, p.Name)
	}
	return nil
}

// apply sets the scope of the claims. Whether the user has a role there is checked by bind.
func (w *ScopeRequest) apply(st state.Reader, c *claims) error {
	switch {
	case c.appCred != "": // an application credential is for one project
		return nil
	case w.System:
		c.system = true
	case w.Domain != nil:
		d := w.Domain.findDomain(st)
		if d == nil {
			return errInvalid
		}
		c.domain = d.ID
	case w.Project != nil:
		p := w.Project.findProject(st)
		if p == nil {
			return errInvalid
		}
		c.project = p.ID
	case w.Trust != "":
		t := identities.GetTrust(st, w.Trust)
		if !identity.UsableTrust(t, c.issued) || t.ProjectID != "" && identity.EnabledProject(st, t.ProjectID) == nil {
			return errInvalid
		}
		c.trust, c.project = t.ID, t.ProjectID
	case !w.Explicit:
		c.project = defaultProject(st, c.user)
	}
	return nil
}

// defaultProject returns the user's default project, or "" if the user has no role on it.
func defaultProject(st state.Reader, id structs.UserID) structs.ProjectID {
	u := identities.GetUser(st, id)
	if u == nil || u.DefaultProjectID == "" {
		return ""
	}
	p := identity.EnabledProject(st, u.DefaultProjectID)
	if p == nil || len(identity.OnProject(st, id, p)) == 0 {
		return ""
	}
	return p.ID
}

package resource

import (
	"encoding/json"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// Time formats a time as Keystone does: in UTC with microseconds.
func Time(t structs.Time) string { return t.Time().Format("2006-01-02T15:04:05.000000Z") }

// OrNull returns a string, or null if it is empty.
func OrNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func options(immutable identities.Option) map[string]any {
	if immutable == identities.Unsaid {
		return map[string]any{}
	}
	return map[string]any{"immutable": immutable == identities.Yes}
}

// OptionOf decodes an option: true, false, or null to remove it.
func OptionOf(raw json.RawMessage) identities.Option {
	switch string(raw) {
	case "true":
		return identities.Yes
	case "false":
		return identities.No
	}
	return identities.Unsaid
}

func list(s []string) []string {
	if s == nil {
		return []string{}
	}
	return s
}

// ViewProject returns the view of a project. The domain is the parent of a project without another
// one.
func ViewProject(r *httpapi.Request, p *identities.Project) View {
	v := NewView(p.Extra)
	v["id"], v["name"], v["description"], v["domain_id"], v["enabled"] = string(p.ID), p.Name, p.Description,
		string(p.DomainID), p.Enabled
	v["is_domain"], v["tags"], v["options"], v["parent_id"] = false, list(p.Tags), options(p.Immutable),
		string(p.ParentID)
	if p.ParentID == "" {
		v["parent_id"] = string(p.DomainID)
	}
	return v.Link(r, "projects", string(p.ID))
}

// ViewDomain returns the view of a domain.
func ViewDomain(r *httpapi.Request, d *identities.Domain) View {
	v := NewView(d.Extra)
	v["id"], v["name"], v["description"], v["enabled"] = string(d.ID), d.Name, d.Description, d.Enabled
	v["tags"], v["options"] = list(d.Tags), options(d.Immutable)
	return v.Link(r, "domains", string(d.ID))
}

// ViewDomainProject returns the view of a domain as a project, which has no parent.
func ViewDomainProject(r *httpapi.Request, d *identities.Domain) View {
	v := ViewDomain(r, d)
	v["is_domain"], v["domain_id"], v["parent_id"] = true, nil, nil
	return v.Link(r, "projects", string(d.ID))
}

// ViewRole returns the view of a role.
func ViewRole(r *httpapi.Request, x *identities.Role) View {
	v := NewView(x.Extra)
	v["id"], v["name"], v["domain_id"], v["description"], v["options"] = string(x.ID), x.Name,
		OrNull(string(x.DomainID)), OrNull(x.Description), options(x.Immutable)
	return v.Link(r, "roles", string(x.ID))
}

// ViewUser returns the view of a user.
func ViewUser(r *httpapi.Request, u *identities.User) View {
	v := NewView(u.Extra)
	v["id"], v["name"], v["domain_id"], v["enabled"] = string(u.ID), u.Name, string(u.DomainID), u.Enabled
	v["options"], v["password_expires_at"] = ViewUserOptions(u.Options), nil
	if !u.PasswordExpires.IsZero() {
		v["password_expires_at"] = Time(u.PasswordExpires)
	}
	if u.DefaultProjectID != "" {
		v["default_project_id"] = string(u.DefaultProjectID)
	}
	if u.Email != "" {
		v["email"] = u.Email
	}
	return v.Link(r, "users", string(u.ID))
}

// ViewUserOptions returns the view of a user's options. It has only options that were set.
func ViewUserOptions(o *identities.UserOptions) map[string]any {
	v := map[string]any{}
	if o == nil {
		return v
	}
	for name, b := range map[string]*bool{"ignore_change_password_upon_first_use": o.IgnoreChangeUponFirstUse,
		"ignore_password_expiry":          o.IgnorePasswordExpiry,
		"ignore_lockout_failure_attempts": o.IgnoreLockout, "ignore_user_inactivity": o.IgnoreInactivity,
		"lock_password":             o.LockPassword,
		"multi_factor_auth_enabled": o.MultiFactor} {
		if b != nil {
			v[name] = *b
		}
	}
	if o.MultiFactorRules != nil {
		v["multi_factor_auth_rules"] = o.MultiFactorRules
	}
	return v
}

// ViewGroup returns the view of a group.
func ViewGroup(r *httpapi.Request, g *identities.Group) View {
	v := NewView(g.Extra)
	v["id"], v["name"], v["domain_id"], v["description"] = string(g.ID), g.Name, string(g.DomainID), g.Description
	return v.Link(r, "groups", string(g.ID))
}

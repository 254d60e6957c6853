package api

import (
	"encoding/json"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	httpbody "github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) userRoutes() []httpapi.Route {
	const list, one = "/users", "/users/{id}"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_users", identity.AdminOrReader+" or (role:reader and "+
			"domain_id:%(target.domain_id)s)"), userQuery, 0, s.listUsers),
		get(one, policy.DefineForTarget("identity:get_user", identity.AdminOrReader+" or (role:reader and "+
			"token.domain.id:%(target.user.domain_id)s) or user_id:%(target.user.id)s"), nil, 0, s.showUser),
		get(one+"/projects", policy.DefineForTarget("identity:list_user_projects",
			identity.AdminOrReader+" or (role:reader and domain_id:%(target.user.domain_id)s) or "+
				"user_id:%(target.user.id)s"),
			nil, 0, s.userProjects),
		get(one+"/groups", policy.DefineForTarget("identity:list_groups_for_user",
			identity.AdminOrReader+" or (role:reader and domain_id:%(target.user.domain_id)s) or user_id:%(user_id)s"),
			nil, 0,
			s.userGroups),
		{Method: http.MethodPost, Path: list, Rule: identity.RuleCreateUser,
			Body: userNew, Status: http.StatusCreated, Handler: s.createUser},
		{Method: http.MethodPatch, Path: one, Rule: identity.RuleUpdateUser,
			Body: userChange, Handler: s.updateUser},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteUser,
			Status: http.StatusNoContent, Handler: s.deleteUser},
		{Method: http.MethodPost, Path: one + "/password", Rule: httpapi.Anyone, Body: userPassword,
			Status: http.StatusNoContent, Handler: s.changePassword},
	}
}

// findUser returns the user of a request if the route's rule allows the caller to see it.
func findUser(r *httpapi.Request, st state.Reader) (*identities.User, error) {
	return identity.FindUser(st, r.Caller, r.Route.Rule, structs.UserID(r.Vars["id"]))
}

// viewUser returns the view of a user. A user who has been inactive for too long is shown as
// disabled.
func (s *service) viewUser(r *httpapi.Request, u *identities.User) resource.View {
	v := resource.ViewUser(r, u)
	v["enabled"] = u.Enabled && !s.identity.Security.Inactive(u, s.identity.Time())
	return v
}

// viewUsers returns the views of those users that match the query and that the caller's scope sees.
func (s *service) viewUsers(r *httpapi.Request, users iter.Seq[*identities.User]) ([]resource.View, error) {
	expires, err := expiryFilter(r.Query().Get("password_expires_at"))
	if err != nil {
		return nil, err
	}
	var out []resource.View
	for u := range users {
		if outside(r, u.DomainID) || !expires(u.PasswordExpires) {
			continue
		}
		if v := s.viewUser(r, u); resource.Matches(r, v, "domain_id", "enabled", "name") {
			out = append(out, v)
		}
	}
	return out, nil
}

func (s *service) listUsers(r *httpapi.Request) (any, error) {
	if err := r.Authorize(r.Route.Rule, domainTarget(r, "target.domain_id")); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	users := identities.Users(st)
	for _, federated := range []string{"idp_id", "protocol_id", "unique_id"} {
		if r.Query().Has(federated) {
			users = func(func(*identities.User) bool) {} // there are no federated users
		}
	}
	out, err := s.viewUsers(r, users)
	if err != nil {
		return nil, err
	}
	return page(r, "users", out)
}

// timeComparisons are the operators of the filter password_expires_at.
var timeComparisons = map[string]func(at, with structs.Time) bool{
	"lt": func(a, w structs.Time) bool { return a < w }, "lte": func(a, w structs.Time) bool { return a <= w },
	"gt": func(a, w structs.Time) bool { return a > w }, "gte": func(a, w structs.Time) bool { return a >= w },
	"eq": func(a, w structs.Time) bool { return a == w }, "neq": func(a, w structs.Time) bool { return a != w },
}

// expiryFilter parses OPERATOR:TIME, or a time alone, which means equality. A password that never
// expires matches no filter, as null in a database.
func expiryFilter(text string) (func(structs.Time) bool, error) {
	if text == "" {
		return func(structs.Time) bool { return true }, nil
	}
	op := "eq"
	if i := strings.IndexByte(text, ':'); i == 2 || i == 3 {
		op, text = text[:i], text[i+1:]
	}
	compare := timeComparisons[op]
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05", "2006-01-02"} {
		if at, err := time.Parse(layout, text); err == nil && compare != nil {
			return func(t structs.Time) bool { return !t.IsZero() && compare(t, structs.TimeOf(at)) }, nil
		} else if err == nil {
			return nil, httpapi.BadRequest("The given operator %s is not valid. It must be one of the following: "+
				"'eq', 'neq', 'lt', 'lte', 'gt', or 'gte'.", op)
		}
	}
	return nil, httpapi.BadRequest("Timestamp not in expected format. The server could not comply with the request " +
		"since it is either malformed or otherwise incorrect. The client is assumed to be in error.")
}

func (s *service) showUser(r *httpapi.Request) (any, error) {
	return resource.Show(r, "user", inState(r, findUser), s.viewUser)
}

// userProjects lists the projects that a user has a role on, including disabled ones.
func (s *service) userProjects(r *httpapi.Request) (any, error) {
	st, u, err := find(r, findUser)
	if err != nil {
		return nil, err
	}
	list := identity.Projects(st, u.ID)
	for p := range identities.Projects(st) {
		if identity.EnabledProject(st, p.ID) == nil && len(identity.OnProject(st, u.ID, p)) > 0 {
			list = append(list, p)
		}
	}
	var out []resource.View
	for _, p := range list {
		if v := resource.ViewProject(r, p); resource.Matches(r, v, "domain_id", "enabled", "name") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "projects", out), nil
}

func (s *service) userGroups(r *httpapi.Request) (any, error) {
	st, u, err := find(r, findUser)
	if err != nil {
		return nil, err
	}
	var out []resource.View
	for m := range identities.MembershipsOfUser(st, u.ID) {
		g := identities.GetGroup(st, m.GroupID)
		v := resource.ViewGroup(r, g)
		v["membership_expires_at"] = nil // only memberships of federated users expire
		if !outside(r, g.DomainID) && resource.Matches(r, v, "name") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "groups", out), nil
}

func (s *service) createUser(r *httpapi.Request) (any, error) {
	f, err := body(r, "user")
	if err != nil {
		return nil, err
	}
	u, err := s.identity.CreateUser(r.Context(), r.Caller, structs.DomainID(f.text("domain_id")), parseUserChange(f))
	if err != nil {
		return nil, err
	}
	return map[string]any{"user": s.viewUser(r, u)}, nil
}

func (s *service) updateUser(r *httpapi.Request) (any, error) {
	f, err := body(r, "user")
	if err != nil {
		return nil, err
	}
	change := parseUserChange(f)
	change.Apply = func(u *identities.User) error {
		if err := f.checkIdentity(string(u.ID), u.DomainID); err != nil {
			return err
		}
		return applyUser(u, f)
	}
	u, err := s.identity.UpdateUser(r.Context(), r.Caller, structs.UserID(r.Vars["id"]), change)
	if err != nil {
		return nil, err
	}
	return map[string]any{"user": s.viewUser(r, u)}, nil
}

func (s *service) deleteUser(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteUser(r.Context(), r.Caller, structs.UserID(r.Vars["id"]))
}

// parseUserChange decodes a new user or a change of one.
func parseUserChange(f fields) identity.UserChange {
	change := identity.UserChange{Apply: func(u *identities.User) error { return applyUser(u, f) }}
	if f.has("enabled") {
		change.Enabled = new(f.flag("enabled", false))
	}
	if _, change.SetPassword = f["password"]; f.has("password") {
		change.Password = new(f.text("password"))
	}
	return change
}

// applyUser sets the values of a body in a user, except for those that identity.UserChange has.
func applyUser(u *identities.User, f fields) error {
	if f.has("name") {
		u.Name = f.name("name")
	}
	if _, present := f["default_project_id"]; present {
		u.DefaultProjectID = structs.ProjectID(f.text("default_project_id"))
	}
	if err := checkNotFederated(f); err != nil {
		return err
	}
	applyUserOptions(u, f)
	known := []string{"id", "name", "domain_id", "enabled", "password", "default_project_id", "options",
		"password_expires_at", "federated"}
	if _, present := f["email"]; present {
		u.Email = f.text("email")
		if u.Email != "" { // an email that is not a string is kept with the unknown fields
			known = append(known, "email")
			u.Extra = without(u.Extra, "email")
		}
	}
	var err error
	u.Extra, err = resource.ExtraOf(u.Extra, f, known...)
	return err
}

// checkNotFederated returns an error for a federated user, because there are no identity providers.
func checkNotFederated(f fields) error {
	var list []struct {
		Provider string `json:"idp_id"`
	}
	_ = httpbody.Unmarshal(f["federated"], &list)
	if len(list) > 0 {
		return httpapi.BadRequest("Could not find Identity Provider: %s", list[0].Provider)
	}
	return nil
}

// without returns unknown fields without one of them.
func without(e identities.Extra, key string) identities.Extra {
	var all map[string]json.RawMessage
	if json.Unmarshal(e, &all) != nil {
		return e
	}
	delete(all, key)
	if len(all) == 0 {
		return nil
	}
	text, _ := json.Marshal(all) // it was decoded from JSON
	return text
}

// applyUserOptions sets the options of a body in a user; null removes an option.
func applyUserOptions(u *identities.User, f fields) {
	var in map[string]json.RawMessage
	_ = json.Unmarshal(f["options"], &in)
	if in == nil {
		return
	}
	o := identities.UserOptions{}
	if u.Options != nil {
		o = *u.Options
	}
	for name, to := range map[string]**bool{"ignore_change_password_upon_first_use": &o.IgnoreChangeUponFirstUse,
		"ignore_password_expiry":          &o.IgnorePasswordExpiry,
		"ignore_lockout_failure_attempts": &o.IgnoreLockout, "ignore_user_inactivity": &o.IgnoreInactivity,
		"lock_password":             &o.LockPassword,
		"multi_factor_auth_enabled": &o.MultiFactor} {
		if raw, present := in[name]; present {
			*to = nil
			_ = json.Unmarshal(raw, to)
		}
	}
	if raw, present := in["multi_factor_auth_rules"]; present {
		o.MultiFactorRules = nil
		_ = json.Unmarshal(raw, &o.MultiFactorRules)
	}
	u.Options = &o
}

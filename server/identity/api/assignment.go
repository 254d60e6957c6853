package api

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const readAssignments = "(" + identity.Admin + ") or (role:reader and system_scope:all) or (role:reader and " +
	"domain_id:%(target.domain_id)s)"

var ruleListTree = policy.DefineForTarget("identity:list_role_assignments_for_tree", readAssignments)

func (s *service) assignmentRoutes() []httpapi.Route {
	return []httpapi.Route{get("/role_assignments", policy.DefineForTarget("identity:list_role_assignments",
		readAssignments), nil, 0, s.listAssignments)}
}

// parseAssignmentFilter returns the filter of the query. Combinations that match nothing are an
// error, as in Keystone.
func parseAssignmentFilter(r *httpapi.Request) (identity.AssignmentFilter, error) {
	q := r.Query()
	f := identity.AssignmentFilter{User: structs.UserID(q.Get("user.id")), Group: structs.GroupID(q.Get("group.id")),
		Role:    structs.RoleID(q.Get("role.id")),
		Project: structs.ProjectID(q.Get("scope.project.id")), Domain: structs.DomainID(q.Get("scope.domain.id")),
		System:    q.Get("scope.system") != "",
		Effective: resource.Flag(r, "effective"), Subtree: resource.Flag(r, "include_subtree")}
	if q.Has("scope.OS-INHERIT:inherited_to") {
		inherited := q.Get("scope.OS-INHERIT:inherited_to") == "projects"
		f.Inherited = &inherited
	}
	for _, c := range []struct {
		invalid bool
		message string
	}{
		{f.Domain != "" && f.Project != "", "Specify a domain or project, not both"},
		{f.Domain != "" && f.System, "Specify system or domain, not both"},
		{f.Project != "" && f.System, "Specify system or project, not both"},
		{f.User != "" && f.Group != "", "Specify a user or group, not both"},
		{f.Effective && f.Group != "", "Combining effective and group filter will always result in an empty list."},
		{f.Effective && f.Domain != "" && f.Inherited != nil && *f.Inherited,
			"Combining effective, domain and inherited filters will always result in an empty list."},
	} {
		if c.invalid {
			return f, httpapi.BadRequest("%s", c.message)
		}
	}
	return f, nil
}

// listAssignments answers GET /role_assignments. With a token for a domain, it lists the
// assignments on that domain and its projects.
func (s *service) listAssignments(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	if err := authorizeAssignments(r, st); err != nil {
		return nil, err
	}
	f, err := parseAssignmentFilter(r)
	if err != nil {
		return nil, err
	}
	if f.Subtree && f.Project == "" {
		return nil, httpapi.BadRequest("scope.project.id must be specified if include_subtree is also specified")
	}
	names := resource.Flag(r, "include_names")
	out := []resource.View{}
	for _, a := range identity.Assignments(st, f) {
		if r.Token.DomainID == "" || within(st, r.Token.DomainID, &a) {
			out = append(out, viewAssignment(r, st, &a, names))
		}
	}
	return resource.Collection(r, "role_assignments", out), nil
}

// authorizeAssignments checks the rule for lists of assignments, or the one for subtrees.
func authorizeAssignments(r *httpapi.Request, st state.Reader) error {
	target := policy.Target{Attributes: map[string]string{}}
	if resource.Flag(r, "include_subtree") {
		root := r.Query().Get("scope.project.id")
		if p := identities.GetProject(st, structs.ProjectID(root)); p != nil {
			target.Attributes["target.domain_id"] = string(p.DomainID)
		} else if identities.GetDomain(st, structs.DomainID(root)) != nil {
			target.Attributes["target.domain_id"] = root
		}
		return r.Authorize(r.Caller.RequireInstead(ruleListTree), target)
	}
	if r.Token.DomainID != "" {
		target.Attributes["target.domain_id"] = string(r.Token.DomainID)
	}
	return r.Authorize(r.Route.Rule, target)
}

func within(st state.Reader, d structs.DomainID, a *identity.Assignment) bool {
	if p := identities.GetProject(st, a.ProjectID); p != nil {
		return p.DomainID == d
	}
	return a.DomainID == d
}

type refView = map[string]any

// viewAssignment shows an assignment with links to what it comes from
// (keystone/api/role_assignments.py).
func viewAssignment(r *httpapi.Request, st state.Reader, a *identity.Assignment, names bool) resource.View {
	scope, links := refView{}, refView{}
	var path []string
	switch {
	case a.System:
		scope["system"], path = refView{"all": true}, []string{"system"}
	case a.ProjectID != "":
		scope["project"] = projectRef(st, a.ProjectID, names)
	default:
		scope["domain"] = domainRef(st, a.DomainID, names)
	}
	switch {
	case a.From.ProjectID != "":
		path = []string{"projects", string(a.From.ProjectID)}
	case a.From.DomainID != "":
		path = []string{"domains", string(a.From.DomainID)}
	}
	v := resource.View{"scope": scope, "links": links, "role": viewRoleRef(st, a.RoleID, names)}
	if a.UserID != "" {
		v["user"] = userRef(st, a.UserID, names)
	} else {
		v["group"] = groupRef(st, a.GroupID, names)
	}
	if a.From.GroupID != "" {
		path = append(path, "groups", string(a.From.GroupID))
		if a.UserID != "" {
			links["membership"] = r.Self("groups", string(a.From.GroupID), "users", string(a.UserID))
		}
	} else {
		path = append(path, "users", string(a.From.UserID))
	}
	if a.Prior != "" {
		links["prior_role"] = r.Self("prior_role", string(a.RoleID), "implies", string(a.Prior))
		path = append(path, "roles", string(a.Prior))
	} else {
		path = append(path, "roles", string(a.RoleID))
	}
	if a.Inherited {
		scope["OS-INHERIT:inherited_to"] = "projects"
		path = append(append([]string{"OS-INHERIT"}, path...), "inherited_to_projects")
	}
	links["assignment"] = r.Self(strings.Join(path, "/"))
	return v
}

func domainRef(st state.Reader, id structs.DomainID, names bool) refView {
	v := refView{"id": string(id)}
	if d := identities.GetDomain(st, id); names && d != nil {
		v["name"] = d.Name
	}
	return v
}

func projectRef(st state.Reader, id structs.ProjectID, names bool) refView {
	v := refView{"id": string(id)}
	if p := identities.GetProject(st, id); names && p != nil {
		v["name"], v["domain"] = p.Name, domainRef(st, p.DomainID, true)
	}
	return v
}

func userRef(st state.Reader, id structs.UserID, names bool) refView {
	v := refView{"id": string(id)}
	if u := identities.GetUser(st, id); names && u != nil {
		v["name"], v["domain"] = u.Name, domainRef(st, u.DomainID, true)
	}
	return v
}

func groupRef(st state.Reader, id structs.GroupID, names bool) refView {
	v := refView{"id": string(id)}
	if g := identities.GetGroup(st, id); names && g != nil {
		v["name"], v["domain"] = g.Name, domainRef(st, g.DomainID, true)
	}
	return v
}

func viewRoleRef(st state.Reader, id structs.RoleID, names bool) refView {
	v := refView{"id": string(id)}
	if x := identities.GetRole(st, id); names && x != nil {
		v["name"] = x.Name
		if x.DomainID != "" {
			v["domain"] = domainRef(st, x.DomainID, true)
		}
	}
	return v
}

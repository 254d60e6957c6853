package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// projectReader is the check of the rules for reading a project or its tags.
const projectReader = identity.AdminOrReader + " or (role:reader and domain_id:%(target.project.domain_id)s and not " +
	"None:%(target.project.domain_id)s) or project_id:%(target.project.id)s"

func (s *service) projectRoutes() []httpapi.Route {
	const list, one = "/projects", "/projects/{id}"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_projects", identity.AdminOrReader+" or (role:reader and "+
			"domain_id:%(target.domain_id)s)"), projectQuery, 0, s.listProjects),
		get(one, policy.DefineForTarget("identity:get_project", projectReader), nil, 0, s.showProject),
		{Method: http.MethodPost, Path: list,
			Rule: identity.RuleCreateProject, Body: projectNew,
			Status: http.StatusCreated, Handler: s.createProject},
		{Method: http.MethodPatch, Path: one,
			Rule: identity.RuleUpdateProject, Body: projectChange,
			Handler: s.updateProject},
		{Method: http.MethodDelete, Path: one,
			Rule: identity.RuleDeleteProject, Status: http.StatusNoContent,
			Handler: s.deleteProject},
	}
}

// viewNode returns the view of a project, or of a domain as a project.
func viewNode(r *httpapi.Request, n identity.Node) resource.View {
	if n.Domain != nil {
		return resource.ViewDomainProject(r, n.Domain)
	}
	return resource.ViewProject(r, n.Project)
}

// findProject returns the project or domain of a request if the route's rule allows the caller to
// see it.
func findProject(r *httpapi.Request, st state.Reader) (identity.Node, error) {
	return identity.FindProject(st, r.Caller, r.Route.Rule, structs.ProjectID(r.Vars["id"]))
}

var projectFilters = []string{"domain_id", "enabled", "name", "parent_id"}

func (s *service) listProjects(r *httpapi.Request) (any, error) {
	if err := r.Authorize(r.Route.Rule, domainTarget(r, "target.domain_id")); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	var out []resource.View
	add := func(v resource.View, tags []string) {
		if resource.Matches(r, v, projectFilters...) && matchesTags(r, tags) {
			out = append(out, v)
		}
	}
	if resource.Flag(r, "is_domain") {
		for d := range identities.Domains(st) {
			if r.Token.DomainID == "" { // a domain belongs to no domain
				add(resource.ViewDomainProject(r, d), d.Tags)
			}
		}
		return page(r, "projects", out)
	}
	for p := range identities.Projects(st) {
		if !outside(r, p.DomainID) {
			add(resource.ViewProject(r, p), p.Tags)
		}
	}
	return page(r, "projects", out)
}

// matchesTags reports whether tags match the query's filters, each of which is a list with commas.
func matchesTags(r *httpapi.Request, tags []string) bool {
	q := r.Query()
	has := func(t string) bool { return slices.Contains(tags, t) }
	hasNot := func(t string) bool { return !has(t) }
	for name, misses := range map[string]func([]string) bool{
		"tags":         func(want []string) bool { return slices.ContainsFunc(want, hasNot) },
		"tags-any":     func(want []string) bool { return !slices.ContainsFunc(want, has) },
		"not-tags":     func(want []string) bool { return !slices.ContainsFunc(want, hasNot) },
		"not-tags-any": func(want []string) bool { return slices.ContainsFunc(want, has) },
	} {
		if q.Has(name) && misses(strings.Split(q.Get(name), ",")) {
			return false
		}
	}
	return true
}

func (s *service) showProject(r *httpapi.Request) (any, error) {
	st, n, err := find(r, findProject)
	if err != nil {
		return nil, err
	}
	v := viewNode(r, n)
	if err := addHierarchy(r, st, n, v); err != nil {
		return nil, err
	}
	return map[string]any{"project": v}, nil
}

func (s *service) createProject(r *httpapi.Request) (any, error) {
	f, err := body(r, "project")
	if err != nil {
		return nil, err
	}
	values := identity.NewProject{ParentID: structs.ProjectID(f.text("parent_id")),
		IsDomain: f.flag("is_domain", false),
		Apply:    func(n identity.Node) error { return applyProject(n, f) }}
	if _, present := f["domain_id"]; present {
		values.DomainID = new(structs.DomainID(f.text("domain_id")))
	}
	n, err := s.identity.CreateProject(r.Context(), r.Caller, values)
	if err != nil {
		return nil, err
	}
	return map[string]any{"project": viewNode(r, n)}, nil
}

func (s *service) updateProject(r *httpapi.Request) (any, error) {
	f, err := body(r, "project")
	if err != nil {
		return nil, err
	}
	n, err := s.identity.UpdateProject(r.Context(), r.Caller, structs.ProjectID(r.Vars["id"]),
		identity.Change[identity.Node]{MakesMutable: f.makesMutable(), Apply: func(n identity.Node) error {
			if err := checkSamePlace(r, n, f); err != nil {
				return err
			}
			return applyProject(n, f)
		}})
	if err != nil {
		return nil, err
	}
	return map[string]any{"project": viewNode(r, n)}, nil
}

// checkSamePlace returns an error if the body would move a project in the hierarchy.
func checkSamePlace(r *httpapi.Request, n identity.Node, f fields) error {
	if f.has("id") && f.text("id") != r.Vars["id"] {
		return httpapi.BadRequest("Cannot change ID")
	}
	domain, parent := "", ""
	if n.Project != nil {
		domain = string(n.Project.DomainID)
		parent = cmp.Or(string(n.Project.ParentID), domain)
	}
	if err := f.checkUnchanged("domain_id", domain, "Cannot change Domain ID"); err != nil {
		return err
	}
	if f.checkUnchanged("parent_id", parent, "") != nil {
		return httpapi.Forbidden("Update of `parent_id` is not allowed.")
	}
	if isDomain := n.Domain != nil; f.flag("is_domain", isDomain) != isDomain {
		return httpapi.BadRequest("Update of `is_domain` is not allowed.")
	}
	return nil
}

// applyProject sets the values of a body in a project or domain.
func applyProject(n identity.Node, f fields) error {
	if n.Domain != nil {
		return applyDomain(n.Domain, f)
	}
	p := n.Project
	if f.has("name") {
		p.Name = f.name("name")
	}
	p.Description = f.textOr("description", p.Description)
	if f.has("tags") {
		p.Tags = f.tags("tags")
	}
	p.Enabled, p.Immutable = f.flag("enabled", p.Enabled), f.immutable(p.Immutable)
	var err error
	p.Extra, err = resource.ExtraOf(p.Extra, f, "id", "name", "description", "enabled", "tags", "options", "domain_id",
		"parent_id", "is_domain")
	return err
}

func (s *service) deleteProject(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteProject(r.Context(), r.Caller, structs.ProjectID(r.Vars["id"]))
}

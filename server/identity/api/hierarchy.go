package api

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
)

// queryFlag reports whether the query has a parameter other than 0.
func queryFlag(r *httpapi.Request, name string) bool {
	q := r.Query()
	return q.Has(name) && q.Get(name) != "0"
}

// addHierarchy adds the parents and the subtree of a project to its view if the query asks for
// them: as lists, which have only projects that the caller has a role on, or as trees of ids.
func addHierarchy(r *httpapi.Request, st state.Reader, n identity.Node, v resource.View) error {
	for _, what := range []string{"parents", "subtree"} {
		if queryFlag(r, what+"_as_list") && queryFlag(r, what+"_as_ids") {
			return httpapi.BadRequest("Cannot use %s_as_list and %s_as_ids query params at the same time.", what, what)
		}
	}
	switch {
	case queryFlag(r, "parents_as_list"):
		v["parents"] = viewOwnProjects(r, st, ancestors(st, n))
	case queryFlag(r, "parents_as_ids"):
		v["parents"] = nil
		if n.Project != nil {
			tree := map[string]any{string(n.Project.DomainID): nil}
			for _, a := range slices.Backward(ancestors(st, n)) {
				tree = map[string]any{string(a.ID): tree}
			}
			v["parents"] = tree
		}
	}
	switch {
	case queryFlag(r, "subtree_as_list"):
		v["subtree"] = viewOwnProjects(r, st, subtree(st, identity.Children(st, n)))
	case queryFlag(r, "subtree_as_ids"):
		v["subtree"] = nil
		if ids := idTree(st, identity.Children(st, n)); ids != nil {
			v["subtree"] = ids
		}
	}
	return nil
}

// ancestors returns the projects above a project, nearest first. A domain has none.
func ancestors(st state.Reader, n identity.Node) []*identities.Project {
	if n.Project == nil {
		return nil
	}
	return identity.Ancestors(st, n.Project)
}

// subtree returns the projects of a level and all projects below them, level by level.
func subtree(st state.Reader, level []*identities.Project) (out []*identities.Project) {
	for len(level) > 0 {
		out = append(out, level...)
		var next []*identities.Project
		for _, p := range level {
			next = append(next, identity.Children(st, identity.Node{Project: p})...)
		}
		level = next
	}
	return out
}

// idTree returns the ids of the projects of a level, each with the tree of ids below it.
func idTree(st state.Reader, level []*identities.Project) map[string]any {
	if len(level) == 0 {
		return nil
	}
	out := map[string]any{}
	for _, p := range level {
		out[string(p.ID)] = nil
		if below := idTree(st, identity.Children(st, identity.Node{Project: p})); below != nil {
			out[string(p.ID)] = below
		}
	}
	return out
}

// viewOwnProjects returns the views of those projects that the caller has a role on. Each has the
// form of the response to GET /projects/{id}.
func viewOwnProjects(r *httpapi.Request, st state.Reader, list []*identities.Project) []any {
	out := []any{}
	for _, p := range list {
		if len(identity.OnProject(st, r.Token.UserID, p)) == 0 {
			continue
		}
		v := resource.ViewProject(r, p)
		if queryFlag(r, "include_limits") {
			v["limits"] = projectLimits(st, p)
		}
		out = append(out, map[string]any{"project": v})
	}
	return out
}

func projectLimits(st state.Reader, p *identities.Project) []any {
	out := []any{}
	for l := range identities.LimitsOfProject(st, p.ID) {
		v := map[string]any{"id": l.ID, "project_id": string(p.ID), "domain_id": nil, "resource_limit": l.Value,
			"description": resource.OrNull(l.Description)}
		if of := identities.GetRegisteredLimit(st, l.RegisteredID); of != nil {
			v["service_id"], v["region_id"], v["resource_name"] = of.ServiceID, resource.OrNull(of.RegionID),
				of.Resource
		}
		out = append(out, v)
	}
	return out
}

package api

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// This file serves OS-EP-FILTER, which selects the endpoints in the catalogs of a project.

const groupProperties = `{"name": {"type": "string", "minLength": 1, "maxLength": 255}, "description": {"type": ["string", "null"]},
	"filters": {"type": "object", "additionalProperties": false, "properties": {"service_id": {"type": "string"}, "region_id": {"type": "string"}, "endpoint_id": {"type": "string"},
		"interface": {"type": "string", "enum": ["admin", "internal", "public"]}, "enabled": {"type": "boolean"}}}}`

var (
	groupCreateSchema = object("endpoint_group", groupProperties, `"required": ["name", "filters"], `)
	groupUpdateSchema = object("endpoint_group", groupProperties, `"minProperties": 1, `)
)

func (s *service) endpointFilterRoutes() []httpapi.Route {
	const groups, group = "/OS-EP-FILTER/endpoint_groups", "/OS-EP-FILTER/endpoint_groups/{group}"
	const groupProject, project = group + "/projects/{project}", "/OS-EP-FILTER/projects/{project}"
	const projectEndpoint = project + "/endpoints/{endpoint}"
	reader := func(name string) *policy.Rule { return defineRule(name, identity.AdminOrReader) }
	return []httpapi.Route{
		get(groups, reader("list_endpoint_groups"), nil, 0, s.listEndpointGroups),
		get(group, reader("get_endpoint_group"), nil, 0, s.showEndpointGroup),
		write(http.MethodPost, groups, identity.RuleCreateEndpointGroup, groupCreateSchema, http.StatusCreated,
			s.createEndpointGroup),
		write(http.MethodPatch, group, identity.RuleUpdateEndpointGroup, groupUpdateSchema, 0, s.updateEndpointGroup),
		write(http.MethodDelete, group, identity.RuleDeleteEndpointGroup, nil, http.StatusNoContent,
			s.deleteEndpointGroup),
		get(group+"/endpoints", reader("list_endpoints_associated_with_endpoint_group"), nil, 0, s.groupEndpoints),
		get(group+"/projects", reader("list_projects_associated_with_endpoint_group"), nil, 0, s.filterProjects),
		get(groupProject, reader("get_endpoint_group_in_project"), nil, 0, s.showFilter),
		write(http.MethodPut, groupProject, identity.RuleAddEndpointGroup, nil, http.StatusNoContent,
			s.addFilter),
		write(http.MethodDelete, groupProject, identity.RuleRemoveEndpointGroup, nil, http.StatusNoContent,
			s.removeFilter),

		get("/OS-EP-FILTER/endpoints/{endpoint}/projects", reader("list_projects_for_endpoint"), nil, 0,
			s.filterProjects),
		get(project+"/endpoints", reader("list_endpoints_for_project"), nil, 0, s.projectEndpoints),
		get(project+"/endpoint_groups", reader("list_endpoint_groups_for_project"), nil, 0, s.projectGroups),
		get(projectEndpoint, reader("check_endpoint_in_project"), nil, http.StatusNoContent, s.checkFilter),
		write(http.MethodPut, projectEndpoint, identity.RuleAddEndpoint, nil, http.StatusNoContent,
			s.addFilter),
		write(http.MethodDelete, projectEndpoint, identity.RuleRemoveEndpoint, nil, http.StatusNoContent,
			s.removeFilter),
	}
}

func viewEndpointGroup(r *httpapi.Request, g *identities.EndpointGroup) resource.View {
	filters := map[string]any{}
	for name, value := range map[string]string{"service_id": g.ServiceID, "region_id": g.RegionID,
		"interface": g.Interface, "endpoint_id": g.EndpointID} {
		if value != "" {
			filters[name] = value
		}
	}
	if g.Enabled != nil {
		filters["enabled"] = *g.Enabled
	}
	v := resource.View{"id": g.ID, "name": g.Name, "description": g.Description, "filters": filters}
	return v.Link(r, "OS-EP-FILTER", "endpoint_groups", g.ID)
}

func (s *service) listEndpointGroups(r *httpapi.Request) (any, error) {
	return resource.List(r, "endpoint_groups", func(st state.Reader) []*identities.EndpointGroup {
		return slices.Collect(identities.EndpointGroups(st))
	}, viewEndpointGroup, "name")
}

func (s *service) showEndpointGroup(r *httpapi.Request) (any, error) {
	return resource.Show(r, "endpoint_group", func(st state.Reader) (*identities.EndpointGroup, error) {
		return identity.FindEndpointGroup(st, r.Vars["group"])
	}, viewEndpointGroup)
}

func applyEndpointGroup(r *httpapi.Request, g *identities.EndpointGroup) error {
	var in struct {
		Name        *string `json:"name"`
		Description *string `json:"description"`
		Filters     *struct {
			ServiceID  string `json:"service_id"`
			RegionID   string `json:"region_id"`
			Interface  string `json:"interface"`
			EndpointID string `json:"endpoint_id"`
			Enabled    *bool  `json:"enabled"`
		} `json:"filters"`
	}
	if err := resource.Decode(r, "endpoint_group", &in); err != nil {
		return err
	}
	set(&g.Name, in.Name, in.Name != nil)
	set(&g.Description, in.Description, in.Description != nil)
	if f := in.Filters; f != nil {
		g.ServiceID, g.RegionID, g.Interface, g.EndpointID, g.Enabled = f.ServiceID, f.RegionID, f.Interface,
			f.EndpointID, f.Enabled
	}
	return nil
}

func (s *service) createEndpointGroup(r *httpapi.Request) (any, error) {
	g, err := s.identity.CreateEndpointGroup(r.Context(), r.Caller,
		func(g *identities.EndpointGroup) error { return applyEndpointGroup(r, g) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"endpoint_group": viewEndpointGroup(r, g)}, nil
}

func (s *service) updateEndpointGroup(r *httpapi.Request) (any, error) {
	g, err := s.identity.UpdateEndpointGroup(r.Context(), r.Caller, r.Vars["group"],
		func(g *identities.EndpointGroup) error { return applyEndpointGroup(r, g) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"endpoint_group": viewEndpointGroup(r, g)}, nil
}

func (s *service) deleteEndpointGroup(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteEndpointGroup(r.Context(), r.Caller, r.Vars["group"])
}

// groupEndpoints lists the endpoints that match the filters of an endpoint group.
func (s *service) groupEndpoints(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	g, err := identity.FindEndpointGroup(st, r.Vars["group"])
	if err != nil {
		return nil, err
	}
	return s.endpointList(r, st, func(p *identities.Endpoint) bool { return identity.InGroup(g, p) }), nil
}

func (s *service) endpointList(r *httpapi.Request, st state.Reader, matches func(*identities.Endpoint) bool) any {
	out := []resource.View{}
	for _, p := range s.endpoints(r)(st) {
		if matches(p) {
			out = append(out, viewEndpoint(r, p))
		}
	}
	return resource.Collection(r, "endpoints", out)
}

// filterOf returns the association that the path names.
func filterOf(r *httpapi.Request) identities.EndpointFilter {
	return identities.EndpointFilter{ProjectID: structs.ProjectID(r.Vars["project"]), EndpointID: r.Vars["endpoint"],
		GroupID: r.Vars["group"]}
}

// association returns the newest state and the association that the path names. Its endpoint, group
// and project have to exist.
func (s *service) association(r *httpapi.Request) (state.Reader, *identities.EndpointFilter, error) {
	f := filterOf(r)
	st, err := resource.Read(r)
	if err != nil {
		return st, &f, err
	}
	return st, &f, s.identity.CheckEndpointFilter(st, &f)
}

// filterProjects lists the projects that an endpoint or an endpoint group is associated with.
func (s *service) filterProjects(r *httpapi.Request) (any, error) {
	st, a, err := s.association(r)
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for f := range identities.EndpointFilters(st) {
		if p := identities.GetProject(st, f.ProjectID); p != nil && f.EndpointID == a.EndpointID &&
			f.GroupID == a.GroupID {
			out = append(out, resource.ViewProject(r, p))
		}
	}
	return resource.Collection(r, "projects", out), nil
}

// projectEndpoints lists the endpoints that a project is associated with.
func (s *service) projectEndpoints(r *httpapi.Request) (any, error) {
	st, f, err := s.association(r)
	if err != nil {
		return nil, err
	}
	for range identities.EndpointFiltersOf(st, f.ProjectID) {
		return s.endpointList(r, st, identity.EndpointsOfProject(st, f.ProjectID)), nil
	}
	return s.endpointList(r, st, func(*identities.Endpoint) bool { return false }), nil
}

func (s *service) projectGroups(r *httpapi.Request) (any, error) {
	st, f, err := s.association(r)
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for x := range identities.EndpointFiltersOf(st, f.ProjectID) {
		if g := identities.GetEndpointGroup(st, x.GroupID); g != nil {
			out = append(out, viewEndpointGroup(r, g))
		}
	}
	return resource.Collection(r, "endpoint_groups", out), nil
}

func (s *service) checkFilter(r *httpapi.Request) (any, error) {
	st, f, err := s.association(r)
	if err == nil && identities.GetEndpointFilter(st, f) == nil {
		err = httpapi.NotFound("Endpoint %s%s not found in project %s", f.EndpointID, f.GroupID, f.ProjectID)
	}
	return nil, err
}

func (s *service) showFilter(r *httpapi.Request) (any, error) {
	if _, err := s.checkFilter(r); err != nil {
		return nil, err
	}
	v := resource.View{"project_id": r.Vars["project"], "endpoint_group_id": r.Vars["group"]}
	return map[string]any{"project_endpoint_group": v.Link(r, "OS-EP-FILTER", "endpoint_groups", r.Vars["group"],
		"projects", r.Vars["project"])}, nil
}

func (s *service) addFilter(r *httpapi.Request) (any, error) {
	return nil, s.identity.AddEndpointFilter(r.Context(), r.Caller, filterOf(r))
}

func (s *service) removeFilter(r *httpapi.Request) (any, error) {
	return nil, s.identity.RemoveEndpointFilter(r.Context(), r.Caller, filterOf(r))
}

package api

import (
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	httpbody "github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxTags is how many tags a project may have, maxTag the characters of the longest one.
const maxTags, maxTag = 80, 255

func (s *service) tagRoutes() []httpapi.Route {
	const all, one = "/projects/{id}/tags", "/projects/{id}/tags/{tag}"
	manager := func(name string) *policy.Rule {
		return policy.DefineForTarget("identity:"+name, identity.ProjectManager)
	}
	return []httpapi.Route{
		get(all, policy.DefineForTarget("identity:list_project_tags", projectReader), nil, 0, s.listTags),
		get(one, policy.DefineForTarget("identity:get_project_tag", projectReader), nil, http.StatusNoContent,
			s.checkTag),
		{Method: http.MethodPut, Path: all, Rule: manager("update_project_tags"), Body: tagsBody,
			Handler: s.setTags},
		{Method: http.MethodDelete, Path: all, Rule: manager("delete_project_tags"),
			Status: http.StatusNoContent, Handler: s.deleteTags},
		{Method: http.MethodPut, Path: one, Rule: manager("create_project_tag"),
			Status: http.StatusCreated, Handler: s.addTag},
		{Method: http.MethodDelete, Path: one, Rule: manager("delete_project_tag"),
			Status: http.StatusNoContent, Handler: s.deleteTag},
	}
}

func viewTags(r *httpapi.Request, tags []string) any {
	if tags == nil {
		tags = []string{}
	}
	return map[string]any{"tags": tags, "links": map[string]any{"self": r.RootURL() + r.URL.EscapedPath()}}
}

func (s *service) listTags(r *httpapi.Request) (any, error) {
	_, p, err := find(r, findProject)
	if err != nil {
		return nil, err
	}
	return viewTags(r, p.Tags()), nil
}

func errNoTag(tag string) error { return identity.NotFound("project tag", tag) }

func (s *service) checkTag(r *httpapi.Request) (any, error) {
	_, p, err := find(r, findProject)
	if err == nil && !slices.Contains(p.Tags(), r.Vars["tag"]) {
		err = errNoTag(r.Vars["tag"])
	}
	return nil, err
}

// updateTags replaces the tags of the project by those that change returns. verb is for the error
// if the project is immutable.
func (s *service) updateTags(r *httpapi.Request, verb string, change func(tags []string) ([]string, error)) error {
	return s.identity.UpdateTags(r.Context(), r.Caller, r.Route.Rule, structs.ProjectID(r.Vars["id"]), verb, change)
}

func (s *service) setTags(r *httpapi.Request) (any, error) {
	var in struct {
		Tags []string `json:"tags"`
	}
	_ = httpbody.Unmarshal(r.Body, &in) // it matches the schema
	for i, t := range in.Tags {
		in.Tags[i] = strings.TrimSpace(t)
	}
	if err := s.updateTags(r, "update", func([]string) ([]string, error) { return in.Tags, nil }); err != nil {
		return nil, err
	}
	return viewTags(r, in.Tags), nil
}

func (s *service) deleteTags(r *httpapi.Request) (any, error) {
	return nil, s.updateTags(r, "update", func([]string) ([]string, error) { return []string{}, nil })
}

// addTag adds a tag. As in Keystone, it is an error if the project has the tag already.
func (s *service) addTag(r *httpapi.Request) (any, error) {
	tag := r.Vars["tag"]
	err := s.updateTags(r, "create", func(has []string) ([]string, error) {
		switch {
		case strings.ContainsAny(tag, ",/") || utf8.RuneCountInString(tag) > maxTag || strings.TrimSpace(tag) == "":
			return nil, httpapi.BadRequest("invalid tag '%s' (want 1 to %d characters without commas and slashes)",
				tag, maxTag)
		case slices.Contains(has, tag):
			return nil, httpapi.BadRequest("['%s'] has non-unique elements", strings.Join(append(has, tag), "', '"))
		case len(has) >= maxTags:
			return nil, httpapi.BadRequest("the project has %d tags already (at most %d are accepted)", len(has),
				maxTags)
		}
		return append(has, tag), nil
	})
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Location", r.RootURL()+r.URL.EscapedPath())
	return nil, nil
}

func (s *service) deleteTag(r *httpapi.Request) (any, error) {
	return nil, s.updateTags(r, "delete", func(has []string) ([]string, error) {
		i := slices.Index(has, r.Vars["tag"])
		if i < 0 {
			return nil, errNoTag(r.Vars["tag"])
		}
		return slices.Delete(has, i, i+1), nil
	})
}

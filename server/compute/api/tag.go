package api

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) tagRoutes() []httpapi.Route {
	const all, one = "/servers/{server_id}/tags", "/servers/{server_id}/tags/{id}"
	reader := func(verb string) *policy.Rule { return httpapi.ReaderOrAdmin("os_compute_api:os-server-tags:" + verb) }
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Min: 26, Rule: reader("index"), Query: openQuery, Handler: s.listTags},
		{Method: http.MethodPut, Path: all, Min: 26, Rule: compute.RuleReplaceTags, Body: tagsSchema,
			Handler: s.replaceTags},
		{Method: http.MethodDelete, Path: all, Min: 26, Rule: compute.RuleDeleteTags, Status: http.StatusNoContent,
			Handler: do(s.DeleteTags)},
		{Method: http.MethodGet, Path: one, Min: 26, Rule: reader("show"), Query: openQuery,
			Status: http.StatusNoContent, Handler: s.showTag},
		{Method: http.MethodPut, Path: one, Min: 26, Rule: compute.RuleAddTag, Body: noBodySchema, Handler: s.addTag},
		{Method: http.MethodDelete, Path: one, Min: 26, Rule: compute.RuleDeleteTag, Status: http.StatusNoContent,
			Handler: s.deleteTag},
	}
}

var (
	tagsSchema = request.Schema(`{"type": "object", "additionalProperties": false, "required": ["tags"], "properties": {
		"tags": {"type": "array", "maxItems": @maxTags, "items": @tag}}}`)
	noBodySchema = request.Schema(`{"type": "null"}`)
	// openQuery ignores all parameters, at every microversion.
	openQuery = request.Schema(`{"type": "object", "properties": {}}`)
)

func tagsOf(tags []string) map[string]any {
	if tags == nil {
		tags = []string{}
	}
	return map[string]any{"tags": tags}
}

func (s *service) listTags(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	return tagsOf(ins.Tags), nil
}

func (s *service) showTag(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(ins.Tags, r.Vars["id"]) {
		return nil, httpapi.NotFound("Server %s has no tag '%s'", ins.ID, r.Vars["id"])
	}
	return nil, nil
}

func (s *service) replaceTags(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Tags []string `json:"tags"`
	}](r)
	if err != nil {
		return nil, err
	}
	tags, err := s.ReplaceTags(r.Context(), r.Caller, instanceID(r), body.Tags)
	if err != nil {
		return nil, err
	}
	return tagsOf(tags), nil
}

// addTag answers 201 with the URL of a new tag, or 204 if the instance has the tag.
func (s *service) addTag(r *httpapi.Request) (any, error) {
	tag := r.Vars["id"]
	if err := checkTag(tag); err != nil {
		if _, _, gone := s.instance(r); gone != nil {
			return nil, gone
		}
		return nil, err
	}
	added, err := s.AddTag(r.Context(), r.Caller, instanceID(r), tag)
	if err != nil {
		return nil, err
	}
	if !added {
		return httpapi.Reply{Status: http.StatusNoContent}, nil
	}
	r.Writer.Header().Set("Location", r.Self("servers", r.Vars["server_id"], "tags", url.PathEscape(tag)))
	return httpapi.Reply{Status: http.StatusCreated}, nil
}

// checkTag applies the rules that schemas have for tags to a tag in the path.
func checkTag(tag string) error {
	why := ""
	switch {
	case strings.ContainsAny(tag, ",/"):
		why = fmt.Sprintf("'%s' does not match '%s'", tag, compute.TagPattern)
	case utf8.RuneCountInString(tag) > compute.MaxTagLength:
		why = fmt.Sprintf("'%s' is too long", tag)
	default:
		return nil
	}
	return httpapi.BadRequest("Tag '%s' is invalid. It must be a non empty string without characters '/' and ','. "+
		"Validation error message: %s", tag, why)
}

func (s *service) deleteTag(r *httpapi.Request) (any, error) {
	return nil, s.DeleteTag(r.Context(), r.Caller, instanceID(r), r.Vars["id"])
}

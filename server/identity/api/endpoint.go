package api

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
)

const endpointProperties = `{"enabled": {"type": "boolean"}, "interface": {"type": "string", "enum": ["admin", "internal", "public"]}, "region_id": {"type": ["string", "null"]},
	"region": {"type": ["string", "null"]}, "service_id": {"type": "string"}, "url": {"type": "string", "minLength": 0, "maxLength": 225, "pattern": "^[a-zA-Z0-9+.-]+:.+"},
	"name": {"type": "string"}, "description": {"type": ["string", "null"]}}`

var (
	endpointCreateSchema = object("endpoint", endpointProperties, `"required": ["interface", "service_id", "url"], `)
	endpointUpdateSchema = object("endpoint", endpointProperties, `"minProperties": 1, `)
)

func (s *service) endpointRoutes() []httpapi.Route {
	const list, one = "/endpoints", "/endpoints/{id}"
	return []httpapi.Route{
		get(list, defineRule("list_endpoints", identity.AdminOrReader), nil, 0, s.listEndpoints),
		get(one, defineRule("get_endpoint", identity.AdminOrReader), nil, 0, s.showEndpoint),
		write(http.MethodPost, list, identity.RuleCreateEndpoint, endpointCreateSchema,
			http.StatusCreated,
			s.createEndpoint),
		write(http.MethodPatch, one, identity.RuleUpdateEndpoint, endpointUpdateSchema, 0,
			s.updateEndpoint),
		write(http.MethodDelete, one, identity.RuleDeleteEndpoint, nil, http.StatusNoContent,
			s.deleteEndpoint),
	}
}

// endpoints returns all endpoints, with the URLs by which the client of the request reaches this
// cloud.
func (s *service) endpoints(r *httpapi.Request) func(state.Reader) []*identities.Endpoint {
	return func(st state.Reader) []*identities.Endpoint {
		return identity.Endpoints(st, s.identity.Endpoints, r.RootURL())
	}
}

func viewEndpoint(r *httpapi.Request, x *identities.Endpoint) resource.View {
	v := resource.NewView(x.Extra)
	v["id"], v["interface"], v["service_id"], v["url"], v["enabled"] = x.ID, x.Interface, x.ServiceID, x.URL, x.Enabled
	v["region"], v["region_id"] = resource.OrNull(x.RegionID), resource.OrNull(x.RegionID)
	return v.Link(r, "endpoints", x.ID)
}

func (s *service) listEndpoints(r *httpapi.Request) (any, error) {
	return resource.List(r, "endpoints", s.endpoints(r), viewEndpoint, "interface", "service_id", "region_id")
}

func (s *service) showEndpoint(r *httpapi.Request) (any, error) {
	return resource.Show(r, "endpoint", func(st state.Reader) (*identities.Endpoint, error) {
		return s.identity.FindEndpoint(st, r.RootURL(), r.Vars["id"])
	}, viewEndpoint)
}

// placeholders matches $(project_id)s and its like in an endpoint's URL.
var placeholders = regexp.MustCompile(`[$%]\(([^)]*)\)(s?)`)

// checkURL returns an error if a URL has unknown placeholders (keystone/common/utils.py,
// check_endpoint_url).
func checkURL(url string) error {
	for _, m := range placeholders.FindAllStringSubmatch(url, -1) {
		if !slices.Contains([]string{"project_id", "tenant_id", "user_id"}, m[1]) || m[2] != "s" {
			return httpapi.BadRequest("Cannot create an endpoint with an invalid URL: %s.", url)
		}
	}
	if rest := placeholders.ReplaceAllString(url, ""); strings.Contains(rest, "$(") || strings.Contains(rest, "%(") {
		return httpapi.BadRequest("Cannot create an endpoint with an invalid URL: %s.", url)
	}
	return nil
}

// endpointChange returns the change that the body describes. As in Keystone, a region that is given
// by region, the old name of region_id, is created if necessary.
func endpointChange(r *httpapi.Request) (identity.EndpointChange, error) {
	body, err := resource.Body(r, "endpoint")
	_, byID := body["region_id"]
	_, byName := body["region"]
	return identity.EndpointChange{CreateRegion: byName && !byID,
		Apply: func(x *identities.Endpoint) error { return applyEndpoint(r, x, body) }}, err
}

// applyEndpoint sets the values of a body in an endpoint.
func applyEndpoint(r *httpapi.Request, x *identities.Endpoint, body map[string]json.RawMessage) error {
	var in struct {
		Interface *string `json:"interface"`
		ServiceID *string `json:"service_id"`
		RegionID  *string `json:"region_id"`
		Region    *string `json:"region"`
		URL       *string `json:"url"`
		Enabled   *bool   `json:"enabled"`
	}
	if err := resource.Decode(r, "endpoint", &in); err != nil {
		return err
	}
	set(&x.Interface, in.Interface, in.Interface != nil)
	set(&x.ServiceID, in.ServiceID, in.ServiceID != nil)
	set(&x.URL, in.URL, in.URL != nil)
	if in.Enabled != nil {
		x.Enabled = *in.Enabled
	}
	if _, present := body["region"]; present {
		set(&x.RegionID, in.Region, true)
	}
	if _, present := body["region_id"]; present {
		set(&x.RegionID, in.RegionID, true)
	}
	if in.URL != nil {
		if err := checkURL(x.URL); err != nil {
			return err
		}
	}
	var err error
	x.Extra, err = resource.ExtraOf(x.Extra, body, "id", "interface", "service_id", "region_id", "region", "url",
		"enabled")
	return err
}

func (s *service) createEndpoint(r *httpapi.Request) (any, error) {
	values, err := endpointChange(r)
	if err != nil {
		return nil, err
	}
	x, err := s.identity.CreateEndpoint(r.Context(), r.Caller, values)
	if err != nil {
		return nil, err
	}
	return map[string]any{"endpoint": viewEndpoint(r, x)}, nil
}

func (s *service) updateEndpoint(r *httpapi.Request) (any, error) {
	change, err := endpointChange(r)
	if err != nil {
		return nil, err
	}
	x, err := s.identity.UpdateEndpoint(r.Context(), r.Caller, r.RootURL(), r.Vars["id"], change)
	if err != nil {
		return nil, err
	}
	return map[string]any{"endpoint": viewEndpoint(r, x)}, nil
}

func (s *service) deleteEndpoint(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteEndpoint(r.Context(), r.Caller, r.Vars["id"])
}

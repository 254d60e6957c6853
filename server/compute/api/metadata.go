package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) metadataRoutes() []httpapi.Route {
	const all, one = "/servers/{server_id}/metadata", "/servers/{server_id}/metadata/{id}"
	reader := func(verb string) *policy.Rule { return httpapi.ReaderOrAdmin("os_compute_api:server-metadata:" + verb) }
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: reader("index"), Query: request.NoQuery, Handler: s.listMetadata},
		{Method: http.MethodPost, Path: all, Rule: compute.RuleCreateMetadata, Body: metadataSchema,
			Handler: s.setMetadata(false)},
		{Method: http.MethodPut, Path: all, Rule: compute.RuleReplaceMetadata, Body: metadataSchema,
			Handler: s.setMetadata(true)},
		{Method: http.MethodGet, Path: one, Rule: reader("show"), Query: request.NoQuery, Handler: s.showMetadata},
		{Method: http.MethodPut, Path: one, Rule: compute.RuleUpdateMetadata, Body: metadataItemSchema,
			Handler: s.setMetadataItem},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDeleteMetadata, Status: http.StatusNoContent,
			Handler: s.deleteMetadataItem},
	}
}

const metadataFields = `"patternProperties": {@metadataKey: @text255}, "additionalProperties": false`

var (
	metadataSchema = request.Schema(
		`{"type": "object", "additionalProperties": false, "required": ["metadata"], "properties": {
		"metadata": {"type": "object", ` + metadataFields + `}}}`)
	metadataItemSchema = request.Schema(
		`{"type": "object", "additionalProperties": false, "required": ["meta"], "properties": {
		"meta": {"type": "object", "minProperties": 1, "maxProperties": 1, ` + metadataFields + `}}}`)
)

func metadataOf(m map[string]string) map[string]any {
	if m == nil {
		m = map[string]string{}
	}
	return map[string]any{"metadata": m}
}

func (s *service) listMetadata(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	return metadataOf(ins.Metadata), nil
}

func (s *service) showMetadata(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	v, ok := ins.Metadata[r.Vars["id"]]
	if !ok {
		return nil, httpapi.NotFound("Metadata item was not found")
	}
	return map[string]any{"meta": map[string]string{r.Vars["id"]: v}}, nil
}

func (s *service) setMetadata(replace bool) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		body, err := body.Decode[struct {
			Metadata map[string]string `json:"metadata"`
		}](r)
		if err != nil {
			return nil, err
		}
		after, err := s.SetMetadata(r.Context(), r.Caller, r.Route.Rule, instanceID(r), body.Metadata, replace)
		if err != nil {
			return nil, err
		}
		return metadataOf(after), nil
	}
}

func (s *service) setMetadataItem(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Meta map[string]string `json:"meta"`
	}](r)
	if err != nil {
		return nil, err
	}
	if _, ok := body.Meta[r.Vars["id"]]; !ok {
		return nil, httpapi.BadRequest("Request body and URI mismatch")
	}
	if _, err := s.SetMetadata(r.Context(), r.Caller, r.Route.Rule, instanceID(r), body.Meta, false); err != nil {
		return nil, err
	}
	return map[string]any{"meta": body.Meta}, nil
}

func (s *service) deleteMetadataItem(r *httpapi.Request) (any, error) {
	return nil, s.DeleteMetadata(r.Context(), r.Caller, instanceID(r), r.Vars["id"])
}

package api

// This file serves Keystone's unified limits, which override a registered limit for a project or a
// domain. Compute and Image read the limits of their own resources.

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) limitRoutes() []httpapi.Route {
	const list, one = "/limits", "/limits/{limit}"
	return []httpapi.Route{
		get("/limits/model", defineRule("get_limit_model", ""), nil, 0, limitModel),
		get(list, defineRule("list_limits", ""), nil, 0, s.listLimits),
		get(one, policy.DefineForTarget("identity:get_limit", identity.AdminOrReader+" or "+
			"(domain_id:%(target.limit.domain.id)s or domain_id:%(target.limit.project.domain_id)s) or "+
			"(project_id:%(target.limit.project_id)s and not None:%(target.limit.project_id)s)"), nil, 0, s.showLimit),
		write(http.MethodPost, list, identity.RuleCreateLimits, limitCreateSchema, http.StatusCreated,
			s.createLimits),
		write(http.MethodPatch, one, identity.RuleUpdateLimit, limitUpdateSchema, 0, s.updateLimit),
		write(http.MethodDelete, one, identity.RuleDeleteLimit, nil, http.StatusNoContent,
			s.deleteLimit),
	}
}

const (
	number         = `{"type": "integer", "minimum": -1, "maximum": 2147483647}`
	name           = `{"type": "string", "minLength": 1, "maxLength": 255, "pattern": "[\\S]+"}`
	regionProperty = `{"type": ["string", "null"], "maxLength": 255}`
	nullableText   = `{"type": ["string", "null"]}`
	id             = `{"type": ["string", "null"], "maxLength": 64, "pattern": "^[a-zA-Z0-9-]+$"}`
)

var (
	limitCreateSchema = schema.Must(
		`{"type": "object", "required": ["limits"], "additionalProperties": false, "properties": {"limits": {"type": "array", "minItems": 1, "items":
		{"type": "object", "additionalProperties": false, "required": ["service_id", "resource_name", "resource_limit"], "oneOf": [{"required": ["project_id"]}, {"required": ["domain_id"]}],
		"properties": {"service_id": {"type": "string"}, "region_id": ` + regionProperty + `, "resource_name": ` +
			name + `, "resource_limit": ` + number + `, "description": ` + nullableText + `,
		"project_id": ` + id + `, "domain_id": ` + id + `}}}}}`)
	limitUpdateSchema = schema.Must(
		`{"type": "object", "required": ["limit"], "additionalProperties": false, "properties": {"limit": {"type": "object", "additionalProperties": false,
		"properties": {"resource_limit": ` + number + `, "description": ` + nullableText + `}}}}`)
	registerSchema = schema.Must(
		`{"type": "object", "required": ["registered_limits"], "additionalProperties": false, "properties": {"registered_limits": {"type": "array", "minItems": 1, "items":
		{"type": "object", "additionalProperties": false, "required": ["service_id", "resource_name", "default_limit"],
		"properties": ` + registered + `}}}}`)
	reregisterSchema = schema.Must(
		`{"type": "object", "required": ["registered_limit"], "additionalProperties": false, "properties": {"registered_limit": {"type": "object",
		"additionalProperties": false, "properties": ` + registered + `}}}`)
)

const registered = `{"service_id": {"type": "string"}, "region_id": ` + regionProperty + `, "resource_name": ` + name +
	`, "default_limit": ` + number + `, "description": ` + nullableText + `}`

// limitModel describes how limits are enforced: each project on its own.
func limitModel(*httpapi.Request) (any, error) {
	return map[string]any{"model": map[string]any{
		"name": "flat", "description": "Limit enforcement and validation does not take project hierarchy into " +
			"consideration."}}, nil
}

func viewLimit(r *httpapi.Request, st state.Reader, l *identities.Limit) resource.View {
	v := resource.View{"id": l.ID, "project_id": resource.OrNull(string(l.ProjectID)),
		"domain_id": resource.OrNull(string(l.DomainID)), "resource_limit": l.Value,
		"description": resource.OrNull(l.Description)}
	if of := identities.GetRegisteredLimit(st, l.RegisteredID); of != nil {
		v["service_id"], v["region_id"], v["resource_name"] = of.ServiceID, resource.OrNull(of.RegionID), of.Resource
	}
	return v.Link(r, "limits", l.ID)
}

// listLimits lists all limits for administrators, services and system tokens. With a token for a
// domain it lists the limits of that domain and its projects, else those of the token's project.
func (s *service) listLimits(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	t, out := r.Token, []resource.View{}
	all := t.System || t.DomainID == "" && (t.Has("admin") || t.Has("service"))
	for l := range identities.Limits(st) {
		visible := all || t.ProjectID != "" && l.ProjectID == t.ProjectID
		if t.DomainID != "" {
			p := identities.GetProject(st, l.ProjectID)
			visible = visible || l.DomainID == t.DomainID || p != nil && p.DomainID == t.DomainID
		}
		if v := viewLimit(r, st, l); visible && resource.Matches(r, v, "service_id", "region_id", "resource_name",
			"project_id", "domain_id") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "limits", out), nil
}

func (s *service) showLimit(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	l := identities.GetLimit(st, r.Vars["limit"])
	target := policy.Target{}
	if l != nil {
		target.Attributes = map[string]string{"target.limit.project_id": string(l.ProjectID)}
		if p := identities.GetProject(st, l.ProjectID); p != nil {
			target.Attributes["target.limit.project.domain_id"] = string(p.DomainID)
		}
		if l.DomainID != "" {
			target.Attributes["target.limit.domain.id"] = string(l.DomainID)
		}
	}
	if err := r.Authorize(r.Route.Rule, target); err != nil {
		return nil, err
	}
	if l, err = identity.FindLimit(st, r.Vars["limit"]); err != nil {
		return nil, err
	}
	return map[string]any{"limit": viewLimit(r, st, l)}, nil
}

func (s *service) createLimits(r *httpapi.Request) (any, error) {
	var in struct {
		Limits []struct {
			ServiceID   string            `json:"service_id"`
			RegionID    string            `json:"region_id"`
			Resource    string            `json:"resource_name"`
			Value       int64             `json:"resource_limit"`
			Description string            `json:"description"`
			ProjectID   structs.ProjectID `json:"project_id"`
			DomainID    structs.DomainID  `json:"domain_id"`
		} `json:"limits"`
	}
	if err := decode(r, &in); err != nil {
		return nil, err
	}
	values := make([]identity.NewLimit, len(in.Limits))
	for i, l := range in.Limits {
		values[i] = identity.NewLimit(l)
	}
	limits, err := s.identity.CreateLimits(r.Context(), r.Caller, values)
	if err != nil {
		return nil, err
	}
	st, out := r.Core.Stale(), []resource.View{} // not older than the state that the service has checked
	for i := range limits {
		out = append(out, viewLimit(r, st, &limits[i]))
	}
	return map[string]any{"limits": out}, nil
}

func (s *service) updateLimit(r *httpapi.Request) (any, error) {
	var in struct {
		Value       *int64  `json:"resource_limit"`
		Description *string `json:"description"`
	}
	if err := resource.Decode(r, "limit", &in); err != nil {
		return nil, err
	}
	l, err := s.identity.UpdateLimit(r.Context(), r.Caller, r.Vars["limit"], func(l *identities.Limit) {
		if in.Value != nil {
			l.Value = *in.Value
		}
		if in.Description != nil {
			l.Description = *in.Description
		}
	})
	if err != nil {
		return nil, err
	}
	return map[string]any{"limit": viewLimit(r, r.Core.Stale(), l)}, nil
}

func (s *service) deleteLimit(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteLimit(r.Context(), r.Caller, r.Vars["limit"])
}

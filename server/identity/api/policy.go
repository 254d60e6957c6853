package api

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
)

const policyProperties = `{"blob": {"type": ["string", "object"]}, "type": {"type": "string", "maxLength": 255}}`

var (
	policyCreateSchema = object("policy", policyProperties, `"required": ["blob", "type"], `)
	policyUpdateSchema = object("policy", policyProperties, `"minProperties": 1, `)
)

func (s *service) policyRoutes() []httpapi.Route {
	const list, one = "/policies", "/policies/{id}"
	return []httpapi.Route{
		get(list, defineRule("list_policies", identity.AdminOrReader), nil, 0, s.listPolicies),
		get(one, defineRule("get_policy", identity.AdminOrReader), nil, 0, s.showPolicy),
		write(http.MethodPost, list, identity.RuleCreatePolicy, policyCreateSchema,
			http.StatusCreated,
			s.createPolicy),
		write(http.MethodPatch, one, identity.RuleUpdatePolicy, policyUpdateSchema, 0,
			s.updatePolicy),
		write(http.MethodDelete, one, identity.RuleDeletePolicy, nil, http.StatusNoContent,
			s.deletePolicy),
	}
}

func viewPolicy(r *httpapi.Request, x *identities.IdentityPolicy) resource.View {
	v := resource.NewView(x.Extra)
	v["id"], v["type"], v["blob"] = x.ID, x.Type, json.RawMessage(x.Blob)
	return v.Link(r, "policies", x.ID)
}

func (s *service) listPolicies(r *httpapi.Request) (any, error) {
	return resource.List(r, "policies", func(st state.Reader) []*identities.IdentityPolicy {
		return slices.Collect(identities.IdentityPolicies(st))
	}, viewPolicy, "type")
}

func (s *service) showPolicy(r *httpapi.Request) (any, error) {
	return resource.Show(r, "policy", findByPath(r, identity.FindPolicy), viewPolicy)
}

// applyPolicy sets the values of the body in a policy.
func applyPolicy(r *httpapi.Request, x *identities.IdentityPolicy) error {
	var in struct {
		Type *string         `json:"type"`
		Blob json.RawMessage `json:"blob"`
	}
	if err := resource.Decode(r, "policy", &in); err != nil {
		return err
	}
	body, err := resource.Body(r, "policy")
	if err != nil {
		return err
	}
	set(&x.Type, in.Type, in.Type != nil)
	if len(in.Blob) > 0 {
		x.Blob = in.Blob
	}
	x.Extra, err = resource.ExtraOf(x.Extra, body, "id", "type", "blob")
	return err
}

func (s *service) createPolicy(r *httpapi.Request) (any, error) {
	x, err := s.identity.CreatePolicy(r.Context(), r.Caller,
		func(x *identities.IdentityPolicy) error { return applyPolicy(r, x) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"policy": viewPolicy(r, x)}, nil
}

func (s *service) updatePolicy(r *httpapi.Request) (any, error) {
	x, err := s.identity.UpdatePolicy(r.Context(), r.Caller, r.Vars["id"],
		func(x *identities.IdentityPolicy) error { return applyPolicy(r, x) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"policy": viewPolicy(r, x)}, nil
}

func (s *service) deletePolicy(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeletePolicy(r.Context(), r.Caller, r.Vars["id"])
}

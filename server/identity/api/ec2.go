package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	httpbody "github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) ec2Routes() []httpapi.Route {
	const list, one = "/users/{user}/credentials/OS-EC2", "/users/{user}/credentials/OS-EC2/{access}"
	const serviceOrAdmin = identity.Admin + " or rule:service_role"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:ec2_list_credentials", identity.AdminOrReader+" or rule:owner"), nil,
			0, listEC2),
		get(one, policy.DefineForTarget("identity:ec2_get_credential",
			identity.AdminOrReader+" or "+identity.OfCredentialOwner), nil, 0, showEC2),
		{Method: http.MethodPost, Path: list, Rule: identity.RuleCreateEC2Credential, Body: ec2Create,
			Status: http.StatusCreated, Handler: s.createEC2},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteEC2Credential, Status: http.StatusNoContent,
			Handler: s.deleteEC2},
		{Method: http.MethodPost, Path: "/ec2tokens",
			Rule:    policy.Define("identity:ec2tokens_validate", serviceOrAdmin),
			Handler: s.ec2Token},
		{Method: http.MethodPost, Path: "/s3tokens", Rule: policy.Define("identity:s3tokens_validate", serviceOrAdmin),
			Handler: s.s3Token},
	}
}

func viewEC2(r *httpapi.Request, c *identities.Credential) resource.View {
	k := identity.EC2KeysOf(c)
	v := resource.View{"user_id": string(c.UserID), "tenant_id": resource.OrNull(string(c.ProjectID)),
		"access": k.Access, "secret": k.Secret, "trust_id": resource.OrNull(c.TrustID)}
	return v.Link(r, "users", string(c.UserID), "credentials", "OS-EC2", k.Access)
}

func listEC2(r *httpapi.Request) (any, error) {
	id := structs.UserID(r.Vars["user"])
	if err := r.Authorize(r.Route.Rule, policy.Target{UserID: id}); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	if identities.GetUser(st, id) == nil {
		return nil, identity.NotFound("user", id)
	}
	out := []resource.View{}
	for c := range identities.CredentialsOfUser(st, id) {
		if identity.IsEC2(c) && identity.CheckDelegation(r.Caller, c) == nil {
			out = append(out, viewEC2(r, c))
		}
	}
	return resource.Collection(r, "credentials", out), nil
}

func (s *service) createEC2(r *httpapi.Request) (any, error) {
	var in struct {
		TenantID structs.ProjectID `json:"tenant_id"`
	}
	if err := httpbody.Unmarshal(r.Body, &in); err != nil {
		return nil, identity.Missing("tenant_id", "request body")
	}
	c, err := s.identity.CreateEC2Credential(r.Context(), r.Caller, structs.UserID(r.Vars["user"]), in.TenantID)
	if err != nil {
		return nil, err
	}
	return map[string]any{"credential": viewEC2(r, c)}, nil
}

func showEC2(r *httpapi.Request) (any, error) {
	return resource.Show(r, "credential", func(st state.Reader) (*identities.Credential, error) {
		return identity.FindEC2Credential(st, r.Caller, r.Route.Rule, structs.UserID(r.Vars["user"]), r.Vars["access"])
	}, viewEC2)
}

func (s *service) deleteEC2(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteEC2Credential(r.Context(), r.Caller, structs.UserID(r.Vars["user"]), r.Vars["access"])
}

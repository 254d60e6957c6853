package api

import (
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

type accessRule struct {
	ID      string `json:"id"`
	Service string `json:"service"`
	Method  string `json:"method"`
	Path    string `json:"path"`
}

func (s *service) appCredRoutes() []httpapi.Route {
	const list, one = "/users/{user}/application_credentials", "/users/{user}/application_credentials/{id}"
	const reader = identity.AdminOrReader + " or rule:owner"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_application_credentials", reader), nil, 0, listAppCreds),
		get(one, policy.DefineForTarget("identity:get_application_credential", reader), nil, 0, showAppCred),
		{Method: http.MethodPost, Path: list, Rule: identity.RuleCreateApplicationCredential, Body: appCredCreate,
			Status: http.StatusCreated, Handler: s.createAppCred},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteApplicationCredential,
			Status: http.StatusNoContent, Handler: s.deleteAppCred},
	}
}

func viewApplicationCredential(r *httpapi.Request, st state.Reader, c *identities.ApplicationCredential) resource.View {
	roles, rules := []resource.View{}, []resource.View{}
	for _, id := range c.RoleIDs {
		if x := identities.GetRole(st, id); x != nil {
			v := resource.ViewRole(r, x)
			roles = append(roles, resource.View{"id": v["id"], "name": v["name"], "domain_id": v["domain_id"],
				"description": v["description"], "options": v["options"]})
		}
	}
	for _, id := range c.AccessRules {
		if x := identities.GetAccessRule(st, id); x != nil {
			rules = append(rules, resource.View{"id": x.ID, "service": x.Service, "method": x.Method, "path": x.Path})
		}
	}
	v := resource.View{"id": c.ID, "name": c.Name, "description": resource.OrNull(c.Description),
		"user_id": string(c.UserID), "project_id": string(c.ProjectID), "roles": roles,
		"unrestricted": c.Unrestricted, "expires_at": nil, "system": nil}
	if !c.ExpiresAt.IsZero() {
		v["expires_at"] = c.ExpiresAt.Time().Format("2006-01-02T15:04:05.000000") // without Z, as in Keystone
	}
	if len(rules) > 0 {
		v["access_rules"] = rules
	}
	return v.Link(r, "users", string(c.UserID), "application_credentials", c.ID)
}

func listAppCreds(r *httpapi.Request) (any, error) {
	id := structs.UserID(r.Vars["user"])
	if err := r.Authorize(r.Route.Rule, policy.Target{UserID: id}); err != nil {
		return nil, err
	}
	if err := identity.CheckNoTrust(r.Caller); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for c := range identities.ApplicationCredentialsOfUser(st, id) {
		if v := viewApplicationCredential(r, st, c); resource.Matches(r, v, "name") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "application_credentials", out), nil
}

func showAppCred(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	c, err := identity.FindApplicationCredential(st, r.Caller, r.Route.Rule, structs.UserID(r.Vars["user"]),
		r.Vars["id"])
	if err != nil {
		return nil, err
	}
	return map[string]any{"application_credential": viewApplicationCredential(r, st, c)}, nil
}

func (s *service) deleteAppCred(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteApplicationCredential(r.Context(), r.Caller, structs.UserID(r.Vars["user"]),
		r.Vars["id"])
}

// appCredRequest is an application credential in the body of a request.
type appCredRequest struct {
	Name         string             `json:"name"`
	Description  string             `json:"description"`
	Secret       string             `json:"secret"`
	ExpiresAt    *string            `json:"expires_at"`
	Unrestricted bool               `json:"unrestricted"`
	Roles        []identity.RoleRef `json:"roles"`
	AccessRules  []accessRule       `json:"access_rules"`
}

// createAppCred creates an application credential. Only its response contains the secret.
func (s *service) createAppCred(r *httpapi.Request) (any, error) {
	var in appCredRequest
	err := resource.Decode(r, "application_credential", &in)
	if err != nil {
		return nil, err
	}
	values := &identity.NewApplicationCredential{Name: in.Name, Description: in.Description, Secret: in.Secret,
		Roles: in.Roles, Unrestricted: in.Unrestricted}
	if values.ExpiresAt, err = parseExpiry(in.ExpiresAt); err != nil {
		return nil, err
	}
	for _, a := range in.AccessRules {
		values.AccessRules = append(values.AccessRules, identities.AccessRule{ID: a.ID, Service: a.Service,
			Method: a.Method, Path: a.Path})
	}
	c, secret, err := s.identity.CreateApplicationCredential(r.Context(), r.Caller, structs.UserID(r.Vars["user"]),
		values)
	if err != nil {
		return nil, err
	}
	st, err := resource.Read(r) // has the access rules that were created
	if err != nil {
		return nil, err
	}
	v := viewApplicationCredential(r, st, c)
	v["secret"] = secret
	return map[string]any{"application_credential": v}, nil
}

// parseExpiry parses the time at which an object expires, 0 for never. Keystone takes every time as
// UTC.
func parseExpiry(text *string) (structs.Time, error) {
	if text == nil || *text == "" {
		return 0, nil
	}
	at, err := schema.ParseTime(*text)
	if err != nil {
		return 0, httpapi.BadRequest("Timestamp not in expected format.%s", identity.Malformed)
	}
	return structs.TimeOf(at.Truncate(time.Microsecond)), nil
}

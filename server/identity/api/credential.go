package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var ruleGetCredential = policy.DefineForTarget("identity:get_credential",
	identity.AdminOrReader+" or "+identity.OfCredentialOwner)

func (s *service) credentialRoutes() []httpapi.Route {
	const list, one = "/credentials", "/credentials/{id}"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_credentials",
			identity.AdminOrReader+" or "+identity.OfCredentialOwner), nil, 0, listCredentials),
		get(one, ruleGetCredential, nil, 0, showCredential),
		{Method: http.MethodPost, Path: list, Rule: identity.RuleCreateCredential, Body: credentialCreate,
			Status: http.StatusCreated, Handler: s.createCredential},
		{Method: http.MethodPatch, Path: one, Rule: identity.RuleUpdateCredential, Body: credentialUpdate,
			Handler: s.updateCredential},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteCredential, Status: http.StatusNoContent,
			Handler: s.deleteCredential},
	}
}

func viewCredential(r *httpapi.Request, c *identities.Credential) resource.View {
	v := resource.NewView(c.Extra)
	v["id"], v["user_id"], v["project_id"], v["type"], v["blob"] = c.ID, string(c.UserID),
		resource.OrNull(string(c.ProjectID)), c.Type, c.Blob
	return v.Link(r, "credentials", c.ID)
}

// listCredentials lists the credentials that the caller may see.
func listCredentials(r *httpapi.Request) (any, error) {
	target := policy.Target{}
	if !r.Token.System {
		target = identity.NewTarget("target.credential.user_id", string(r.Token.UserID))
	}
	if err := r.Authorize(r.Route.Rule, target); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for c := range identities.Credentials(st) {
		if v := viewCredential(r, c); r.Can(ruleGetCredential, identity.CredentialTarget(c)) &&
			identity.CheckDelegation(r.Caller, c) == nil && resource.Matches(r, v, "user_id", "type") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "credentials", out), nil
}

func showCredential(r *httpapi.Request) (any, error) {
	return resource.Show(r, "credential", func(st state.Reader) (*identities.Credential, error) {
		return identity.FindCredential(st, r.Caller, r.Route.Rule, r.Vars["id"])
	}, viewCredential)
}

// applyCredential sets the values of a body in a credential.
func applyCredential(c *identities.Credential, f fields) error {
	if f.has("blob") {
		c.Blob = f.text("blob")
	}
	if _, present := f["project_id"]; present {
		c.ProjectID = structs.ProjectID(f.text("project_id"))
	}
	if f.has("type") {
		c.Type = f.text("type")
	}
	if f.has("user_id") {
		c.UserID = structs.UserID(f.text("user_id"))
	}
	var err error
	c.Extra, err = resource.ExtraOf(c.Extra, f, "id", "blob", "project_id", "type", "user_id")
	return err
}

func (s *service) createCredential(r *httpapi.Request) (any, error) {
	f, err := body(r, "credential")
	if err != nil {
		return nil, err
	}
	c, err := s.identity.CreateCredential(r.Context(), r.Caller, structs.UserID(f.text("user_id")),
		func(c *identities.Credential) error { return applyCredential(c, f) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"credential": viewCredential(r, c)}, nil
}

func (s *service) updateCredential(r *httpapi.Request) (any, error) {
	f, err := body(r, "credential")
	if err != nil {
		return nil, err
	}
	c, err := s.identity.UpdateCredential(r.Context(), r.Caller, r.Vars["id"], func(c *identities.Credential) error {
		if _, present := f["id"]; present && f.text("id") != c.ID {
			return httpapi.BadRequest("Cannot change credential ID")
		}
		return applyCredential(c, f)
	})
	if err != nil {
		return nil, err
	}
	return map[string]any{"credential": viewCredential(r, c)}, nil
}

func (s *service) deleteCredential(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteCredential(r.Context(), r.Caller, r.Vars["id"])
}

package api

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	httpbody "github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

const receiptHeader = "Openstack-Auth-Receipt"

// login answers POST /auth/tokens with a token, or with a receipt if the user's multi-factor rules
// require further methods.
func (s *service) login(r *httpapi.Request) (any, error) {
	req, err := parseLogin(r.Body)
	if err != nil {
		return nil, err
	}
	req.Receipt, req.CutOff = r.Header.Get(receiptHeader), r.CutOff
	issued, err := s.tokens.Login(r.Context(), req)
	var partial *token.PartialLoginError
	switch {
	case errors.As(err, &partial):
		return partialLoginReply(r, partial), nil
	case err != nil:
		r.Account = req.Account(r.Core.Stale())
		return nil, err
	}
	return s.issuedReply(r, issued), nil
}

// partialLoginReply returns the 401 that has the receipt and the methods that are still possible.
func partialLoginReply(r *httpapi.Request, e *token.PartialLoginError) httpapi.Reply {
	h := r.Writer.Header()
	h.Set(receiptHeader, e.Receipt)
	h.Add("Vary", "X-Auth-Token")
	return httpapi.Reply{Status: http.StatusUnauthorized, Body: map[string]any{
		"receipt": map[string]any{"methods": e.Methods, "expires_at": resource.Time(e.ExpiresAt),
			"issued_at": resource.Time(e.IssuedAt),
			"user":      inDomain{string(e.User.ID), e.User.Name, domainReference(e.State, e.User.DomainID)}},
		"required_auth_methods": e.Required,
	}}
}

// loginBody is the body of POST /auth/tokens. Every method has an object of its own in Identity.
type loginBody struct {
	Auth *struct {
		Identity map[string]json.RawMessage `json:"identity"`
		Scope    json.RawMessage            `json:"scope"`
	} `json:"auth"`
}

// parseLogin decodes the body of POST /auth/tokens. It does so without a schema, because the errors
// of schemas quote the invalid value, which could be a password.
func parseLogin(text []byte) (*token.LoginRequest, error) {
	var in loginBody
	if err := httpbody.Unmarshal(text, &in); err != nil {
		return nil,
			httpapi.BadRequest("the body is no authentication request: a field is missing or has the wrong type")
	}
	if in.Auth == nil {
		return nil, identity.Missing("auth", "request body")
	}
	methods, err := parseMethods(in.Auth.Identity)
	if err != nil {
		return nil, err
	}
	req := &token.LoginRequest{}
	if err := parseScope(in.Auth.Scope, &req.Scope); err != nil {
		return nil, err
	}
	for _, method := range methods {
		if err := parseMethod(req, method, in.Auth.Identity[method]); err != nil {
			return nil, err
		}
	}
	return req, nil
}

// parseMethods returns the names of the authentication methods, all of which are known and have an
// object in parts, which is auth.identity.
func parseMethods(parts map[string]json.RawMessage) ([]string, error) {
	var methods []string
	if raw, ok := parts["methods"]; ok {
		if err := json.Unmarshal(raw, &methods); err != nil {
			return nil, httpapi.BadRequest("the body is no authentication request: methods is a list of names")
		}
	}
	switch {
	case methods == nil:
		return nil, identity.Missing("methods", "auth.identity")
	case len(methods) == 0:
		return nil, errUnauthorized
	}
	unsupported := false
	for _, method := range methods {
		if !slices.Contains([]string{"password", "token", "totp", "application_credential"}, method) {
			unsupported = true
		} else if _, ok := parts[method]; !ok {
			return nil, identity.Missing(method, "identity")
		}
	}
	if unsupported {
		return nil, structs.Errorf(structs.KindUnauthorized, "Attempted to authenticate with an unsupported method.")
	}
	return methods, nil
}

// parseMethod decodes the object of an authentication method into the request.
func parseMethod(req *token.LoginRequest, method string, raw json.RawMessage) error {
	var in struct {
		token.Ref        // id of a token or application credential, name of the latter
		Secret    string `json:"secret"`
		User      *struct {
			token.Ref
			Password string `json:"password"`
			Passcode string `json:"passcode"`
		} `json:"user"`
	}
	if err := httpbody.Unmarshal(raw, &in); err != nil {
		return httpapi.BadRequest("auth.identity.%s is no object, or a field of it has the wrong type", method)
	}
	switch method {
	case "token":
		if in.ID == "" {
			return identity.Missing("id", "token")
		}
		req.Token = in.ID
		return nil
	case "application_credential":
		req.ApplicationCredential = &token.ApplicationCredential{ID: in.ID, Name: in.Name, Secret: in.Secret}
		switch {
		case in.ID != "":
			return nil
		case in.Name == "":
			return identity.Missing("name or ID", "application credential")
		case in.User == nil:
			return identity.Missing("user", "application credential")
		}
		req.ApplicationCredential.User = in.User.Ref
		return checkReference(&in.User.Ref, "user")
	}
	if in.User == nil {
		return identity.Missing("user", method)
	}
	if method == "password" {
		req.Password = &token.Password{User: in.User.Ref, Password: in.User.Password}
	} else {
		req.TOTP = &token.TOTP{User: in.User.Ref, Passcode: in.User.Passcode}
	}
	return checkReference(&in.User.Ref, "user")
}

// checkReference requires an id, or a name and a domain. kind is user or project.
func checkReference(ref *token.Ref, kind string) error {
	switch {
	case ref.ID != "":
		return nil
	case ref.Name == "":
		return identity.Missing("id or name", kind)
	case ref.Domain == nil:
		return identity.Missing("domain", kind)
	}
	return nil
}

// parseScope decodes the scope of a login, which may be missing.
func parseScope(raw json.RawMessage, scope *token.ScopeRequest) error {
	if len(raw) == 0 || string(raw) == "null" {
		return nil
	}
	scope.Explicit = true
	if raw[0] == '"' {
		if string(raw) == `"unscoped"` {
			return nil
		}
		return httpapi.BadRequest("scope is an object, or the word unscoped")
	}
	var in struct {
		Project  *token.Ref       `json:"project"`
		Domain   *token.Ref       `json:"domain"`
		System   *json.RawMessage `json:"system"`
		Trust    *token.Ref       `json:"OS-TRUST:trust"`
		Unscoped *json.RawMessage `json:"unscoped"`
	}
	if err := httpbody.Unmarshal(raw, &in); err != nil {
		return httpapi.BadRequest("scope has a field of the wrong type")
	}
	named := 0
	for _, present := range []bool{in.Project != nil, in.Domain != nil, in.System != nil, in.Trust != nil,
		in.Unscoped != nil} {
		if present {
			named++
		}
	}
	switch {
	case named != 1:
		return identity.Missing("system, project, domain, OS-TRUST:trust or unscoped", "scope")
	case in.Trust != nil && in.Trust.ID == "":
		return identity.Missing("trust_id", "trust")
	case in.Trust != nil:
		scope.Trust = in.Trust.ID
	case in.Project != nil:
		scope.Project = in.Project
		return checkReference(in.Project, "project")
	}
	scope.Domain, scope.System = in.Domain, in.System != nil
	return nil
}

// staleLogin reports whether a request is a login that a server may decide without the leader. Only
// such a server accepts the token if the credentials have changed.
func staleLogin(r *http.Request) bool {
	return r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/auth/tokens") && httpapi.WantsStale(r)
}

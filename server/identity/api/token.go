package api

import (
	"net/http"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const subjectHeader = "X-Subject-Token"

// tokenRoutes returns the routes below /auth.
func (s *service) tokenRoutes() []httpapi.Route {
	const tokens = "/auth/tokens"
	return []httpapi.Route{
		{Method: http.MethodPost, Path: tokens, Rule: httpapi.Anyone, Status: http.StatusCreated, Handler: s.login},
		{Method: http.MethodGet, Path: tokens, Rule: policy.DefineForTarget("identity:validate_token",
			identity.AdminOrReader+" or rule:service_role or rule:token_subject"), Handler: s.validateToken,
			IgnoreAccessRules: true},
		{Method: http.MethodHead, Path: tokens, Rule: policy.DefineForTarget("identity:check_token",
			identity.AdminOrReader+" or rule:token_subject"), Handler: s.validateToken},
		{Method: http.MethodDelete, Path: tokens,
			Rule:   policy.DefineForTarget("identity:revoke_token", identity.Admin+" or rule:token_subject"),
			Status: http.StatusNoContent, Handler: s.revokeToken, Unlimited: true},
		{Method: http.MethodGet, Path: "/auth/catalog", Rule: httpapi.Authenticated("identity:get_auth_catalog"),
			Handler: s.showCatalog},
		{Method: http.MethodGet, Path: "/auth/projects", Rule: httpapi.Authenticated("identity:get_auth_projects"),
			Handler: authProjects},
		{Method: http.MethodGet, Path: "/auth/domains", Rule: httpapi.Authenticated("identity:get_auth_domains"),
			Handler: authDomains},
		{Method: http.MethodGet, Path: "/auth/system", Rule: httpapi.Authenticated("identity:get_auth_system"),
			Handler: authSystem},
	}
}

// reference is a role or domain within a token.
type reference struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

// inDomain is a user or project within a token.
type inDomain struct {
	ID     string    `json:"id"`
	Name   string    `json:"name"`
	Domain reference `json:"domain"`
}

type tokenUser struct {
	inDomain
	PasswordExpiresAt *string `json:"password_expires_at"`
}

// tokenView is a token in the form of keystone/common/render_token.py.
type tokenView struct {
	Methods   []string                 `json:"methods"`
	User      tokenUser                `json:"user"`
	AuditIDs  []string                 `json:"audit_ids"`
	ExpiresAt string                   `json:"expires_at"`
	IssuedAt  string                   `json:"issued_at"`
	Project   *inDomain                `json:"project,omitempty"`
	IsDomain  *bool                    `json:"is_domain,omitempty"`
	Domain    *reference               `json:"domain,omitempty"`
	System    *tokenSystem             `json:"system,omitempty"`
	Trust     *tokenTrust              `json:"OS-TRUST:trust,omitempty"`
	AppCred   *tokenAppCred            `json:"application_credential,omitempty"`
	Roles     []reference              `json:"roles,omitempty"`
	Catalog   *[]identity.CatalogEntry `json:"catalog,omitempty"`
}

type tokenSystem struct {
	All bool `json:"all"`
}

type idOnly struct {
	ID string `json:"id"`
}

type tokenTrust struct {
	ID            string `json:"id"`
	Trustor       idOnly `json:"trustor_user"`
	Trustee       idOnly `json:"trustee_user"`
	Impersonation bool   `json:"impersonation"`
}

type tokenAppCred struct {
	ID          string       `json:"id"`
	Name        string       `json:"name"`
	Restricted  bool         `json:"restricted"`
	AccessRules []accessRule `json:"access_rules,omitempty"`
}

func viewTokenAppCred(st state.Reader, c *identities.ApplicationCredential) *tokenAppCred {
	v := &tokenAppCred{ID: c.ID, Name: c.Name, Restricted: !c.Unrestricted}
	for _, id := range c.AccessRules {
		if x := identities.GetAccessRule(st, id); x != nil {
			v.AccessRules = append(v.AccessRules, accessRule{ID: x.ID, Service: x.Service, Path: x.Path,
				Method: x.Method})
		}
	}
	return v
}

func domainReference(st state.Reader, id structs.DomainID) reference {
	d := reference{ID: string(id)}
	if domain := identities.GetDomain(st, id); domain != nil {
		d.Name = domain.Name
	}
	return d
}

// viewToken returns the body that describes a token. ?nocatalog leaves the catalog out.
func (s *service) viewToken(r *httpapi.Request, st state.Reader, t *policy.Token) any {
	v := tokenView{Methods: token.SortedMethods(t.Methods), AuditIDs: []string{t.AuditID},
		ExpiresAt: resource.Time(t.ExpiresAt), IssuedAt: resource.Time(t.IssuedAt),
		User: tokenUser{inDomain: inDomain{string(t.UserID), t.UserName, domainReference(st, t.UserDomain)}}}
	if u := identities.GetUser(st, t.UserID); u != nil && !u.PasswordExpires.IsZero() {
		at := resource.Time(u.PasswordExpires)
		v.User.PasswordExpiresAt = &at
	}
	if t.ParentAuditID != "" {
		v.AuditIDs = append(v.AuditIDs, t.ParentAuditID)
	}
	for i, name := range t.Roles {
		v.Roles = append(v.Roles, reference{string(t.RoleIDs[i]), name})
	}
	switch {
	case t.System:
		v.System = &tokenSystem{true}
	case t.DomainID != "":
		v.Domain = &reference{string(t.DomainID), t.DomainName}
	case t.ProjectID != "":
		v.Project = &inDomain{string(t.ProjectID), t.ProjectName, domainReference(st, t.ProjectDomain)}
		if t.TrustID == "" {
			v.IsDomain = new(bool)
		}
	default:
		return map[string]any{"token": v}
	}
	if trust := identities.GetTrust(st, t.TrustID); trust != nil {
		v.Trust = &tokenTrust{trust.ID, idOnly{string(trust.TrustorID)}, idOnly{string(trust.TrusteeID)},
			trust.Impersonation}
	}
	if c := identities.GetApplicationCredential(st, t.ApplicationCredID); c != nil {
		v.AppCred = viewTokenAppCred(st, c)
	}
	if !r.URL.Query().Has("nocatalog") {
		catalog := identity.Catalog(st, s.identity.Endpoints, r.RootURL(), t)
		v.Catalog = &catalog
	}
	return map[string]any{"token": v}
}

// issuedReply sets the headers for a new token and returns the body that describes it.
func (s *service) issuedReply(r *httpapi.Request, issued *token.Issued) any {
	h := r.Writer.Header()
	h.Set(subjectHeader, issued.Text)
	h.Add("Vary", "X-Auth-Token")
	return s.viewToken(r, issued.State, issued.Token)
}

// subjectToken returns the token that the request is about, after checking the route's rule. An
// invalid token is 404 for every caller.
func (s *service) subjectToken(r *httpapi.Request) (*policy.Token, error) {
	text := r.Header.Get(subjectHeader)
	if text == "" {
		return nil, httpapi.NotFound("No token in the request")
	}
	t, err := s.auth.Verify(text)
	if structs.IsKind(err, structs.KindUnavailable) {
		return nil, err
	} else if err != nil {
		return nil, httpapi.NotFound("Failed to validate token")
	}
	return t, r.Authorize(r.Route.Rule, policy.Target{Attributes: map[string]string{
		"target.token.user_id": string(t.UserID)}})
}

func (s *service) validateToken(r *httpapi.Request) (any, error) {
	t, err := s.subjectToken(r)
	if err != nil {
		return nil, err
	}
	if t.AccessRules != nil && !supportsAccessRules(r) {
		return nil, httpapi.NotFound("Failed to validate token")
	}
	h := r.Writer.Header()
	h.Set(subjectHeader, r.Header.Get(subjectHeader))
	h.Add("Vary", "X-Auth-Token")
	return s.viewToken(r, r.Core.Stale(), t), nil
}

// supportsAccessRules reports whether the service that validates a token enforces access rules. To
// other services, a token with access rules is invalid.
func supportsAccessRules(r *httpapi.Request) bool {
	version, err := strconv.ParseFloat(r.Header.Get("OpenStack-Identity-Access-Rules"), 64)
	return err == nil && version >= 1
}

func (s *service) revokeToken(r *httpapi.Request) (any, error) {
	t, err := s.subjectToken(r)
	if err != nil {
		return nil, err
	}
	return nil, s.tokens.Revoke(r.Context(), t)
}

// showCatalog returns the catalog of a token for a project. Other tokens come with theirs at login.
func (s *service) showCatalog(r *httpapi.Request) (any, error) {
	if r.Token.ProjectID == "" {
		return nil, httpapi.Forbidden("A project-scoped token is required to produce a service catalog.")
	}
	catalog := identity.Catalog(r.Core.Stale(), s.identity.Endpoints, r.RootURL(), r.Token)
	return map[string]any{"catalog": catalog, "links": map[string]any{"self": r.Self("auth", "catalog")}}, nil
}

// authProjects lists the projects that the caller has a role on. A delegated token sees only its
// own project.
func authProjects(r *httpapi.Request) (any, error) {
	list := identity.Projects(r.Core.Stale(), r.Token.UserID)
	if r.Caller.Delegated() {
		list = slices.DeleteFunc(list, func(p *identities.Project) bool { return p.ID != r.Token.ProjectID })
	}
	out := []resource.View{}
	for _, p := range list {
		if v := resource.ViewProject(r, p); resource.Matches(r, v, "name", "domain_id", "enabled", "parent_id") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "projects", out), nil
}

// authDomains lists the domains that the caller has a role on.
func authDomains(r *httpapi.Request) (any, error) {
	out := []resource.View{}
	if !r.Caller.Delegated() {
		for _, d := range identity.Domains(r.Core.Stale(), r.Token.UserID) {
			if v := resource.ViewDomain(r, d); resource.Matches(r, v, "name", "enabled") {
				out = append(out, v)
			}
		}
	}
	return resource.Collection(r, "domains", out), nil
}

// authSystem tells whether the caller has a role on the system.
func authSystem(r *httpapi.Request) (any, error) {
	out := []map[string]bool{}
	if !r.Caller.Delegated() && len(identity.OnSystem(r.Core.Stale(), r.Token.UserID)) > 0 {
		out = append(out, map[string]bool{"all": true})
	}
	return map[string]any{"system": out, "links": map[string]any{"self": r.Self("auth", "system")}}, nil
}

package httpapi

import (
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// scoped are tokens of an administrator by what they are for.
type scoped map[string]*Token

func (s scoped) Verify(text string) (*Token, error) {
	if t := s[text]; t != nil {
		return t, nil
	}
	return nil, structs.Errorf(structs.KindUnauthorized, "no")
}

func TestScopesOfServices(t *testing.T) {
	t.Parallel()
	roles := []string{"admin", "member", "reader"}
	tokens := scoped{"none": {UserID: "u", Roles: nil}, "project": {UserID: "u", ProjectID: project, Roles: roles},
		"domain": {UserID: "u", DomainID: "d", Roles: roles},
		"system": {UserID: "u", System: true, Roles: roles}}
	for _, c := range []struct {
		scopes                                  policy.Scope
		anybody, project, domain, system, admin int
	}{{0, 200, 200, 403, 403, 403}, {policy.SystemScope, 200, 200, 403, 200, 403},
		{policy.SystemScope | policy.DomainScope, 200, 200, 200, 200, 403}} {
		s := &Service{Name: "native", Prefix: "/v1", Errors: TokenErrors{}, FollowsPolicy: true, Scopes: c.scopes,
			Routes: []Route{
				{Method: "GET", Path: "/any", Rule: Authenticated("any"), Handler: ok(1)},
				{Method: "GET", Path: "/admin", Rule: Admin("admin"), Handler: ok(1)}}}
		h := newTestHandler(t, Options{Auth: tokens}, s)
		status := func(token, path string) int {
			r := httptest.NewRequest("GET", path, nil)
			r.Header.Set("X-Auth-Token", token)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return w.Code
		}
		assert.Equal(t, []int{c.anybody, c.admin, c.project, c.project, c.domain, c.domain, c.system, c.system},
			[]int{status("none", "/v1/any"), status("none", "/v1/admin"), status("project", "/v1/any"),
				status("project", "/v1/admin"),
				status("domain", "/v1/any"), status("domain", "/v1/admin"), status("system", "/v1/any"),
				status("system", "/v1/admin")}, c.scopes)
	}
}

// The test's rule has an attribute of Keystone's, which server/identity registers in a server.
var _ = policy.Register(policy.Service{Attributes: []string{"target.user.id"}})

// The response of a handler that has to authorize and does not is withheld.
func TestRuleForTarget(t *testing.T) {
	t.Parallel()
	rule := policy.DefineForTarget("identity:get_user", "role:admin or user_id:%(target.user.id)s")
	target := func(id string) policy.Target {
		return policy.Target{Attributes: map[string]string{"target.user.id": id}}
	}
	s := &Service{Name: "identity", Prefix: "/identity", Errors: TokenErrors{}, FollowsPolicy: true, Routes: []Route{
		{Method: "GET", Path: "/users/{id}", Rule: rule, Handler: func(r *Request) (any, error) {
			return 1, r.Authorize(rule, target(r.Vars["id"]))
		}},
		{Method: "GET", Path: "/other-rule", Rule: rule, Handler: func(r *Request) (any, error) {
			return 1, r.Authorize(Authenticated("any"), r.Caller.Own())
		}},
		{Method: "GET", Path: "/forgot", Rule: rule, Handler: ok(1)}}}
	h := newTestHandler(t, Options{Auth: scoped{"t": {UserID: "u", ProjectID: project, Roles: []string{"reader"}}}}, s)
	for path, want := range map[string]int{"/identity/users/u": 200, "/identity/users/other": 403,
		"/identity/forgot": 500, "/identity/other-rule": 500} {
		r := httptest.NewRequest("GET", path, nil)
		r.Header.Set("X-Auth-Token", "t")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		assert.Equal(t, want, w.Code, path)
		if want == 403 {
			assert.Contains(t, w.Body.String(), "Policy doesn't allow identity:get_user")
		}
		r.Header.Del("X-Auth-Token")
		w = httptest.NewRecorder()
		h.ServeHTTP(w, r)
		assert.Equal(t, 401, w.Code, path)
	}
}

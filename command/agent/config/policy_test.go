package config

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// callers has tokens by name. Each default check allows at least one of them.
type callers map[string]*httpapi.Token

func (c callers) Verify(name string) (*httpapi.Token, error) { return c[name], nil }

// ruleTest is the rule of routes whose handlers ask another rule.
var ruleTest = policy.Define("test:authenticated", policy.Anybody)

// askOwn asks a rule about an object that belongs to the caller in every respect.
func askOwn(rule *policy.Rule) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		target := r.Caller.Own()
		target.Attributes = map[string]string{"owner": string(target.ProjectID), "member_id": string(target.ProjectID)}
		for _, name := range []string{"target.user.id", "target.credential.user_id", "target.trust.trustor_user_id",
			"target.trust.trustee_user_id", "target.token.user_id"} {
			target.Attributes[name] = string(target.UserID)
		}
		return nil, r.Authorize(rule, target)
	}
}

// TestEveryRuleCanBeOverridden asks every registered rule over HTTP, both as the rule of a route
// and within a handler: by default it allows somebody, and with the override "!" nobody.
func TestEveryRuleCanBeOverridden(t *testing.T) {
	t.Parallel()
	defaults := PolicyRules()
	blocks := map[string]string{} // of the policy file
	var routes []httpapi.Route
	rules := policy.Registered()
	for i, rule := range rules {
		if rule == ruleTest {
			continue
		}
		blocks[rule.Block()] += strconv.Quote(rule.Name()) + ": '!'\n"
		routes = append(routes,
			httpapi.Route{Method: http.MethodGet, Path: "/route/" + strconv.Itoa(i), Rule: rule, Handler: askOwn(rule)},
			httpapi.Route{Method: http.MethodGet, Path: "/handler/" + strconv.Itoa(i), Rule: ruleTest,
				Handler: askOwn(rule)})
	}
	require.Greater(t, len(routes), 2*300, "the services define more rules than that")

	roles := []string{"admin", "manager", "member", "reader", "service"}
	tokens := callers{"project": {UserID: "u", ProjectID: "p", Roles: roles}, "system": {
		UserID: "u", System: true, Roles: roles}}
	live := policy.NewLive(nil)
	h, err := httpapi.NewHandler(coretest.New(), []*httpapi.Service{{Name: "test", Prefix: "/test", FollowsPolicy: true,
		Scopes: policy.SystemScope, Errors: httpapi.TokenErrors{}, Routes: routes}},
		httpapi.Options{Auth: tokens, Policy: live})
	require.NoError(t, err)
	allowed := func(path string) bool {
		for name := range tokens {
			r := httptest.NewRequest(http.MethodGet, "/test"+path, nil)
			r.Header.Set("X-Auth-Token", name)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code == http.StatusOK {
				return true
			}
			require.Equal(t, http.StatusForbidden, w.Code, "%s: %s", path, w.Body)
		}
		return false
	}
	for _, r := range routes {
		require.True(t, allowed(r.Path), "%s: the default of %s allows nobody", r.Path, r.Rule.Name())
	}
	file := blocks[""]
	for name, overrides := range blocks {
		if name != "" {
			file += name + ":\n  " + strings.ReplaceAll(strings.TrimSuffix(overrides, "\n"), "\n", "\n  ") + "\n"
		}
	}
	set, err := policy.Parse("policy.yaml", []byte(file), defaults)
	require.NoError(t, err)
	require.Empty(t, set.Notes())
	live.Replace(set)
	for i, r := range routes {
		require.False(t, allowed(r.Path), "%s: the override of %s has no effect", r.Path, routes[i-i%2].Rule.Name())
	}
}

// TestEveryRouteAsksARegisteredRule checks the tables of all services that follow the policy file.
func TestEveryRouteAsksARegisteredRule(t *testing.T) {
	t.Parallel()
	_, err := httpapi.NewHandler(coretest.New(), allServices(), httpapi.Options{})
	require.NoError(t, err)
}

package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
)

func TestPasswordLogin(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	byName := `{"project":{"name":"DEMO","domain":{"id":"default"}}}`
	for name, scope := range map[string]string{"default project": "", "by name": byName, "by id": `{"project":{"id":"` +
		string(w.Demo.DefaultProjectID) + `"}}`} {
		a := w.Do("POST", "/auth/tokens", "", apitest.Login("demo", apitest.DemoPassword, scope))
		require.Equal(t, 201, a.Status, "%s %s", name, a.Body)
		tok := a.JSON(t)["token"].(map[string]any)
		assert.Equal(t, string(w.Demo.DefaultProjectID), tok["project"].(map[string]any)["id"])
		assert.Equal(t, map[string]any{"id": "default", "name": "Default"}, tok["user"].(map[string]any)["domain"])
		assert.Equal(t, []any{"password"}, tok["methods"])
		assert.Len(t, tok["audit_ids"], 1)
		assert.Equal(t, w.Now().UTC().Format("2006-01-02T15:04:05.000000Z"), tok["issued_at"])
		assert.Equal(t, w.Now().UTC().Add(time.Hour).Format("2006-01-02T15:04:05.000000Z"), tok["expires_at"])
		var roles []string
		for _, r := range tok["roles"].([]any) {
			roles = append(roles, r.(map[string]any)["name"].(string))
		}
		assert.ElementsMatch(t, []string{"member", "reader"}, roles, "implied roles are listed")
		var types []string
		for _, c := range tok["catalog"].([]any) {
			c := c.(map[string]any)
			types = append(types, c["type"].(string))
			var faces []string
			for _, e := range c["endpoints"].([]any) {
				e := e.(map[string]any)
				faces = append(faces, e["interface"].(string))
				assert.True(t, strings.HasPrefix(e["url"].(string), "http://cloud:4746/"))
				assert.Equal(t, "RegionOne", e["region_id"])
			}
			assert.Equal(t, []string{"public", "internal", "admin"}, faces)
		}
		assert.Equal(t, []string{"compute", "identity", "image"}, types,
			"the catalog has the configured endpoints only")
		v, err := w.Auth.Verify(a.Header.Get("X-Subject-Token"))
		require.NoError(t, err)
		assert.Equal(t, w.Demo.ID, v.UserID)
	}
	a := w.Do("POST", "/auth/tokens?nocatalog", "", apitest.Login("demo", apitest.DemoPassword, ""))
	assert.NotContains(t, a.Body, "catalog")
	a = w.Do("POST", "/auth/tokens", "", apitest.Login("demo", apitest.DemoPassword, `"unscoped"`))
	require.Equal(t, 201, a.Status)
	assert.NotContains(t, a.Body, `"project"`)
	assert.NotContains(t, a.Body, `"roles"`)
}

// A refused login must not reveal whether the user exists, and no response may contain a password.
func TestRefusedLogins(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	off := w.Demo
	off.ID, off.Name, off.Enabled = structs.UserID(strings.Repeat("a", 32)), "off", false
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{off}})
	for name, c := range map[string]struct {
		body   string
		status int
		want   string
	}{
		"wrong password": {apitest.Login("demo", "wr0ng", ""), 401, generic401},
		"unknown user":   {apitest.Login("nobody", "wr0ng", ""), 401, generic401},
		"disabled user":  {apitest.Login("off", apitest.DemoPassword, ""), 401, generic401},
		"unknown domain": {strings.Replace(apitest.Login("demo", apitest.DemoPassword, ""), "Default", "Nope", 1), 401,
			generic401},
		"unknown project": {apitest.Login("demo", apitest.DemoPassword, `{"project":{"id":"nope"}}`), 401, generic401},
		"foreign project": {apitest.Login("demo", apitest.DemoPassword,
			`{"project":{"id":"`+string(w.Admin.DefaultProjectID)+`"}}`), 401, generic401},
		"longer than bcrypt's": {apitest.Login("demo", apitest.DemoPassword+strings.Repeat("x", 80), ""), 401,
			generic401},
		"unknown token": {`{"auth":{"identity":{"methods":["token"],"token":{"id":"gAAAAwr0ng"}}}}`, 404,
			"Failed to validate token"},
		"domain scope": {apitest.Login("demo", apitest.DemoPassword, `{"domain":{"id":"default"}}`), 401,
			generic401},
		"unknown domain scope": {apitest.Login("demo", apitest.DemoPassword, `{"domain":{"name":"none"}}`), 401,
			generic401},
		"system scope": {apitest.Login("demo", apitest.DemoPassword, `{"system":{"all":true}}`), 401,
			generic401},
		"unknown trust": {apitest.Login("demo", apitest.DemoPassword, `{"OS-TRUST:trust":{"id":"none"}}`), 401,
			generic401},
		"two scopes": {apitest.Login("demo", apitest.DemoPassword,
			`{"system":{"all":true},"domain":{"id":"default"}}`), 400,
			"Expecting to find system, project, domain, OS-TRUST:trust or unscoped in scope."},
		"unsupported method": {`{"auth":{"identity":{"methods":["saml2"],"saml2":{}}}}`, 401, "unsupported method"},
		"no methods": {`{"auth":{"identity":{"password":{"user":{"id":"x","password":"wr0ng"}}}}}`, 400,
			"Expecting to find methods"},
		"no body": {``, 400, "no authentication request"},
		"no auth": {`{}`, 400, "Expecting to find auth in request body."},
		"wrong type": {
			`{"auth":{"identity":{"methods":["password"],"password":{"user":{"id":1,"password":"wr0ng"}}}}}`, 400,
			"wrong type"},
		"name without domain": {
			`{"auth":{"identity":{"methods":["password"],"password":{"user":{"name":"demo","password":"wr0ng"}}}}}`,
			400, "Expecting to find domain in user."},
		"password part missing": {`{"auth":{"identity":{"methods":["password"]}}}`, 400,
			"Expecting to find password in identity."},
		"empty scope": {apitest.Login("demo", apitest.DemoPassword, `{}`), 400, "in scope."},
	} {
		a := w.Do("POST", "/auth/tokens", "", c.body)
		assert.Equal(t, c.status, a.Status, name)
		assert.Contains(t, a.Body, c.want, name)
		assert.NotContains(t, a.Body, "wr0ng", name)
		assert.NotContains(t, a.Body, apitest.DemoPassword, name)
		if c.status == 401 {
			assert.Equal(t, `Keystone uri="http://cloud:4746/identity"`, a.Header.Get("WWW-Authenticate"), name)
		}
		assert.Empty(t, a.Header.Get("X-Subject-Token"), name)
	}
}

// An unknown user, a disabled user and a wrong password all cost one hash of the same cost, so that
// response times do not reveal users.
func TestEqualWork(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	off, bare := w.Demo, w.Demo
	off.ID, off.Name, off.Enabled = "off", "off", false
	bare.ID, bare.Name, bare.PasswordHash = "bare", "bare", nil
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{off, bare}})
	for _, name := range []string{"demo", "off", "bare", "nobody"} {
		var costs []int
		w.Passwords.Observe = func(cost int) { costs = append(costs, cost) }
		require.Equal(t, 401, w.Do("POST", "/auth/tokens", "", apitest.Login(name, "x", "")).Status)
		assert.Equal(t, []int{4}, costs, name)
	}
}

func TestTokenMethod(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	unscoped := w.Do("POST", "/auth/tokens", "",
		apitest.Login("demo", apitest.DemoPassword, `"unscoped"`)).Header.Get("X-Subject-Token")
	w.Pass(30 * time.Minute)
	body := fmt.Sprintf(`{"auth":{"identity":{"methods":["token"],"token":{"id":%q}},"scope":{"project":{"id":%q}}}}`,
		unscoped, w.Demo.DefaultProjectID)
	a := w.Do("POST", "/auth/tokens", "", body)
	require.Equal(t, 201, a.Status, a.Body)
	first, err := w.Auth.Verify(unscoped)
	require.NoError(t, err)
	scoped, err := w.Auth.Verify(a.Header.Get("X-Subject-Token"))
	require.NoError(t, err)
	assert.Equal(t, first.ExpiresAt, scoped.ExpiresAt, "the new token must not outlive the first one")
	assert.Equal(t, []string{"password", "token"}, scoped.Methods)
	assert.Equal(t, []any{scoped.AuditID, first.AuditID}, a.JSON(t)["token"].(map[string]any)["audit_ids"])
}

// A token and a password in one login have to belong to the same user.
func TestBothMethods(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	body := func(tok string) string {
		return fmt.Sprintf(
			`{"auth":{"identity":{"methods":["password","token"],"token":{"id":%q},"password":{"user":{"id":%q,"password":%q}}}}}`, tok, w.Demo.ID, apitest.DemoPassword)
	}
	assert.Equal(t, 201, w.Do("POST", "/auth/tokens", "", body(w.DemoToken())).Status)
	assert.Equal(t, 401, w.Do("POST", "/auth/tokens", "", body(w.AdminToken())).Status)
}

// Passwords that differ only after the 72 bytes that bcrypt uses are different passwords.
func TestLongPassword(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	long := strings.Repeat("p", identity.MaxPassword)
	u := w.Demo
	var err error
	u.PasswordHash, err = identity.HashPassword(long, 4)
	require.NoError(t, err)
	w.Upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
	assert.Equal(t, 201, w.Do("POST", "/auth/tokens", "", apitest.Login("demo", long, "")).Status)
	assert.Equal(t, 401, w.Do("POST", "/auth/tokens", "", apitest.Login("demo", long+"x", "")).Status)
}

func TestValidateAndRevoke(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	admin, demo := w.AdminToken(), w.DemoToken()
	const path = "/auth/tokens"
	for _, who := range []string{admin, demo} {
		a := w.Do("GET", path, who, "", "X-Subject-Token", demo)
		assert.Equal(t, 200, a.Status)
		assert.Equal(t, "demo", a.JSON(t)["token"].(map[string]any)["user"].(map[string]any)["name"])
		assert.Equal(t, demo, a.Header.Get("X-Subject-Token"))
	}
	a := w.Do("HEAD", path, demo, "", "X-Subject-Token", demo)
	assert.Equal(t, 200, a.Status)
	assert.Empty(t, a.Body)
	a = w.Do("GET", path, demo, "", "X-Subject-Token", admin)
	assert.Equal(t, 403, a.Status, "a user may not look into another's token")
	assert.Contains(t, a.Body, "You are not authorized to perform the requested action: identity:validate_token.")
	assert.Equal(t, 404, w.Do("GET", path, admin, "", "X-Subject-Token", "gAAAA").Status)
	assert.Equal(t, 404, w.Do("GET", path, admin, "").Status)
	assert.Equal(t, 401, w.Do("GET", path, "", "", "X-Subject-Token", demo).Status)

	assert.Equal(t, 403, w.Do("DELETE", path, demo, "", "X-Subject-Token", admin).Status)
	assert.Equal(t, 204, w.Do("DELETE", path, admin, "", "X-Subject-Token", demo).Status)
	assert.Equal(t, 404, w.Do("GET", path, admin, "", "X-Subject-Token", demo).Status)
	assert.Equal(t, 401, w.Do("GET", path, demo, "", "X-Subject-Token", demo).Status)
}

func TestNoKeyYet(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	for k := range identities.TokenKeys(w.Core.Stale()) {
		w.addTokenKey(identities.TokenKey{ID: "broken", CreatedAt: 1}, k.ID, "broken")
	}
	a := w.Do("POST", "/auth/tokens", "", apitest.Login("demo", apitest.DemoPassword, ""))
	assert.Equal(t, 503, a.Status)
	assert.NotEmpty(t, a.Header.Get("Retry-After"))
}

// A server without any users cannot check passwords and tokens yet, so it answers 503, not 401.
func TestNoStateYet(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	tok := w.DemoToken()
	full := w.Core
	stateless := func(key bool) {
		w.Core = coretest.New()
		if key { // the leader's first writes have arrived, the administrator has not
			w.addTokenKey(nomadlike.NewTokenKey(structs.TimeOf(w.Now())))
		}
		w.Serve(identity.Options{})
	}
	for _, key := range []bool{false, true} {
		stateless(key)
		token := `{"auth":{"identity":{"methods":["token"],"token":{"id":"` + tok + `"}}}}`
		for name, a := range map[string]apitest.Answer{
			"password": w.Do("POST", "/auth/tokens", "", apitest.Login("demo", apitest.DemoPassword, "")),
			"token":    w.Do("POST", "/auth/tokens", "", token),
			"use":      w.Do("GET", "/auth/catalog", tok, ""),
		} {
			require.Equal(t, 503, a.Status, "%s %s", name, a.Body)
			require.Equal(t, "1", a.Header.Get("Retry-After"), name)
			require.Empty(t, a.Header.Get("WWW-Authenticate"), name)
			require.Contains(t, a.JSON(t)["error"].(map[string]any)["message"], "knows no users yet", name)
		}
		a := w.Do("GET", "/auth/catalog", "", "")
		require.Equal(t, 401, a.Status, "a missing token is refused in any state: %s", a.Body)
		a = w.Do("POST", "/auth/tokens", "", "{}")
		require.Equal(t, 400, a.Status, "an invalid request is refused in any state: %s", a.Body)
	}
	w.Core = full
	w.Serve(identity.Options{})
	require.Equal(t, 200, w.Do("GET", "/auth/catalog", tok, "").Status)
	require.Equal(t, 401, w.Do("GET", "/auth/catalog", tok[1:], "").Status)
}

package api_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
)

// Tokens on a domain and on the system, and what each of them says.
func TestScopes(t *testing.T) {
	t.Parallel()
	w := newAuthCloud(t, identity.Options{})
	w.grant(identities.Grant{UserID: w.Demo.ID, DomainID: "default", RoleID: w.Role("manager")})
	for _, scope := range []string{`{"domain":{"id":"default"}}`, `{"domain":{"name":"DEFAULT"}}`} {
		a := w.Do("POST", "/auth/tokens", "", apitest.Login("demo", apitest.DemoPassword, scope))
		require.Equal(t, 201, a.Status, a.Body)
		tok := a.JSON(t)["token"].(map[string]any)
		assert.Equal(t, map[string]any{"id": "default", "name": "Default"}, tok["domain"])
		assert.NotContains(t, tok, "project")
		assert.NotContains(t, tok, "is_domain")
		assert.NotEmpty(t, tok["catalog"])
		v, err := w.Auth.Verify(a.Header.Get("X-Subject-Token"))
		require.NoError(t, err)
		assert.Equal(t, []string{"manager", "member", "reader"}, v.Roles)
		assert.Equal(t, structs.DomainID("default"), v.DomainID)
		assert.Empty(t, v.ProjectID)
	}
	a := w.Do("POST", "/auth/tokens", "", apitest.Login("admin", apitest.AdminPassword, `{"system":{"all":true}}`))
	require.Equal(t, 201, a.Status, a.Body)
	tok := a.JSON(t)["token"].(map[string]any)
	assert.Equal(t, map[string]any{"all": true}, tok["system"])
	assert.Len(t, tok["roles"], 4)
	system := a.Header.Get("X-Subject-Token")
	rescope := `{"auth":{"identity":{"methods":["token"],"token":{"id":"` + system + `"}},"scope":{"project":{"id":"` +
		string(w.Admin.DefaultProjectID) + `"}}}}`
	a = w.Do("POST", "/auth/tokens", "", rescope)
	assert.Equal(t, 403, a.Status, "a token on the system makes none on a project: %s", a.Body)
	assert.JSONEq(t, `{"system":[{"all":true}],"links":{"self":"http://cloud:4746/identity/v3/auth/system"}}`,
		w.Do("GET", "/auth/system", system, "").Body)
	assert.Contains(t, w.Do("GET", "/auth/system", w.DemoToken(), "").Body, `"system":[]`)
	assert.Contains(t, w.Do("GET", "/auth/domains", w.DemoToken(), "").Body, `"name":"Default"`)
}

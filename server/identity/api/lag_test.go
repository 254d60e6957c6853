package api_test

import (
	"encoding/base32"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

// lagging is a cloud whose server can lag behind the leader.
type lagging struct {
	*apitest.Cloud
	hashes atomic.Int64 // secrets compared
}

func newLagging(t *testing.T, o identity.Options) *lagging {
	c := &lagging{Cloud: apitest.New(t, o)}
	c.Passwords.Observe = func(int) { c.hashes.Add(1) }
	return c
}

// behind runs f and keeps the server at the state from before.
func (c *lagging) behind(f func()) {
	st := c.Core.Stale()
	f()
	c.Core.Lag(st)
}

// member creates a user with a role on a new project and returns both ids.
func (c *lagging) member(name string) (user, project string) {
	project = c.Make("projects", "project", `{"name": "`+name+`"}`)
	user = c.Make("users", "user", `{"name": "`+name+`", "password": "`+name+`-pw"}`)
	c.Want(204, "PUT", "/projects/"+project+"/users/"+user+"/roles/"+string(c.Role("member")), c.AdminToken(), "")
	return user, project
}

// Users, tokens and credentials are valid at once on servers that have not received them yet.
func TestLoginAtServerThatLags(t *testing.T) {
	t.Parallel()
	c := newLagging(t, identity.Options{})
	login := func(method, part string) {
		c.T.Helper()
		c.Want(201, "POST", "/auth/tokens", "", body(method, part, ""))
	}

	var user, project string
	c.behind(func() { user, project = c.member("password") })
	c.Want(201, "POST", "/auth/tokens", "",
		apitest.Login("password", "password-pw", `{"project":{"id":"`+project+`"}}`))

	var text string
	c.behind(func() {
		user, project = c.member("token")
		text = c.Token(structs.UserID(user), token.Scope{Project: structs.ProjectID(project)})
	})
	c.Want(200, "GET", "/auth/projects", text, "")

	var id string
	c.behind(func() {
		a := c.Want(201, "POST", "/users/"+user+"/application_credentials", text,
			`{"application_credential":{"name":"a","secret":"s3cret"}}`)
		id = a.JSON(t)["application_credential"].(map[string]any)["id"].(string)
	})
	login("application_credential", `{"id":"`+id+`","secret":"s3cret"}`)

	seed := []byte("12345678901234567890")
	c.behind(func() {
		c.Make("credentials", "credential", `{"type":"totp","user_id":"`+user+`","blob":"`+
			base32.StdEncoding.EncodeToString(seed)+`"}`)
		c.Want(200, "PATCH", "/users/"+user, c.AdminToken(), passcodeSuffices)
	})
	passcode := func() string {
		return `{"user":{"id":"` + user + `","passcode":"` + token.Passcode(seed, c.Now()) + `"}}`
	}
	login("totp", passcode())

	c.Pass(time.Minute)
	c.behind(func() {
		project = c.Make("projects", "project", `{"name": "new"}`)
		c.Want(204, "PUT", "/projects/"+project+"/users/"+user+"/roles/"+string(c.Role("member")), c.AdminToken(), "")
	})
	// The passcode is used by the first attempt, which does not know the project. The second one
	// must not need another.
	c.Want(201, "POST", "/auth/tokens", "", body("totp", passcode(), `{"project":{"id":"`+project+`"}}`))
}

func body(method, part, scope string) string {
	b := fmt.Sprintf(`{"auth":{"identity":{"methods":[%q],%q:%s}`, method, method, part)
	if scope != "" {
		b += `,"scope":` + scope
	}
	return b + "}}"
}

// A wrong password is hashed once and counts once, even if the login is repeated with a newer
// state. It is hashed again only if the user has a new password there.
func TestRefusalAtServerThatLags(t *testing.T) {
	t.Parallel()
	c := newLagging(t, identity.Options{Security: identity.Security{LockoutFailures: 3}})
	cost := func(status int, user, password string) int64 {
		t.Helper()
		before := c.hashes.Load()
		c.Want(status, "POST", "/auth/tokens", "", apitest.Login(user, password, ""))
		return c.hashes.Load() - before
	}
	require.EqualValues(t, 1, cost(401, "demo", "wrong"))
	c.behind(func() { c.member("other") })
	require.EqualValues(t, 1, cost(401, "demo", "wrong"))
	require.Equal(t, 2, identities.GetUser(c.Core.Stale(), c.Demo.ID).Failures)
	c.behind(func() { c.member("another") })
	require.EqualValues(t, 1, cost(401, "nobody", "wrong"))
	c.behind(func() {
		c.Want(200, "PATCH", "/users/"+string(c.Demo.ID), c.AdminToken(), `{"user":{"password":"changed-pw"}}`)
	})
	require.EqualValues(t, 2, cost(201, "demo", "changed-pw"))
}

// The server does not ask the leader about a token that is invalid in every later state.
func TestLeaderIsNotAskedAboutInvalidTokens(t *testing.T) {
	t.Parallel()
	c := newLagging(t, identity.Options{})
	expired, revoked := c.DemoToken(), ""
	c.Pass(2 * time.Hour)
	revoked = c.DemoToken()
	c.Want(204, "DELETE", "/auth/tokens", revoked, "", "X-Subject-Token", revoked)
	c.behind(func() {})
	st := c.Core.Stale()
	c.Core.Lag(st)
	c.member("later")
	c.Core.Lag(st)
	for _, text := range []string{"no token", expired, revoked} {
		c.Want(401, "GET", "/auth/projects", text, "")
		require.Equal(t, st.Index(), c.Core.Stale().Index(), "the leader was asked")
	}
	c.Want(401, "GET", "/auth/projects", "AAAA", "")
	require.Greater(t, c.Core.Stale().Index(), st.Index(), "a token may be sealed with a newer key")
}

// A server that has only its old snapshot neither accepts nor rejects passwords and tokens.
func TestServerThatHasNotCaughtUp(t *testing.T) {
	t.Parallel()
	c := newLagging(t, identity.Options{})
	user, project := c.member("anna")
	text := c.Token(structs.UserID(user), token.Scope{Project: structs.ProjectID(project)})
	c.Core.Unready = structs.Errorf(structs.KindUnavailable, "not caught up")
	for _, password := range []string{"anna-pw", "wrong"} {
		c.Want(503, "POST", "/auth/tokens", "", apitest.Login("anna", password, `{"project":{"id":"`+project+`"}}`))
	}
	c.Want(503, "GET", "/auth/projects", text, "")
}

// A server that may have missed a change decides only the logins that ask for it.
func TestServerThatIsCutOff(t *testing.T) {
	t.Parallel()
	c := newLagging(t, identity.Options{})
	user, project := c.member("anna")
	text := c.Token(structs.UserID(user), token.Scope{Project: structs.ProjectID(project)})
	c.Want(200, "GET", "/auth/projects", text, "")
	c.Core.CutOff = structs.Errorf(structs.KindUnavailable, "no leader")
	login := apitest.Login("anna", "anna-pw", `{"project":{"id":"`+project+`"}}`)
	c.Want(503, "POST", "/auth/tokens", "", login)
	c.Want(201, "POST", "/auth/tokens?stale=true", "", login)
	c.Want(503, "GET", "/auth/projects?stale=true", text, "")
}

// Old credentials get no token from a cut-off server that the other servers accept.
func TestStaleLoginUndoesNoRevocation(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"password", "token after a new password", "revoked token"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLagging(t, identity.Options{})
			user, project := c.member("anna")
			old := c.Token(structs.UserID(user), token.Scope{})
			login := `{"auth":{"identity":{"methods":["token"],"token":{"id":"` + old + `"}}}}`
			if name == "password" {
				login = apitest.Login("anna", "anna-pw", `{"project":{"id":"`+project+`"}}`)
			}
			staleLogin := func() string {
				c.Core.CutOff = structs.Errorf(structs.KindUnavailable, "no leader")
				a := c.Want(201, "POST", "/auth/tokens?stale=true", "", login)
				c.Core.CutOff = nil
				c.Core.Newer(t.Context(), c.Core.Stale())
				return a.Header.Get("X-Subject-Token")
			}
			c.Want(200, "GET", "/auth/projects", staleLogin(), "")
			c.Pass(time.Minute)
			c.behind(func() {
				if name == "revoked token" {
					c.Want(204, "DELETE", "/auth/tokens", c.AdminToken(), "", "X-Subject-Token", old)
				} else {
					c.Want(200, "PATCH", "/users/"+user, c.AdminToken(), `{"user":{"password":"another-pw"}}`)
				}
			})
			c.Pass(time.Minute)
			c.Want(401, "GET", "/auth/projects", staleLogin(), "")
		})
	}
}

// A receipt would let another server believe the password.
func TestStaleLoginGetsNoReceipt(t *testing.T) {
	t.Parallel()
	c := newLagging(t, identity.Options{})
	c.Make("users", "user", `{"name": "anna", "password": "anna-pw", "options":
		{"multi_factor_auth_enabled": true, "multi_factor_auth_rules": [["password", "totp"]]}}`)
	login := apitest.Login("anna", "anna-pw", "")
	require.NotEmpty(t, c.Want(401, "POST", "/auth/tokens?stale=true", "", login).Header.Get("Openstack-Auth-Receipt"))
	c.Core.CutOff = structs.Errorf(structs.KindUnavailable, "no leader")
	c.Want(503, "POST", "/auth/tokens?stale=true", "", login)
}

// A revocation gets its time before it is committed, so a login can be later and still miss it.
func TestLoginDuringRevocation(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"password", "user", "project"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLagging(t, identity.Options{})
			user, project := c.member("anna")
			c.Pass(time.Minute)
			c.behind(func() {
				if name == "password" {
					c.Want(204, "POST", "/users/"+user+"/password", "",
						`{"user":{"original_password":"anna-pw","password":"another-pw"}}`)
					return
				}
				path := map[string]string{"user": "/users/" + user, "project": "/projects/" + project}[name]
				c.Want(200, "PATCH", path, c.AdminToken(), `{"`+name+`":{"enabled":false}}`)
				c.Want(200, "PATCH", path, c.AdminToken(), `{"`+name+`":{"enabled":true}}`)
			})
			c.Pass(time.Second)
			login := apitest.Login("anna", "anna-pw", `{"project":{"id":"`+project+`"}}`)
			text := c.Want(201, "POST", "/auth/tokens", "", login).Header.Get("X-Subject-Token")
			c.Core.Newer(t.Context(), c.Core.Stale())
			c.Want(401, "GET", "/auth/projects", text, "")
		})
	}
}

// Guesses that wait for their hashes together get no more attempts than guesses in a row.
func TestLockoutDuringHash(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"login", "change"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLagging(t, identity.Options{Security: identity.Security{LockoutFailures: 1}})
			user, _ := c.member("anna")
			c.Passwords.Observe = func(int) {
				_, err := identities.UserLogin.Propose(t.Context(), c.Core, &identities.UserLoginRequest{
					ID: structs.UserID(user), At: structs.TimeOf(c.Now()), Wrong: true})
				require.NoError(t, err)
			}
			if name == "login" {
				c.Want(401, "POST", "/auth/tokens", "", apitest.Login("anna", "anna-pw", ""))
				return
			}
			c.Want(401, "POST", "/users/"+user+"/password", "",
				`{"user":{"original_password":"anna-pw","password":"another-pw"}}`)
		})
	}
}

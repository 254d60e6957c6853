// Package apitest runs an Identity service for tests: a core with the real state machine, an
// administrator and a demo user.
package apitest

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/identity/bootstrap"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

// The passwords of the two users.
const (
	AdminPassword = "admin-s3cret-Pw"
	DemoPassword  = "demo-s3cret-Pw"
)

// Cloud is an Identity service for a test.
type Cloud struct {
	T       testing.TB
	Core    *coretest.Core
	Auth    *token.Authenticator
	Handler http.Handler
	Admin   identities.User // admin on the project admin and on the system
	Demo    identities.User // member on the project demo
	// Passwords hashes the passwords of the service.
	Passwords *identity.Passwords

	mu    sync.Mutex
	clock time.Time
}

// New returns a cloud whose Identity service has the options and the cloud's clock. Passwords are
// hashed at the lowest cost unless the options say otherwise.
func New(t testing.TB, o identity.Options) *Cloud {
	t.Helper()
	c := &Cloud{T: t, Core: coretest.New(), clock: time.Now().Truncate(time.Microsecond)}
	req, err := bootstrap.Request(bootstrap.Options{AdminPassword: AdminPassword, DemoPassword: DemoPassword,
		BcryptCost: bcrypt.MinCost, Now: structs.TimeOf(c.clock)})
	require.NoError(t, err)
	c.Admin, c.Demo = req.Users[0], req.Users[1]
	c.Upsert(req)
	_, err = identities.TokenKeyRotate.Propose(t.Context(), c.Core, &identities.TokenKeyRotateRequest{
		Key: nomadlike.NewTokenKey(structs.TimeOf(c.clock))})
	require.NoError(t, err)
	c.Serve(o)
	return c
}

// Serve replaces the service by one with other options, on the core that c has now.
func (c *Cloud) Serve(o identity.Options) {
	c.T.Helper()
	if o.Passwords == nil {
		o.Passwords = identity.NewPasswords(bcrypt.MinCost, 0, 0)
	}
	o.Now, c.Passwords = c.Now, o.Passwords
	if o.TokenTTL == 0 {
		o.TokenTTL = time.Hour
	}
	if o.Endpoints == nil {
		o.Endpoints = []identity.Endpoint{identity.Compute, identity.Identity, identity.Image}
	}
	c.Auth = token.NewAuthenticator(c.Core, c.Now)
	var err error
	c.Handler, err = httpapi.NewHandler(c.Core, identityapi.Services(c.Core, c.Auth, o), httpapi.Options{Auth: c.Auth})
	require.NoError(c.T, err)
}

// Now returns the time of the cloud's clock.
func (c *Cloud) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock
}

// Pass advances the clock.
func (c *Cloud) Pass(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock = c.clock.Add(d)
}

// Upsert writes identities to the state directly.
func (c *Cloud) Upsert(req *identities.IdentityUpsertRequest) {
	c.T.Helper()
	_, err := identities.IdentityUpsert.Propose(context.Background(), c.Core, req)
	require.NoError(c.T, err)
}

// Role returns the id of a global role.
func (c *Cloud) Role(name string) structs.RoleID {
	c.T.Helper()
	x := identities.RoleByName(c.Core.Stale(), "", name)
	require.NotNil(c.T, x, name)
	return x.ID
}

// Token issues a token for a user without a login.
func (c *Cloud) Token(u structs.UserID, s token.Scope) string {
	c.T.Helper()
	text, err := c.Auth.IssueScoped(u, s, time.Hour, "password")
	require.NoError(c.T, err)
	return text
}

// AdminToken issues a token of the administrator for its project.
func (c *Cloud) AdminToken() string {
	c.T.Helper()
	return c.Token(c.Admin.ID, token.Scope{Project: c.Admin.DefaultProjectID})
}

// DemoToken issues a token of the demo user for its project.
func (c *Cloud) DemoToken() string {
	c.T.Helper()
	return c.Token(c.Demo.ID, token.Scope{Project: c.Demo.DefaultProjectID})
}

// Answer is a response of the service.
type Answer struct {
	Status int
	Header http.Header
	Body   string
}

// JSON returns the decoded body.
func (a Answer) JSON(t testing.TB) map[string]any {
	t.Helper()
	var m map[string]any
	require.NoError(t, json.Unmarshal([]byte(a.Body), &m), a.Body)
	return m
}

// Do sends a request. Paths are below /identity/v3 unless they begin with /identity. header has
// names and values in turn.
func (c *Cloud) Do(method, path, token, body string, header ...string) Answer {
	c.T.Helper()
	var rd io.Reader
	if body != "" {
		rd = strings.NewReader(body)
	}
	if !strings.HasPrefix(path, "/identity") {
		path = "/identity/v3" + path
	}
	r := httptest.NewRequest(method, path, rd)
	r.Host = "cloud:4746"
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	if token != "" {
		r.Header.Set("X-Auth-Token", token)
	}
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	rec := httptest.NewRecorder()
	c.Handler.ServeHTTP(rec, r)
	return Answer{rec.Code, rec.Header(), rec.Body.String()}
}

// Want sends a request and fails the test unless the response has the status.
func (c *Cloud) Want(status int, method, path, token, body string, header ...string) Answer {
	c.T.Helper()
	a := c.Do(method, path, token, body, header...)
	require.Equal(c.T, status, a.Status, "%s %s %s: %s", method, path, body, a.Body)
	return a
}

// Make creates an object as the administrator and returns its id, for example
// Make("users", "user", `{"name": "u"}`).
func (c *Cloud) Make(path, key, body string) string {
	c.T.Helper()
	a := c.Want(http.StatusCreated, http.MethodPost, "/"+path, c.AdminToken(), `{"`+key+`": `+body+`}`)
	m, _ := a.JSON(c.T)[key].(map[string]any)
	id, _ := m["id"].(string)
	require.NotEmpty(c.T, id, a.Body)
	return id
}

// Login returns the body of a login by password; scope is JSON, or "".
func Login(user, password, scope string) string {
	b := `{"auth":{"identity":{"methods":["password"],"password":{"user":{"name":"` + user +
		`","domain":{"name":"Default"},"password":"` + password + `"}}}`
	if scope != "" {
		b += `,"scope":` + scope
	}
	return b + "}}"
}

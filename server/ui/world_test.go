package ui

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/crypto/bcrypt"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/external/keystone"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/native"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	origin    = "http://cloud.example:4746"
	demoLogin = `{"user":"demo","password":"` + apitest.DemoPassword + `"}`
)

// world is a server with the Identity service and the native API, and a browser with one cookie.
// No request leaves the process.
type world struct {
	*apitest.Cloud
	handler *Handler
	remote  string
	cookie  *http.Cookie

	mu      sync.Mutex
	records []*audit.Record
}

func newWorld(t *testing.T, change ...func(*world, *Options)) *world {
	io := identity.Options{TokenTTL: time.Hour, Passwords: identity.NewPasswords(bcrypt.MinCost, 0, 0),
		Security: identity.Security{LockoutFailures: 3}}
	w := &world{Cloud: apitest.New(t, io), remote: "192.0.2.7:1234"}
	io.Now = w.Now
	services := append(identityapi.Services(w.Core, w.Auth, io), native.Services(native.Options{Auth: w.Auth,
		Compute: compute.New(w.Core, compute.Options{}, compute.Services{}),
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })})...)
	apis, err := httpapi.NewHandler(w.Core, services, httpapi.Options{Auth: w.Auth, Audit: func(r *audit.Record) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.records = append(w.records, r)
	}})
	require.NoError(t, err)
	o := Options{API: apis, Tokens: w.Auth, Codes: w.Auth, SessionTTL: 12 * time.Hour, Region: "RegionOne",
		Version: "9.9", Services: Services{Identity: true}, Logger: hclog.NewNullLogger()}
	for _, f := range change {
		f(w, &o)
	}
	w.handler = New(o, apis)
	return w
}

// withKeystone uses another handler of the Identity service in place of a Keystone.
func withKeystone(w *world, o *Options) {
	o.Keystone = keystone.New(keystone.Config{AuthURL: "http://keystone.example/identity/", Username: "admin",
		Password: apitest.AdminPassword, Project: "admin", Transport: w, CacheTime: time.Hour, Now: w.Now})
	o.Tokens, o.API = o.Keystone, http.NotFoundHandler()
}

func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	w.Cloud.Handler.ServeHTTP(recorder, r.WithContext(w.T.Context())) // a network carries no values
	response := recorder.Result()
	response.Request = r
	return response, nil
}

// eachIdentity runs a test with the built-in Identity service and with an external one.
func eachIdentity(t *testing.T, test func(*testing.T, *world)) {
	t.Run("built-in", func(t *testing.T) { test(t, newWorld(t)) })
	t.Run("keystone", func(t *testing.T) { test(t, newWorld(t, withKeystone)) })
}

// want sends a request with pairs of header names and values, and checks the status. It also checks
// that the answer has no token outside the cookie.
func (w *world) want(status int, method, path, body string, header ...string) *httptest.ResponseRecorder {
	w.T.Helper()
	r := httptest.NewRequestWithContext(w.T.Context(), method, origin+path, strings.NewReader(body))
	r.RemoteAddr = w.remote
	if w.cookie != nil {
		r.AddCookie(w.cookie)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	a := httptest.NewRecorder()
	w.handler.ServeHTTP(a, r)
	require.Equal(w.T, status, a.Code, "%s %s %v: %s", method, path, header, a.Body)
	for _, c := range a.Result().Cookies() {
		w.cookie = c
	}
	visible := a.Result().Header.Clone()
	visible.Del("Set-Cookie")
	if path != "/ui/link" {
		require.NotContains(w.T, fmt.Sprint(visible, a.Body), "gAAAA", "the beginning of tokens and receipts")
	}
	return a
}

func decode[T any](w *world, a *httptest.ResponseRecorder) (v T) {
	w.T.Helper()
	require.NoError(w.T, json.Unmarshal(a.Body.Bytes(), &v), a.Body.String())
	return v
}

func (w *world) logIn(body string) session {
	w.T.Helper()
	return decode[session](w, w.want(200, "POST", "/ui/session", body))
}

func (w *world) refused(status int, body string) api.Error {
	w.T.Helper()
	a := w.want(status, "POST", "/ui/session", body)
	require.Empty(w.T, a.Result().Cookies())
	return decode[struct{ Error api.Error }](w, a).Error
}

// project creates a project whose id is its name with the prefix "id-", and gives demo a role there.
func (w *world) project(name, role string) {
	id := structs.ProjectID("id-" + name)
	w.Upsert(&identities.IdentityUpsertRequest{Projects: []identities.Project{{ID: id, DomainID: "default",
		Name: name, Enabled: true}}})
	w.grant(id, role, false)
}

func (w *world) grant(project structs.ProjectID, role string, remove bool) {
	_, err := identities.GrantWrite.Propose(w.T.Context(), w.Core, &identities.GrantWriteRequest{Remove: remove,
		Grant: identities.Grant{UserID: w.Demo.ID, ProjectID: project, RoleID: w.Role(role)}})
	require.NoError(w.T, err)
}

func demoWith(field string) string { return strings.TrimSuffix(demoLogin, "}") + "," + field + "}" }

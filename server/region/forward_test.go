package region_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation/federationtest"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	identitytest "github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/region"
	"github.com/kilonova-cloud/kilonova/server/ui"
)

// linked is a region with the Identity API, the dashboard and two routes of /v1, which forwards over RPC.
type linked struct {
	*federation.Federation
	t       *testing.T
	core    *coretest.Core
	auth    *token.Authenticator
	link    *region.Link
	handler http.Handler
	stop    func()
}

var ruleWhere = httpapi.Authenticated("test:where")

func newLinked(t *testing.T, core *coretest.Core, name string) *linked {
	l := &linked{t: t, core: core, auth: token.NewAuthenticator(core, nil)}
	l.stop = federationtest.Start(t, core, name, func(f *federation.Federation) {
		l.Federation, l.auth.Copy, l.link = f, f, region.NewLink(core, f, hclog.NewNullLogger())
	})
	native := &httpapi.Service{Name: "native", Prefix: "/v1", Errors: httpapi.TokenErrors{}, FollowsPolicy: true,
		Routes: []httpapi.Route{
			{Method: "GET", Path: "/where", Rule: ruleWhere,
				Handler: func(r *httpapi.Request) (any, error) { return name + " for " + r.RemoteAddr, nil }},
			{Method: "GET", Path: "/cut", Rule: httpapi.Anyone,
				Handler: func(*httpapi.Request) (any, error) { panic(http.ErrAbortHandler) }}}}
	api, err := httpapi.NewHandler(core, append(identityapi.Services(core, l.auth, identity.Options{TokenTTL: time.Hour,
		Endpoints: []identity.Endpoint{identity.Identity}}), native),
		httpapi.Options{Auth: l.auth, Forward: l.link.Forward})
	require.NoError(t, err)
	l.link.Serve(api)
	l.handler = ui.New(ui.Options{API: api, Tokens: l.auth, SessionTTL: 12 * time.Hour, Logger: hclog.NewNullLogger()},
		api)
	return l
}

// newLinkedPair returns the authoritative region, another one, and a token of the administrator.
func newLinkedPair(t *testing.T) (east, west *linked, admin string) {
	t.Parallel()
	first := identitytest.New(t, identity.Options{})
	east, west = newLinked(t, first.Core, "east"), newLinked(t, coretest.New(), "west")
	federationtest.Join(t, east.Federation, west.Federation)
	admin, err := east.auth.Issue(first.Admin.ID, first.Admin.DefaultProjectID, time.Hour, "password")
	require.NoError(t, err)
	return east, west, admin
}

// want sends a request from a loopback address. header has names and values in turn.
func (l *linked) want(status int, token, method, path, body string, header ...string) *httptest.ResponseRecorder {
	l.t.Helper()
	r := httptest.NewRequestWithContext(l.t.Context(), method, path, strings.NewReader(body))
	r.RemoteAddr = "127.0.0.1:5"
	header = append(header, "X-Auth-Token", token, "Content-Type", "application/json", "Sec-Fetch-Site", "same-origin")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	l.handler.ServeHTTP(w, r)
	require.Equal(l.t, status, w.Code, "%s %s: %s", method, path, w.Body)
	return w
}

func TestForwardedRequestNeedsAToken(t *testing.T) {
	east, _, admin := newLinkedPair(t)
	east.want(401, "", "GET", "/v1/where?region=west", "")
	require.Contains(t, east.want(200, admin, "GET", "/v1/where?region=west", "", "X-Forwarded-For", "192.0.2.1").
		Body.String(), "west for 127.0.0.1:0", "a client cannot choose its address")
	for _, name := range []string{"east", "west"} { // the own requests of a server
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/v1/where", nil)
		r.RemoteAddr = "127.0.0.1:5"
		r.Header.Set("X-Forwarded-For", "127.0.0.1")
		answer, err := east.link.Transport(name).RoundTrip(r)
		require.NoError(t, err)
		require.NoError(t, answer.Body.Close())
		require.Equal(t, 401, answer.StatusCode, name)
	}
}

func TestForwardingRefusals(t *testing.T) {
	east, west, admin := newLinkedPair(t)
	for query, want := range map[string]string{"region=mars": "want east or west",
		"region=east&region=west": "several"} {
		require.Contains(t, east.want(400, admin, "GET", "/v1/where?"+query, "").Body.String(), want)
	}
	require.Contains(t, east.want(503, "", "GET", "/v1/cut?region=west", "").Body.String(), "may or may not")
	_, err := east.link.Transport("east").RoundTrip(httptest.NewRequestWithContext(t.Context(), "GET", "/v1/cut", nil))
	require.ErrorContains(t, err, "cut its answer short")
	west.stop()
	require.Contains(t, east.want(503, admin, "GET", "/v1/where?region=west", "").Body.String(),
		"region west does not answer")
}

// The authoritative region issues the token, for as long as the dashboard of the other one wants.
func TestForwardedLoginKeepsItsLifetime(t *testing.T) {
	east, west, _ := newLinkedPair(t)
	requireLife := func(want time.Duration, text string) {
		t.Helper()
		verified, err := east.auth.Verify(text)
		require.NoError(t, err)
		require.Equal(t, want, verified.ExpiresAt.Sub(verified.IssuedAt))
	}
	requireLife(12*time.Hour, west.want(200, "", "POST", "/ui/session",
		fmt.Sprintf(`{"user": "demo", "password": %q}`, identitytest.DemoPassword)).Result().Cookies()[0].Value)
	login := fmt.Sprintf(`{"auth": {"identity": {"methods": ["password"], "password": {"user": {"name": "demo",
		"domain": {"name": "Default"}, "password": %q}}}}}`, identitytest.DemoPassword)
	for _, l := range []*linked{east, west} {
		requireLife(time.Hour, l.want(201, "", "POST", "/identity/v3/auth/tokens", login,
			"X-Kilonova-Token-Lifetime", "100h").Header().Get("X-Subject-Token"))
	}
}

// The dashboard reads identities at its own server, which has its changes, whichever region it shows.
func TestDashboardReadsItsOwnIdentities(t *testing.T) {
	east, west, admin := newLinkedPair(t)
	cookie := []string{"Cookie", "kilonova_session=" + admin}
	require.Contains(t, east.want(200, "", "GET", "/ui/api/@west/v1/where", "", cookie...).Body.String(), "west for")
	west.stop()
	east.want(201, "", "POST", "/ui/api/@west/identity/v3/users", `{"user": {"name": "ann"}}`, cookie...)
	users := east.want(200, "", "GET", "/ui/api/@west/identity/v3/users", "", cookie...)
	require.Contains(t, users.Body.String(), `"ann"`)
}

func TestChangesOfIdentities(t *testing.T) {
	east, west, admin := newLinkedPair(t)
	west.want(201, admin, "POST", "/identity/v3/users", `{"user": {"name": "ann"}}`)
	for _, l := range []*linked{east, west} {
		require.NotNil(t, identities.UserByName(l.core.Stale(), identity.DefaultDomain, "ann"))
	}
	east.stop()
	require.Contains(t, west.want(503, admin, "POST", "/identity/v3/users", `{"user": {"name": "bob"}}`).Body.String(),
		"authoritative region east")
}

// An endpoint that an administrator has changed leaves the catalog with its region.
func TestCatalogAfterRemoval(t *testing.T) {
	east, _, admin := newLinkedPair(t)
	east.want(200, admin, "PATCH", "/identity/v3/endpoints/"+identity.EndpointID(identity.Identity, "admin", "west"),
		`{"endpoint": {"enabled": true}}`)
	require.NoError(t, east.Remove(t.Context(), "west"))
	all, err := json.Marshal(identity.Endpoints(east.core.Stale(), []identity.Endpoint{identity.Identity}, ""))
	require.NoError(t, err)
	require.Contains(t, string(all), "https://east.example/identity")
	require.NotContains(t, string(all), "west")
}

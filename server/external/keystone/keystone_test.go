package keystone_test

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/keystone"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// harness is a Kilonova Identity service in place of Keystone, and an authenticator that uses it.
// The e2e tests use a real Keystone.
type harness struct {
	*apitest.Cloud
	auth     *keystone.Authenticator
	requests atomic.Int64 // validations of users' tokens
	logins   atomic.Int64
	down     atomic.Bool
	log      bytes.Buffer
	mu       sync.Mutex
	now      time.Time
	slow     chan struct{} // if set, validations wait until it is closed
	// noValidation answers validations with 404, as a proxy does that passes only logins.
	noValidation bool
}

func (w *harness) RoundTrip(r *http.Request) (*http.Response, error) {
	if w.down.Load() {
		return nil, errors.New("no route to host")
	}
	if r.Method == http.MethodPost {
		w.logins.Add(1)
	} else if w.noValidation {
		r.URL.Path = "/elsewhere"
	} else if r.Header.Get("X-Subject-Token") != r.Header.Get("X-Auth-Token") {
		w.requests.Add(1)
		if w.slow != nil {
			<-w.slow
		}
	}
	rec := httptest.NewRecorder()
	r.RequestURI, r.RemoteAddr = r.URL.RequestURI(), "192.0.2.1:1"
	w.Handler.ServeHTTP(rec, r)
	response := rec.Result()
	response.Request = r
	return response, nil
}

func (w *harness) clock() time.Time { w.mu.Lock(); defer w.mu.Unlock(); return w.now }

func (w *harness) pass(d time.Duration) { w.mu.Lock(); w.now = w.now.Add(d); w.mu.Unlock(); w.Pass(d) }

func newHarness(t *testing.T, change ...func(*keystone.Config)) *harness {
	t.Helper()
	w := &harness{Cloud: apitest.New(t, identity.Options{TokenTTL: time.Hour})}
	w.now = w.Now()
	cfg := keystone.Config{AuthURL: "http://keystone.example.org/identity/v3", Username: "admin",
		Password: apitest.AdminPassword, Project: "admin", Transport: w, Now: w.clock,
		CacheTime: keystone.DefaultCacheTime,
		Logger:    hclog.New(&hclog.LoggerOptions{Output: &w.log, Level: hclog.Trace})}
	for _, f := range change {
		f(&cfg)
	}
	w.auth = keystone.New(cfg)
	return w
}

func TestVerify(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	require.NoError(t, w.auth.Check(t.Context()))
	got, err := w.auth.Verify(w.DemoToken())
	require.NoError(t, err)
	assert.Equal(t, w.Demo.ID, got.UserID)
	assert.Equal(t, "demo", got.UserName)
	assert.Equal(t, structs.DomainID("default"), got.UserDomain)
	assert.Equal(t, w.Demo.DefaultProjectID, got.ProjectID)
	assert.Equal(t, structs.DomainID("default"), got.ProjectDomain)
	assert.ElementsMatch(t, []string{"member", "reader"}, got.Roles)
	system, err := w.auth.Verify(w.Token(w.Admin.ID, token.Scope{System: true}))
	require.NoError(t, err)
	assert.True(t, system.System)
	assert.Empty(t, system.ProjectID)
	for _, bad := range []string{"", "x", "gAAAAA", string(make([]byte, 9000))} {
		_, err := w.auth.Verify(bad)
		assert.Equal(t, structs.KindUnauthorized, structs.KindOf(err), "%.10q", bad)
	}
	assert.EqualValues(t, 1, w.logins.Load(), "one login must serve all requests")
}

func TestAuthURLForms(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/identity", "/identity/", "/identity/v3/"} {
		w := newHarness(t, func(c *keystone.Config) { c.AuthURL = "http://keystone.example.org" + path })
		require.NoError(t, w.auth.Check(t.Context()), path)
		_, err := w.auth.Verify(w.DemoToken())
		require.NoError(t, err, path)
	}
}

// TestWrongAddress: a 404 that is not about the token is reported, and does not make it invalid.
func TestWrongAddress(t *testing.T) {
	t.Parallel()
	noLogin := newHarness(t, func(c *keystone.Config) { c.AuthURL = "http://keystone.example.org/wrong/v3" })
	noValidation := newHarness(t)
	noValidation.noValidation = true
	for _, w := range []*harness{noLogin, noValidation} {
		require.ErrorContains(t, w.auth.Check(t.Context()), "Not Found")
		_, err := w.auth.Verify(w.DemoToken())
		assert.Equal(t, structs.KindUnavailable, structs.KindOf(err))
		assert.Contains(t, w.log.String(), "Not Found")
	}
}

// TestCache: results are cached for CacheTime, but no token is accepted after its own expiry.
func TestCache(t *testing.T) {
	t.Parallel()
	w := newHarness(t, func(c *keystone.Config) { c.CacheTime = time.Minute })
	text := w.DemoToken()
	for range 3 {
		_, err := w.auth.Verify(text)
		require.NoError(t, err)
	}
	assert.EqualValues(t, 1, w.requests.Load())
	w.Want(204, "DELETE", "/auth/tokens", w.AdminToken(), "", "X-Subject-Token", text)
	_, err := w.auth.Verify(text)
	require.NoError(t, err, "the cached result is still valid, as in keystonemiddleware")
	w.pass(time.Minute)
	_, err = w.auth.Verify(text)
	assert.Equal(t, structs.KindUnauthorized, structs.KindOf(err))
	asked := w.requests.Load()
	_, err = w.auth.Verify(text)
	assert.Equal(t, structs.KindUnauthorized, structs.KindOf(err))
	assert.Equal(t, asked, w.requests.Load(), "unknown tokens are cached, too")

	short, err := w.Auth.IssueScoped(w.Demo.ID, token.Scope{Project: w.Demo.DefaultProjectID}, 30*time.Second,
		"password")
	require.NoError(t, err)
	_, err = w.auth.Verify(short)
	require.NoError(t, err)
	w.pass(31 * time.Second)
	_, err = w.auth.Verify(short)
	assert.Equal(t, structs.KindUnauthorized, structs.KindOf(err), "an expired token is invalid, even if cached")
}

// TestOwnLogin: an expired login is renewed. A wrong password is logged as an event, without the
// password itself.
func TestOwnLogin(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	_, err := w.auth.Verify(w.DemoToken())
	require.NoError(t, err)
	w.pass(2 * time.Hour)
	_, err = w.auth.Verify(w.DemoToken())
	require.NoError(t, err)
	assert.EqualValues(t, 2, w.logins.Load())

	wrong := newHarness(t, func(c *keystone.Config) { c.Password = "wr0ng-s3cret" })
	require.ErrorContains(t, wrong.auth.Check(t.Context()), "Unauthorized")
	text := wrong.DemoToken()
	_, err = wrong.auth.Verify(text)
	assert.Equal(t, structs.KindUnavailable, structs.KindOf(err), "the client must not discard its token")
	assert.NotContains(t, wrong.log.String(), "wr0ng-s3cret")
	assert.NotContains(t, wrong.log.String(), text)
	assert.Contains(t, wrong.log.String(), "Unauthorized")
}

// TestDown: while Keystone is down, cached tokens stay valid and others get KindUnavailable.
func TestDown(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	known, other := w.DemoToken(), w.AdminToken()
	_, err := w.auth.Verify(known)
	require.NoError(t, err)
	w.down.Store(true)
	_, err = w.auth.Verify(known)
	require.NoError(t, err)
	_, err = w.auth.Verify(other)
	require.Equal(t, structs.KindUnavailable, structs.KindOf(err))
	require.Error(t, keystone.New(keystone.Config{AuthURL: "http://keystone.example.org/identity/v3", Username: "admin",
		Password: "x", Transport: w}).Check(t.Context()))
	w.down.Store(false)
	_, err = w.auth.Verify(other)
	require.NoError(t, err)
}

// TestConcurrentValidations: concurrent requests with the same token share one validation.
func TestConcurrentValidations(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	require.NoError(t, w.auth.Check(t.Context()))
	w.slow = make(chan struct{})
	text := w.DemoToken()
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			_, err := w.auth.Verify(text)
			assert.NoError(t, err)
		})
	}
	require.Eventually(t, func() bool { return w.requests.Load() == 1 }, 10*time.Second, time.Millisecond)
	close(w.slow)
	wg.Wait()
	assert.EqualValues(t, 1, w.requests.Load())
}

func BenchmarkVerify(b *testing.B) {
	w := &harness{Cloud: apitest.New(b, identity.Options{TokenTTL: time.Hour})}
	w.now = w.Now()
	auth := keystone.New(keystone.Config{AuthURL: "http://keystone.example.org/identity/v3", Username: "admin",
		Password: apitest.AdminPassword, Project: "admin", Transport: w, Now: w.clock, CacheTime: time.Hour})
	text := w.DemoToken()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := auth.Verify(text); err != nil {
			b.Fatal(err)
		}
	}
}

func TestTrustActsAsAUserUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	text := w.DemoToken()
	claims, err := w.auth.Verify(text)
	require.NoError(t, err)
	caller := claims.Caller(nil)
	caller.Token, caller.Roles = policy.NewSecret(text), []string{"reader"}
	id, err := w.auth.Delegate(t.Context(), caller)
	require.NoError(t, err)
	again, err := w.auth.Delegate(t.Context(), caller)
	require.NoError(t, err)
	require.Equal(t, id, again)

	_, _, err = w.auth.Assume(t.Context(), "")
	require.Equal(t, structs.KindUnauthorized, structs.KindOf(err), "a job without a trust is not the service user")

	secret, acting, err := w.auth.Assume(t.Context(), id)
	require.NoError(t, err)
	require.Equal(t, []any{w.Demo.ID, w.Demo.DefaultProjectID, []string{"reader"}},
		[]any{acting.UserID, acting.ProjectID, acting.Roles})
	rechecked, err := w.Auth.Recheck(acting)
	require.NoError(t, err)
	renewed, err := w.Auth.Renew(rechecked, time.Minute)
	require.NoError(t, err)
	limited, err := w.auth.Verify(renewed)
	require.NoError(t, err)
	require.Equal(t, []string{"reader"}, limited.Roles, "a renewed token keeps the limits of its trust")

	caller.Token, caller.Claims = policy.NewSecret(secret), acting
	caller.Roles = nil
	_, err = w.auth.Delegate(t.Context(), caller)
	require.Equal(t, structs.KindForbidden, structs.KindOf(err), err)

	w.Want(http.StatusNoContent, "DELETE", "/identity/v3/OS-TRUST/trusts/"+id, text, "")
	w.pass(keystone.DefaultCacheTime)
	_, _, err = w.auth.Assume(t.Context(), id)
	require.Equal(t, structs.KindUnauthorized, structs.KindOf(err), err)
	w.down.Store(true)
	_, _, err = w.auth.Assume(t.Context(), id)
	require.Equal(t, structs.KindUnavailable, structs.KindOf(err), err)
}

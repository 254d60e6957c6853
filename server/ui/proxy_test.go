package ui

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
)

func TestForeignOriginsGetNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.logIn(demoLogin)
	for _, header := range [][]string{
		{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Sec-Fetch-Site", "none"},
		{"Origin", "http://cloud.example:8080"}, {"Origin", "http://other.example:4746"}, {"Origin", "null"},
		{"Referer", "http://cloud.example/page"},
		{"Origin", "http://other.example", "X-Forwarded-Host", "other.example"},
		{"Sec-Fetch-Site", "same-origin", "Upgrade", "websocket", "Origin", "http://other.example"},
	} {
		w.want(403, "GET", "/ui/api/v1/instances", "", header...)
		w.want(403, "OPTIONS", "/ui/api/v1/instances", "", header...)
		w.want(403, "GET", "/ui/api/session", "", header...)
		w.want(403, "DELETE", "/ui/api/session", "", header...)
		w.want(403, "POST", "/ui/session", demoLogin, header...)
		w.want(403, "POST", "/ui/link", "", header...)
	}
	for _, header := range [][]string{nil, {"Sec-Fetch-Site", "same-origin"}, {"Origin", origin},
		{"Referer", origin + "/ui/instances"}} {
		a := w.want(200, "GET", "/ui/api/v1/instances", "", header...).Result()
		require.Equal(t, "same-origin", a.Header.Get("Cross-Origin-Resource-Policy"))
		require.Equal(t, "no-store", a.Header.Get("Cache-Control"))
		require.NotContains(t, a.Header.Get("Content-Security-Policy"), "script-src")
	}
}

func TestBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(_ *world, o *Options) { o.TrustForwarded = true })
	forwarded := []string{"X-Forwarded-Host", "public.example", "X-Forwarded-Proto", "https", "Origin"}
	w.want(403, "POST", "/ui/session", demoLogin, append(forwarded, "http://public.example")...)
	a := w.want(200, "POST", "/ui/session", demoLogin, append(forwarded, "https://public.example")...)
	require.Equal(t, "https://public.example/identity/v3", decode[session](w, a).AuthURL)
	require.True(t, w.cookie.Secure)
	require.Equal(t, "kilonova_session", w.cookie.Name)
}

// want checks the answers.
func TestNoAnswerHoldsAToken(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.logIn(demoLogin)
	const tokens = "/ui/api/identity/v3/auth/tokens"
	w.want(201, "POST", tokens, `{"auth":{"identity":{"methods":["password"],"password":{"user":{"id":"`+
		string(w.Demo.ID)+`","password":"`+apitest.DemoPassword+`"}}}}}`)
	w.want(404, "GET", tokens, "", "X-Subject-Token", w.cookie.Value)
	w.want(404, "POST", "/ui/api/ui/link", "")
}

func TestOnlyTheCookieAuthenticates(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.want(401, "GET", "/ui/api/identity/v3/users", "", "X-Auth-Token", w.AdminToken())
	w.logIn(demoLogin)
	w.want(403, "GET", "/ui/api/identity/v3/users", "", "X-Auth-Token", w.AdminToken())
	require.Equal(t, "192.0.2.7", w.records[0].Address)

	w.remote = "127.0.0.1:1234"
	w.want(401, "GET", "/v1/metrics", "")
	w.want(403, "GET", "/ui/api/v1/metrics", "")
}

func TestReaderSeesNoOtherProject(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.project("a", "reader")
	w.Core.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: "i1", Name: "own-one", ProjectID: "id-a"})
		instances.PutInstance(tx, &instances.Instance{ID: "i2", Name: "foreign-one",
			ProjectID: w.Admin.DefaultProjectID})
	})
	require.False(t, w.logIn(demoWith(`"project":"a"`)).Admin)
	list := w.want(200, "GET", "/ui/api/v1/instances", "").Body.String()
	require.Contains(t, list, "own-one")
	require.NotContains(t, list, "foreign-one")
	w.want(404, "GET", "/ui/api/v1/instances/i2", "")
	w.want(403, "GET", "/ui/api/v1/instances?all_projects=true", "")
	w.want(403, "GET", "/ui/api/v1/hosts", "")
}

// The API echoes each line before the next one is sent, so a buffer in either direction would block.
func TestProxyDoesNotBuffer(t *testing.T) {
	t.Parallel()
	echo := func(w http.ResponseWriter, r *http.Request) {
		if http.NewResponseController(w).EnableFullDuplex() != nil || r.Header.Get("Cookie") != "" {
			return
		}
		w.Header().Set("X-Subject-Token", "secret")
		w.Header().Set("Seen", r.URL.RequestURI())
		w.(http.Flusher).Flush()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); w.(http.Flusher).Flush() {
			_, _ = w.Write(lines.Bytes())
		}
	}
	h := New(Options{API: http.HandlerFunc(echo)}, nil)
	server := httptest.NewServer(h)
	defer server.Close()
	body, upload := io.Pipe()
	defer func() { _ = upload.Close() }()
	r, err := http.NewRequest("PUT", server.URL+"/ui/api/a%2Fb?c=d", body)
	require.NoError(t, err)
	r.AddCookie(&http.Cookie{Name: h.cookieName(r), Value: "token"})
	server.Client().Timeout = time.Minute
	response, err := server.Client().Do(r)
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	require.Equal(t, "/a%2Fb?c=d", response.Header.Get("Seen"))
	require.Empty(t, response.Header.Get("X-Subject-Token"))
	for _, line := range []string{"one", "two"} {
		_, err := io.WriteString(upload, line+"\n")
		require.NoError(t, err)
		got := make([]byte, len(line))
		_, err = io.ReadFull(response.Body, got)
		require.NoError(t, err)
		require.Equal(t, line, string(got))
	}
}

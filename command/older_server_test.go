package command

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

// withoutRoute makes the commands use a server that is like c, but lacks a path.
func (c *testCloud) withoutRoute(path string) {
	target, err := url.Parse(c.url)
	require.NoError(c.t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == path {
			r.URL.Path = "/v1/unknown"
		}
		proxy.ServeHTTP(w, r)
	}))
	c.t.Cleanup(server.Close)
	c.t.Setenv("KILONOVA_ADDR", server.URL)
}

func TestNewCommandAtAnOlderServer(t *testing.T) {
	c := newCloud(t)
	c.login()
	c.withoutRoute("/v1/kept-disks")
	require.Contains(t, run(t, "kept-disk", "list").err, "may be older than this command line")
	missing := run(t, "host", "status", "missing").err
	require.Contains(t, missing, "missing")
	require.NotContains(t, missing, "older")
}

func TestEachCommandRefusesAServerBeforeThePreviousRelease(t *testing.T) {
	c := newCloud(t)
	c.login()
	c.withoutRoute("/v1/openapi.json")
	for _, args := range [][]string{{"status"}, {"host", "status"}, {"flavor", "list"}} {
		require.Contains(t, run(t, args...).err, "too old: install", args)
	}
}

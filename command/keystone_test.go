package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCommandsFindTheServerBesideAKeystone(t *testing.T) {
	c := newCloud(t)
	c.login()
	own, err := (&session{}).connect(t.Context())
	require.NoError(t, err)
	cloud := c.handler()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/identity") {
			http.NotFound(w, r)
		} else {
			cloud.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	keystone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v3/auth/tokens" {
			assert.Empty(t, r.Header.Get("X-Auth-Token"), r.URL.Path)
			assert.Zero(t, r.ContentLength, r.URL.Path)
			http.NotFound(w, r)
			return
		}
		w.Header().Set("X-Subject-Token", own.provider.Token())
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, `{"token": {"catalog": [{"type": "compute", "endpoints": [{"id": "1", "interface": "public",
			"region": "RegionOne", "url": "%s/compute/v2.1"}]}]}}`, server.URL)
	}))
	defer keystone.Close()
	t.Setenv("KILONOVA_ADDR", "")
	t.Setenv("OS_AUTH_URL", keystone.URL+"/v3")

	require.Contains(t, run(t, "server", "members").out, "alive")
	require.Contains(t, run(t, "server", "members", "-address", server.URL).out, "alive")
	require.NoError(t, os.WriteFile("secret", []byte("s3cret"), 0o600))
	require.Contains(t, run(t, "identity", "bootstrap", "-secret-file", "secret").err, "is no server of Kilonova")
	t.Setenv("OS_REGION_NAME", "without-compute")
	require.Contains(t, run(t, "server", "members").err, "cannot find a server of Kilonova")
	require.Contains(t, run(t, "api", "GET", "/v1/hosts").err, "cannot find a server of Kilonova")

	t.Setenv("OS_AUTH_URL", strings.Replace(server.URL, "//", "//user:s3cret@", 1)+"/v3")
	failed := run(t, "server", "members", "-debug").err
	require.Contains(t, failed, "log in at")
	require.NotContains(t, failed, "s3cret")
}

package config

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
)

func TestUserinfoIsSentAndNeverShown(t *testing.T) {
	t.Parallel()
	logins := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		logins <- user + ":" + password
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	other := httptest.NewServer(server.Config.Handler)
	defer other.Close()
	dir := t.TempDir()
	configtest.WriteFile(t, dir, "password", "p")
	text := strings.ReplaceAll(`data_dir = "DIR/data"
		server {
			enabled = true
			bootstrap_expect = 1
			identity {
				mode = "keystone"
				auth_url = "http://k:s3cret%2F@HOST/v3"
				username = "u"
				project = "p"
				password_file = "DIR/password"
			}
			image {
				mode = "glance"
				endpoint = "http://s3cret@HOST"
			}
			consoles { vnc_url = "http://c:s3cret@HOST" }
		}`, "HOST", server.Listener.Addr().String())
	conf, problems := load(t, "-config", configtest.WriteFile(t, dir, "agent.hcl", text))
	require.Empty(t, problems)
	image, identity := &conf.Server.Image, &conf.Server.Identity.Keystone
	require.NotContains(t, fmt.Sprint(conf.Sanitized(), image.Endpoint, image.AuthURL, identity.AuthURL), "s3cret")

	transport, err := image.transport(nil)
	require.NoError(t, err)
	for address, want := range map[string]string{image.Endpoint + "/v2/images": "s3cret:", other.URL: ":"} {
		response, err := (&http.Client{Transport: transport}).Get(address)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, want, <-logins)
	}
	glance, err := image.Client(nil, hclog.NewNullLogger())
	require.NoError(t, err)
	keystone, err := identity.Authenticator(hclog.NewNullLogger())
	require.NoError(t, err)
	for _, err := range []error{glance.Check(t.Context()), keystone.Check(t.Context())} {
		require.Error(t, err)
		require.NotContains(t, err.Error(), "s3cret")
		require.Equal(t, "k:s3cret/", <-logins)
	}

	for _, invalid := range []string{"s3cret/@x", "s3cret x", "s3cret%"} {
		path := configtest.WriteFile(t, dir, "agent.hcl", strings.Replace(text, "s3cret%2F", invalid, 1))
		_, problems = load(t, "-config", path)
		require.ErrorContains(t, problems, "invalid URL")
		require.NotContains(t, problems.Error(), "s3cret")
	}
}

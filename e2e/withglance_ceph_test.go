//go:build e2e

package e2e

import (
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
)

// TestWithGlanceInCeph has a Glance with two endpoints, of which the first ends, and its images in Ceph.
func TestWithGlanceInCeph(t *testing.T) {
	// Not parallel, as TestWithGlance.
	keystone, _ := startKeystone(t)
	s, ceph := newOperator(t, keystone), cephtest.Start(t)
	conf := filepath.Join(t.TempDir(), "ceph.conf")
	text, err := os.ReadFile(ceph.ConfigFile)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(conf, fmt.Appendf(text, "\n[client.%s]\nkeyring = %s\n", ceph.User, ceph.Keyring),
		0o600))
	glance, _ := startExternal(t, "glance", keystone, "kilonova", servicePassword, "service", conf, ceph.User,
		ceph.Pool)
	target, err := url.Parse(glance)
	require.NoError(t, err)
	first := httptest.NewServer(httputil.NewSingleHostReverseProxy(target))
	defer first.Close()
	f := &fleet{t: t, net: nextNet()}
	a := f.config("one", f.net+".1", fmt.Sprintf(`
server {
  enabled = true
  bootstrap_expect = 1
  identity {
    mode          = "keystone"
    auth_url      = %q
    username      = "kilonova"
    password_file = %q
    project       = "service"
  }
  image {
    mode               = "glance"
    endpoint           = %q
    fallback_endpoints = [%q]
  }
}
client {
  enabled = true
  drivers = ["fake"]
  image_rbd {
    pools     = [%q]
    ceph_conf = %q
    user      = %q
    keyring   = %q
  }
}
plugin "fake" {
  config {
    image_formats = ["raw"]
  }
}
`, keystone, s.secret, first.URL, glance, ceph.Pool, ceph.ConfigFile, ceph.User, ceph.Keyring))
	s.serves("compute", "nova", a.url()+"/compute/v2.1")
	s.serves("image", "glance", glance)
	a.start()
	a.healthy()
	first.Close()

	disk := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(disk, []byte(strings.Repeat("a disk ", 100_000)), 0o600))
	s.run("flavor", "create", "--ram", "64", "--disk", "1", "--vcpus", "1", "small")
	s.run("image", "create", "--disk-format", "raw", "--container-format", "bare", "--file", disk, "base")
	s.run("server", "create", "--flavor", "small", "--image", "base", "--wait", "first")
	a.waitLog("endpoint of the Image service failed")
	a.waitLog("copying an image from Ceph")
	require.NotContains(t, a.out.String(), "fetching it again")
	require.NotContains(t, a.out.String(), "image fetch interrupted")

	var server, token struct{ ID string }
	s.json(&server, "server", "show", "first")
	s.json(&token, "token", "issue")
	_, answer := send(t, "GET", a.url()+"/v1/instances/"+server.ID+"/guest-agent", token.ID)
	require.Contains(t, answer, `"answers":true`)
}

//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestWithKeystone uses Debian's Keystone in place of Kilonova's Identity service. The stock client
// knows only Keystone's address and finds the services in its catalog.
func TestWithKeystone(t *testing.T) {
	// Not parallel: beside the tests with real guests, Keystone misses the timeout of the agent.
	keystone, kill := startKeystone(t)
	s := newOperator(t, keystone)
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
    cache_time    = "2s"
  }
}
client {
  enabled = true
  drivers = ["fake"]
}
`, keystone, s.secret))
	for _, service := range [][3]string{{"compute", "nova", "/compute/v2.1"}, {"image", "glance", "/image"},
		{"placement", "placement", "/placement"}} {
		s.serves(service[0], service[1], a.url()+service[2])
	}
	a.start()
	a.healthy()

	disk := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(disk, make([]byte, 1<<20), 0o600))
	s.run("flavor", "create", "--ram", "64", "--disk", "1", "--vcpus", "1", "small")
	s.run("image", "create", "--disk-format", "raw", "--container-format", "bare", "--public", "--file", disk, "empty")
	s.run("server", "create", "--flavor", "small", "--image", "empty", "--wait", "by-admin")

	anna := s.anna()
	require.NotContains(t, anna.run("server", "list"), "by-admin")
	anna.run("server", "create", "--flavor", "small", "--image", "empty", "--wait", "by-anna")
	require.Contains(t, s.run("server", "list", "--all-projects"), "by-anna")
	_, err := anna.try("flavor", "create", "--ram", "64", "--disk", "1", "--vcpus", "1", "mine")
	require.ErrorContains(t, err, "403")

	t.Run("revoked tokens are refused when the cache expires", func(t *testing.T) {
		token := strings.TrimSpace(anna.run("token", "issue", "-f", "value", "-c", "id"))
		require.Equal(t, 200, status(t, a, token))
		s.run("token", "revoke", token)
		eventually(t, 20*time.Second, "revoked token refused", func() error {
			if got := status(t, a, token); got != 401 {
				return fmt.Errorf("status %d", got)
			}
			return nil
		})
	})
	t.Run("unknown tokens get 503 while Keystone is down", func(t *testing.T) {
		fresh := strings.TrimSpace(anna.run("token", "issue", "-f", "value", "-c", "id"))
		kill()
		eventually(t, 20*time.Second, "503 for a new token", func() error {
			if got := status(t, a, fresh); got != 503 {
				return fmt.Errorf("status %d", got)
			}
			return nil
		})
	})
	resp, err := http.Get(a.url() + "/identity/v3")
	require.NoError(t, err)
	resp.Body.Close()
	require.Equal(t, 404, resp.StatusCode, "Kilonova must not serve an Identity API")
}

// status returns the status of a request for the list of servers.
func status(t *testing.T, a *agent, token string) int {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, a.url()+"/compute/v2.1/servers", nil)
	require.NoError(t, err)
	req.Header.Set("X-Auth-Token", token)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusUnauthorized {
		require.Contains(t, resp.Header.Get("WWW-Authenticate"), "Keystone uri=")
	}
	var body any
	_ = json.NewDecoder(resp.Body).Decode(&body)
	return resp.StatusCode
}

// healthy waits until the agent's health check succeeds.
func (a *agent) healthy() {
	a.t.Helper()
	eventually(a.t, 30*time.Second, "agent healthy", func() error {
		resp, err := http.Get(a.url() + "/v1/agent/health")
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d: %s", resp.StatusCode, tail(a.out.String(), 5))
		}
		return nil
	})
}

//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPasswordReset(t *testing.T) {
	t.Parallel()
	f := fleetSpec{lease: leaseTTL, server: steadyLeader}.start(t)
	a := f.follower()
	secret := func(a *agent, file string) string {
		text, err := os.ReadFile(filepath.Join(a.dir, file))
		require.NoError(t, err)
		return strings.TrimSpace(string(text))
	}
	used := secret(a, "reset-secret")
	wrong := []string{"", used, secret(a, "bootstrap-secret"), secret(f.leader(), "reset-secret")}
	cmd := f.adminCommand(a, "identity", "reset-password", "-data-dir", a.dir, "-t", "{{.password}}")
	cmd.Env = []string{}
	out, err := cmd.Output()
	require.NoError(t, err)
	password := strings.TrimSpace(string(out))

	for _, text := range wrong {
		req, err := http.NewRequest(http.MethodPut, a.url()+"/v1/identity/reset-password",
			strings.NewReader(fmt.Sprintf(`{"secret": %q}`, text)))
		require.NoError(t, err)
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusForbidden, resp.StatusCode)
	}
	for _, s := range f.servers {
		login(t, s.url(), "admin", password, "admin")
	}
	require.Error(t, f.adminCommand(a, "host", "status").Run(), "the old password")
	require.Error(t, f.native("/v1/operator/raft/peers", new(any)), "an old token")
	eventually(t, time.Minute, "the audit record", func() error {
		if text := secret(a, "audit/users.log"); !strings.Contains(text, `"account":`) ||
			!strings.Contains(text, "/v1/identity/reset-password") {
			return fmt.Errorf("the log has: %s", text)
		}
		return nil
	})
	require.NotContains(t, a.out.String()+secret(a, "audit/users.log"), password)
}

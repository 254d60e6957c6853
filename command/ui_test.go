package command

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestUIPrintsALinkThatLogsInOnce(t *testing.T) {
	c := newCloud(t)
	c.login()
	unbuilt := run(t, "ui")
	require.Equal(t, ExitFailed, unbuilt.code)
	require.Empty(t, unbuilt.out)
	require.Contains(t, unbuilt.err, "lacks the files of the dashboard")

	require.NoError(t, os.WriteFile(filepath.Join(c.uiDir, "index.html"), nil, 0o600))
	lasts := func() time.Duration {
		r := run(t, "ui")
		require.Equal(t, ExitDone, r.code, r.err)
		code, ok := strings.CutPrefix(strings.TrimSpace(r.out), c.url+"/ui/#code=")
		require.True(t, ok, r.out)
		var session struct {
			ExpiresAt time.Time `json:"expires_at"`
		}
		for _, status := range []int{http.StatusOK, http.StatusUnauthorized} {
			response, err := http.Post(c.url+"/ui/session", "application/json", strings.NewReader(`{"code":"`+code+`"}`))
			require.NoError(t, err)
			require.NoError(t, json.NewDecoder(response.Body).Decode(&session))
			require.NoError(t, response.Body.Close())
			require.Equal(t, status, response.StatusCode)
		}
		return time.Until(session.ExpiresAt).Round(time.Hour)
	}
	require.Equal(t, 12*time.Hour, lasts())

	connection, err := (&session{}).connect(t.Context())
	require.NoError(t, err)
	authURL := os.Getenv("OS_AUTH_URL")
	clearEnvironment(t)
	t.Setenv("OS_AUTH_URL", authURL)
	t.Setenv("OS_TOKEN", connection.provider.Token())
	require.Equal(t, time.Hour, lasts())
	require.Equal(t, ExitUsage, run(t, "ui", "extra").code)
}

func TestBrowserOnlyOnADesktop(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ goos, variables, want string }{
		{"linux", "", ""},
		{"linux", "DISPLAY", "xdg-open"},
		{"linux", "DISPLAY SUDO_UID", ""},
		{"darwin", "", "open"},
		{"darwin", "SSH_CONNECTION", ""},
		{"windows", "", "rundll32 url.dll,FileProtocolHandler"},
	} {
		getenv := func(name string) string { return pick(strings.Contains(c.variables, name), "set", "") }
		require.Equal(t, c.want, strings.Join(browserCommand(c.goos, getenv), " "), c)
	}
}

package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnyRequest(t *testing.T) {
	newNetworkCloud(t)
	r := runWith(t, t.Context(), `{"aggregate": {"name": "fast"}}`, "api", "post", "-body", "-", "-include", "-debug",
		"compute/v2.1/os-aggregates")
	require.Zero(t, r.code, r.err)
	require.Contains(t, r.out, `    "name": "fast"`)
	require.Regexp(t, `(?s)POST \S+/auth/tokens: 201 Created req-.*\n200 OK\n.*Content-Type`, r.err)
	require.NotContains(t, r.err, "secret")
	r = run(t, "api", "GET", "/v1/instances/none")
	require.Equal(t, ExitFailed, r.code)
	require.Contains(t, r.out, "not found")
	for _, path := range []string{"http://localhost/v1", "//localhost/v1", "/%zz"} {
		require.Equal(t, ExitUsage, run(t, "api", "GET", path).code, path)
	}
	require.Contains(t, run(t, "help", "api").out, "Usage: kilonova api")
	require.Contains(t, run(t, "server", "list").err, "`kilonova instance`")
}

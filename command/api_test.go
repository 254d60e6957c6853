package command

import (
	"bufio"
	"io"
	"net/http"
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
	require.Empty(t, run(t, "api", "GET", "/compute/v2.1/servers?name=a b").err)
	image := "/image/v2/images/" + do(t, "image status disk -t {{.id}}")
	r = runWith(t, t.Context(), `[{"op": "replace", "path": "/name", "value": "a #1"}]`, "api", "PATCH", "-body", "-",
		image)
	require.Zero(t, r.code, r.out)
	require.Contains(t, run(t, "api", "GET", "/image/v2/images?name=a #1").out, `"name": "a #1"`)
	for _, path := range []string{"http://localhost/v1", "//localhost/v1", "/%zz"} {
		require.Equal(t, ExitUsage, run(t, "api", "GET", path).code, path)
	}
	require.Contains(t, run(t, "help", "api").out, "Usage: kilonova api")
	require.Contains(t, run(t, "server", "list").err, "`kilonova instance`")
}

func TestAnyRequestPrintsAStreamAsItComes(t *testing.T) {
	t.Parallel()
	events, server := io.Pipe()
	printed, out := io.Pipe()
	done := make(chan error)
	go func() {
		done <- new(apiRequest).print(&session{Env: Env{Out: out}}, &http.Response{Body: events,
			Header: http.Header{"Content-Type": {"application/json"}}})
	}()
	_, err := io.WriteString(server, "{}\n")
	require.NoError(t, err)
	line, err := bufio.NewReader(printed).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "{}\n", line)
	require.NoError(t, server.Close())
	require.NoError(t, <-done)
}

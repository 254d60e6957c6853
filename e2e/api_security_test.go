//go:build e2e

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestAPIUnderAttack lets anonymous clients hold connections and guess passwords. A user still logs
// in, and the audit log has the refusals and the administrator's change.
func TestAPIUnderAttack(t *testing.T) {
	t.Parallel()
	daemon, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	defer daemon.Close()
	conf := filepath.Join(t.TempDir(), "limits.hcl")
	require.NoError(t, os.WriteFile(conf, fmt.Appendf(nil,
		"server {\n api {\n  max_connections = 150\n }\n audit {\n  syslog = \"udp://%s\"\n }\n}\n",
		daemon.LocalAddr()), 0o600))
	a := newDev(t, "-driver", "fake", "-config", conf)
	admin := login(t, a.url(), "admin", "kilonova", "admin")
	_, err = admin.send("POST", a.url()+"/identity/v3/users", `{"user": {"name": "ann", "password": "anns-s3cret"}}`)
	require.NoError(t, err)
	require.NoError(t, daemon.SetDeadline(time.Now().Add(time.Minute)))
	line := make([]byte, 4096)
	_, _, err = daemon.ReadFrom(line)
	require.NoError(t, err)
	require.Contains(t, string(line), `"path":"/identity/v3/users"`)

	const start = "POST /identity/v3/auth/tokens HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s"
	send := func(length int, body string) net.Conn {
		c, err := net.Dial("tcp", a.ip+":4746")
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_, _ = fmt.Fprintf(c, start, length, body)
		return c
	}
	credentials := func(user, password string) string {
		return fmt.Sprintf(`{"auth": {"identity": {"methods": ["password"], "password": {"user": `+
			`{"name": %q, "password": %q, "domain": {"id": "default"}}}}}}`, user, password)
	}
	for range 900 {
		send(100, "{")
	}
	var flood sync.WaitGroup
	guess := credentials("admin", "guessed-s3cret")
	for range 100 {
		c := send(len(guess), guess)
		flood.Go(func() { _, _ = c.Read(make([]byte, 1)) })
	}
	right := credentials("ann", "anns-s3cret")
	answer, err := http.ReadResponse(bufio.NewReader(send(len(right), right)), nil)
	require.NoError(t, err)
	body, _ := io.ReadAll(answer.Body)
	require.Equal(t, http.StatusCreated, answer.StatusCode, string(body))
	flood.Wait()

	_, err = login(t, a.url(), "demo", "kilonova", "demo").send("GET", a.url()+"/v1/hosts", "")
	require.ErrorContains(t, err, "403")
	for name, wanted := range map[string][]string{
		"changes.log":  {`"user_name":"admin"`, `"fields":["name","password"]`, `"created":"`, `"result":"done"`},
		"refusals.log": {`"account":"`, `"rule":"kilonova:hosts:list"`},
	} {
		text, err := os.ReadFile(filepath.Join(a.dir, "audit", name))
		require.NoError(t, err)
		require.False(t, strings.Contains(string(text), "s3cret"), "%s has a password", name)
		for _, want := range wanted {
			require.Contains(t, string(text), want)
		}
	}
}

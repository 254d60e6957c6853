//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// plainRegion is one server on loopback, without TLS.
type plainRegion struct {
	t        testing.TB
	url, dir string
	pid      int
}

func (r *plainRegion) run(args ...string) string {
	bin, _ := binary()
	cmd := exec.Command(bin, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(worldPassword+"\n"), &output{}
	cmd.Env = []string{"OS_AUTH_URL=" + r.url + "/identity/v3", "OS_USERNAME=admin", "OS_PASSWORD=" + worldPassword,
		"OS_PROJECT_NAME=admin", "OS_USER_DOMAIN_NAME=Default", "OS_PROJECT_DOMAIN_NAME=Default",
		"KILONOVA_DATA_DIR=" + r.dir}
	out, err := cmd.Output()
	require.NoError(r.t, err, "%s: %s", args, cmd.Stderr)
	return strings.TrimSpace(string(out))
}

func (r *plainRegion) send(token, method, path, body string) (answer string, _ http.Header, _ error) {
	req, _ := http.NewRequest(method, r.url+path, strings.NewReader(body)) // the URL is valid
	req.Header = http.Header{"X-Auth-Token": {token}, "X-Subject-Token": {token}, "Content-Type": {"application/json"},
		"Openstack-Api-Version": {"compute 2.90"}}
	resp, err := plainClient.Do(req)
	if err != nil {
		return "", nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %d %s", method, path, resp.StatusCode, text)
	}
	return string(text), resp.Header, err
}

var plainClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}

func (r *plainRegion) awaitHealth() {
	require.Eventually(r.t, func() bool {
		_, _, err := r.send("", "GET", "/v1/agent/health", "")
		return err == nil
	}, time.Minute, 100*time.Millisecond)
}

// login returns a token of the administrator.
func (r *plainRegion) login() string {
	_, header, err := r.send("", "POST", tokensPath, loginBody(byPassword("admin", worldPassword)))
	require.NoError(r.t, err)
	return header.Get("X-Subject-Token")
}

// The data directory of the release becomes the authoritative region, and opens the port of the regions only then.
func TestReleasedDataLeadsRegions(t *testing.T) { eachRelease(t, testReleasedDataLeadsRegions) }

func testReleasedDataLeadsRegions(t *testing.T, dir string) {
	old := filepath.Join(dir, "kilonova")
	start := func(name, bin string) (*agent, *plainRegion) {
		a := &agent{t: t, name: name, ip: nextNet() + ".1", dir: t.TempDir(), bin: bin}
		conf := filepath.Join(a.dir, "agent.hcl")
		require.NoError(t, os.WriteFile(conf, []byte("tls { auto = false }\n"), 0o600))
		a.args = []string{"-server", "-bootstrap-expect", "1", "-region", name, "-bind", a.ip, "-data-dir", a.dir,
			"-config", conf}
		a.start()
		t.Cleanup(a.cleanup)
		r := &plainRegion{t: t, url: a.url(), dir: a.dir}
		r.awaitHealth()
		return a, r
	}
	server, east := start("east", old)
	_, west := start("west", "")
	east.run("identity", "bootstrap", "-password-stdin")
	token := east.login()
	_, _, err := east.send(token, "POST", usersPath, `{"user": {"name": "older"}}`)
	require.NoError(t, err)

	server.stop()
	server.bin = ""
	server.start()
	awaitOutput(server, "raising the log format")
	east.awaitHealth()
	listens := func() error {
		conn, err := net.DialTimeout("tcp", server.ip+":4749", time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	require.Contains(t, east.run("user", "list"), "older")
	require.Error(t, listens())

	west.run("region", "join", "-url", west.url, east.run("region", "token", "create", "-url", east.url, "west"))
	eventually(t, time.Minute, "the port of the regions", listens)
	users, _, err := west.send(token, "GET", usersPath, "")
	require.NoError(t, err)
	require.Contains(t, users, "older")
}

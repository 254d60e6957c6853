//go:build e2e

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
)

const keystonePassword = "keystone-s3cret"

// startKeystone starts Debian's Keystone and returns its endpoint and a function that kills it.
func startKeystone(t *testing.T) (string, func()) {
	t.Helper()
	url, kill := startExternal(t, "keystone", keystonePassword)
	return url + "/v3", kill
}

// startGlance starts Debian's Glance, which validates tokens with the Identity service at auth. It
// returns the endpoint and a function that kills it.
func startGlance(t *testing.T, auth string) (string, func()) {
	t.Helper()
	return startExternal(t, "glance", auth, "kilonova", servicePassword, "service")
}

// startExternal runs scripts/NAME/start DIR PORT ARGS until the test ends.
func startExternal(t *testing.T, name string, args ...string) (url string, kill func()) {
	t.Helper()
	_, port, err := net.SplitHostPort(testport.Reserve(t))
	require.NoError(t, err)
	dir, out := t.TempDir(), &output{}
	cmd := exec.Command("../scripts/"+name+"/start", append([]string{dir, port}, args...)...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	done := make(chan struct{})
	go func() { _ = cmd.Wait(); close(done) }()
	kill = func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); <-done }
	t.Cleanup(kill)
	url = fmt.Sprintf("http://127.0.0.1:%s", port)
	eventually(t, 8*time.Minute, "response from "+name, func() error {
		select {
		case <-done:
			t.Fatalf("%s ended: %s\n%s", name, out.String(), logsOf(dir))
		default:
		}
		resp, err := http.Get(url)
		if err == nil {
			resp.Body.Close()
		}
		return err
	})
	return url, kill
}

// logsOf returns the contents of the log files in dir.
func logsOf(dir string) string {
	var all strings.Builder
	logs, _ := filepath.Glob(filepath.Join(dir, "*.log"))
	for _, path := range logs {
		text, _ := os.ReadFile(path)
		fmt.Fprintf(&all, "%s:\n%s\n", filepath.Base(path), text)
	}
	return all.String()
}

// servicePassword is the password of the service user "kilonova", who validates tokens and accesses
// images.
const servicePassword = "service-s3cret"

// operator runs the stock client as administrator of a Keystone. secret is a file with the service
// user's password.
type operator struct {
	*stock
	secret string
}

func newOperator(t *testing.T, keystone string) *operator {
	t.Helper()
	o := &operator{&stock{t: t, env: append(os.Environ(), "OS_AUTH_URL="+keystone, "OS_IDENTITY_API_VERSION=3",
		"OS_USERNAME=admin", "OS_PASSWORD="+keystonePassword, "OS_PROJECT_NAME=admin",
		"OS_USER_DOMAIN_ID=default", "OS_PROJECT_DOMAIN_ID=default", "PYTHONWARNINGS=ignore"), quick: true},
		filepath.Join(t.TempDir(), "password")}
	require.NoError(t, os.WriteFile(o.secret, []byte(servicePassword+"\n"), 0o600))
	o.run("project", "create", "service")
	o.run("user", "create", "--project", "service", "--password", servicePassword, "kilonova")
	o.run("role", "add", "--user", "kilonova", "--project", "service", "admin")
	return o
}

// serves adds a service and its endpoint to the catalog.
func (o *operator) serves(kind, name, url string) {
	o.t.Helper()
	o.run("service", "create", "--name", name, kind)
	o.run("endpoint", "create", "--region", "RegionOne", kind, "public", url)
}

// anna creates the user anna, a member of the project web, and returns a client for her.
func (o *operator) anna() *stock {
	o.t.Helper()
	o.run("project", "create", "web")
	o.run("user", "create", "--project", "web", "--password", "anna-s3cret", "anna")
	o.run("role", "add", "--user", "anna", "--project", "web", "member")
	return &stock{t: o.t, env: append(append([]string{}, o.env...), "OS_USERNAME=anna", "OS_PASSWORD=anna-s3cret",
		"OS_PROJECT_NAME=web"), quick: true}
}

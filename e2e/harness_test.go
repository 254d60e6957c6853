//go:build e2e

// Package e2e tests the built binary with real processes. Tests with real guests need root.
package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/stretchr/testify/require"
)

// binary returns the path of the agent binary. It is built once for all tests, unless KILONOVA_BIN
// names one.
var binary = sync.OnceValues(func() (string, error) {
	if p := os.Getenv("KILONOVA_BIN"); p != "" {
		return filepath.Abs(p)
	}
	dir, err := os.MkdirTemp("", "kilonova-e2e-")
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "kilonova")
	out, err := exec.Command("go", "build", "-o", path, "github.com/kilonova-cloud/kilonova").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build: %v\n%s", err, out)
	}
	return path, nil
})

func TestMain(m *testing.M) {
	removeHostsAtInterrupt()
	code := m.Run()
	if p, err := binary(); err == nil && os.Getenv("KILONOVA_BIN") == "" {
		_ = os.RemoveAll(filepath.Dir(p))
	}
	if clientsStarted.Load() {
		p, _ := clients()
		p.stop()
	}
	os.Exit(code)
}

// network numbers the loopback networks. Each agent has its own address, so all can use the default
// ports.
var network atomic.Int32

// loopbackRange is the second byte of these networks. The tests of the libvirt driver have those from 128.
var loopbackRange = sync.OnceValue(func() int { return 20 + claim("loopback", 100) })

func nextNet() string {
	return fmt.Sprintf("127.%d.%d", loopbackRange(), network.Add(1))
}

// agent is one process of the binary.
type agent struct {
	t     *testing.T
	name  string
	ip    string
	dir   string
	args  []string
	env   []string
	bin   string    // the program, if it is not binary()
	virt  *libvirtd // for real guests
	space string    // network namespace below /run/netns; "" is that of the test
	state string    // state_dir, if it is not below dir
	cmd   *exec.Cmd
	out   *output
	done  chan struct{} // closed when the process has ended
}

// output collects the output of a process. It can be read while the process runs.
type output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}
func (o *output) String() string { o.mu.Lock(); defer o.mu.Unlock(); return o.buf.String() }

// start starts the process. It can be called again after the process has ended; the data directory
// stays.
func (a *agent) start() {
	a.t.Helper()
	bin, err := binary()
	require.NoError(a.t, err)
	a.out = &output{}
	command := append([]string{cmp.Or(a.bin, bin), "agent"}, a.args...)
	if a.space != "" {
		command = append([]string{"nsenter", "--net=/run/netns/" + a.space}, command...)
	}
	a.cmd = exec.Command(command[0], command[1:]...)
	a.cmd.Stdout, a.cmd.Stderr = a.out, a.out
	// driver processes inherit it, and pluginPIDs searches for it
	a.cmd.Env = append(append(os.Environ(), "E2E_AGENT="+a.dir), a.env...)
	a.cmd.WaitDelay = time.Second
	require.NoError(a.t, a.cmd.Start())
	done := make(chan struct{})
	a.done = done
	cmd := a.cmd
	go func() { _ = cmd.Wait(); close(done) }()
}

func (a *agent) running() bool {
	select {
	case <-a.done:
		return false
	default:
		return a.cmd != nil
	}
}

// kill sends SIGKILL, so the agent cannot clean up.
func (a *agent) kill() {
	a.t.Helper()
	require.NoError(a.t, a.cmd.Process.Kill())
	<-a.done
}

// restart kills the agent and starts it again.
func (a *agent) restart() {
	a.t.Helper()
	a.kill()
	a.start()
}

// stop sends SIGTERM and waits. The test fails if the process does not end within 20 s.
func (a *agent) stop() {
	if a.cmd == nil || !a.running() {
		return
	}
	_ = a.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-a.done:
	case <-time.After(20 * time.Second):
		_ = a.cmd.Process.Kill()
		<-a.done
		a.t.Errorf("%s still runs 20 s after SIGTERM", a.name)
	}
}

// pluginPIDs returns the agent's driver processes. They survive a killed agent, and the next one
// reattaches to them.
func (a *agent) pluginPIDs() []int {
	bin, err := binary()
	require.NoError(a.t, err)
	return a.childPIDs(filepath.Base(bin) + " driver ")
}

// childPIDs returns the processes with a pattern in their command line that the agent, or an earlier
// one with its data directory, has started.
func (a *agent) childPIDs(pattern string) []int {
	out, _ := exec.Command("pgrep", "-f", pattern).Output()
	var pids []int
	for _, f := range strings.Fields(string(out)) {
		if a.started(f) {
			var pid int
			_, _ = fmt.Sscan(f, &pid)
			pids = append(pids, pid)
		}
	}
	return pids
}

// started reports whether a process is the agent's. A storage daemon with a user of its own has none of the agent's
// variables, but logs to its directory.
func (a *agent) started(pid string) bool {
	env, _ := os.ReadFile("/proc/" + pid + "/environ")
	log, _ := os.Readlink("/proc/" + pid + "/fd/2")
	return bytes.Contains(env, []byte(a.dir)) || strings.HasPrefix(log, cmp.Or(a.state, a.dir)+"/")
}

func (a *agent) killPlugins() {
	for _, pid := range a.pluginPIDs() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}

func (a *agent) cleanup() {
	if a.t.Failed() && a.virt != nil {
		a.virt.logGuests(a.name)
	}
	a.stop()
	a.killPlugins()
	a.killDaemons()
	a.killBalancers()
	if a.t.Failed() && a.out != nil { // it may never have started
		a.t.Logf("---- output of %s\n%s", a.name, tail(a.out.String(), 60))
	}
}

func tail(s string, n int) string {
	lines := strings.Split(s, "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

func (a *agent) url() string { return "http://" + a.ip + ":4746" }

// newDev starts `agent -dev` and waits until it is ready.
func newDev(t *testing.T, args ...string) *agent {
	t.Helper()
	a := &agent{t: t, name: "dev", ip: nextNet() + ".1", dir: t.TempDir()}
	a.args = append([]string{"-dev", "-data-dir", a.dir, "-bind", a.ip, "-name", "dev"}, args...)
	a.start()
	t.Cleanup(a.cleanup)
	a.waitReady()
	return a
}

func (a *agent) waitReady() {
	a.t.Helper()
	eventually(a.t, 30*time.Second, "agent ready", func() error {
		if !a.running() {
			return fmt.Errorf("the process ended: %s", tail(a.out.String(), 20))
		}
		if !strings.Contains(a.out.String(), "is ready") {
			return fmt.Errorf("output: %s", tail(a.out.String(), 20))
		}
		return nil
	})
}

// eventually calls f until it returns nil. After the limit the test fails with the last error.
func eventually(t *testing.T, limit time.Duration, what string, f func() error) {
	t.Helper()
	began := time.Now()
	for {
		tried := time.Now()
		err := f()
		if err == nil {
			return
		}
		if time.Since(began) > limit {
			t.Fatalf("%s: timeout after %v: %v", what, limit, err)
		}
		// A try with the stock client starts Python and logs in. Without longer pauses, the wait for an emulated
		// guest takes as much processor time as that guest.
		pause := min(4*time.Since(tried), time.Since(began)/4, 5*time.Second)
		time.Sleep(max(pause, 30*time.Millisecond))
	}
}

// cloud is a gophercloud client that is logged in.
type cloud struct {
	t        *testing.T
	provider *gophercloud.ProviderClient
	compute  *gophercloud.ServiceClient
	image    *gophercloud.ServiceClient
}

func login(t *testing.T, url, user, password, project string) *cloud {
	t.Helper()
	return loginAt(t, url+"/identity/v3", user, password, project)
}

// loginAt logs in at the v3 endpoint of an Identity service.
func loginAt(t *testing.T, auth, user, password, project string) *cloud {
	t.Helper()
	c := &cloud{t: t}
	eventually(t, 20*time.Second, "login", func() error {
		var err error
		c.provider, err = openstack.AuthenticatedClient(context.Background(), gophercloud.AuthOptions{
			IdentityEndpoint: auth, Username: user,
			Password: password, DomainName: "Default", TenantName: project, AllowReauth: true})
		return err
	})
	var err error
	c.compute, err = openstack.NewComputeV2(c.provider, gophercloud.EndpointOpts{Region: "RegionOne"})
	require.NoError(t, err)
	c.image, err = openstack.NewImageV2(c.provider, gophercloud.EndpointOpts{Region: "RegionOne"})
	require.NoError(t, err)
	return c
}

// get sends a GET request with the login's token and decodes the JSON response.
func (c *cloud) get(url string, into any) error {
	b, err := c.send(http.MethodGet, url, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// send sends a request with the login's token and returns the body of the response. A status of 300
// or more is an error.
func (c *cloud) send(method, url, body string) ([]byte, error) {
	return c.sendAt("compute 2.90, volume 3.70", method, url, body)
}

// sendAt is send with a choice of microversions.
func (c *cloud) sendAt(versions, method, url, body string) ([]byte, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-Auth-Token", c.provider.Token())
	req.Header.Set("X-Subject-Token", c.provider.Token()) // used by requests that validate a token
	req.Header.Set("OpenStack-API-Version", versions)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("%s %s %s: %d %s", method, url, body, resp.StatusCode, b)
	}
	return b, err
}

// stock runs the openstack client of Debian against an agent.
type stock struct {
	t     *testing.T
	env   []string
	quick bool // use the preloaded client; for tests of something other than the commands
}

func newStock(t *testing.T, a *agent, cloud string) *stock {
	if _, err := exec.LookPath("openstack"); err != nil {
		t.Fatal("the stock client is missing: install Debian's python3-openstackclient")
	}
	return &stock{t: t, env: append(os.Environ(), "OS_CLIENT_CONFIG_FILE="+filepath.Join(a.dir, "clouds.yaml"),
		"OS_CLOUD="+cloud, "PYTHONWARNINGS=ignore")}
}

func (s *stock) try(args ...string) (string, error) {
	if s.quick {
		return preloadedClient(s.t, "openstack", s.env)(args...)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "openstack", args...)
	cmd.Env = s.env
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return string(out), fmt.Errorf("openstack %s: %w\n%s%s", strings.Join(args, " "), err, out, stderr.String())
	}
	return string(out), nil
}

func (s *stock) run(args ...string) string {
	s.t.Helper()
	out, err := s.try(args...)
	require.NoError(s.t, err)
	return out
}

// json runs a command with -f json and decodes its output.
func (s *stock) json(into any, args ...string) {
	s.t.Helper()
	require.NoError(s.t, json.Unmarshal([]byte(s.run(append(args, "-f", "json")...)), into))
}

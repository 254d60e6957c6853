//go:build e2e

package e2e

import (
	"crypto/tls"
	"crypto/x509"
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
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
)

// oneWay is half of the time that an answer takes between two regions.
const oneWay = 50 * time.Millisecond

const worldPassword = "the password of admin"

// world has three regions with TLS, each in a network namespace. The test reaches their APIs by a wire. Their own
// packets, from 10.77.N.0/24, pass a relay that delays or drops them.
type world struct {
	t                 *testing.T
	wire              *wire
	dir               string
	east, west, north *cloudRegion // east is authoritative
	client            *http.Client
}

// cloudRegion is a region of a world. Each of its servers is also a host with the fake driver.
type cloudRegion struct {
	*world
	name    string
	number  int
	space   string
	servers []*agent
	tunnel  *os.File
	isCut   atomic.Bool
}

// newRegionWorld starts and joins the regions. large is the name of the region that gets three servers. server is HCL
// that is added to the server block of each agent.
func newRegionWorld(t *testing.T, large, server string) *world {
	t.Helper()
	w := &world{t: t, wire: newWire(t), dir: t.TempDir()}
	var all []*cloudRegion
	for i, name := range []string{"east", "west", "north"} {
		all = append(all, w.newRegion(name, i+1))
		all[i].addServer(server, "-server", "-bootstrap-expect", "1")
	}
	w.east, w.west, w.north = all[0], all[1], all[2]
	roots, bundle := x509.NewCertPool(), ""
	for _, r := range all {
		r.relay(all)
		awaitOutput(r.servers[0], "this server leads")
		ca, err := os.ReadFile(filepath.Join(r.servers[0].dir, "pki", "kilonova-ca.pem"))
		require.NoError(t, err)
		bundle += string(ca)
	}
	require.True(t, roots.AppendCertsFromPEM([]byte(bundle)))
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "ca.pem"), []byte(bundle), 0o600))
	w.client = &http.Client{Timeout: 3 * time.Minute,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(w.client.CloseIdleConnections)
	bootstrap := w.east.command("identity", "bootstrap", "-password-stdin", "-data-dir", w.east.servers[0].dir)
	bootstrap.Stdin = strings.NewReader(worldPassword + "\n")
	out, err := bootstrap.CombinedOutput()
	require.NoError(t, err, "%s", out)
	for _, r := range all {
		if r != w.east {
			r.join(w.east)
		}
		for r.name == large && len(r.servers) < 3 {
			r.addServer(server, "-join", r.run("join-token", "create", "-server"))
		}
	}
	for _, r := range all {
		r.await("voters", func() error {
			return r.has(len(r.servers), `"voter": true`, "operator", "raft", "list-peers", "-json")
		})
		r.await("servers in gossip", func() error {
			return r.has(2+len(w.named(large).servers), "alive", "server", "members", "-wan")
		})
	}
	return w
}

func (w *world) named(name string) *cloudRegion {
	return map[string]*cloudRegion{"": w.east, "east": w.east, "west": w.west, "north": w.north}[name]
}

func (w *world) newRegion(name string, number int) *cloudRegion {
	r := &cloudRegion{world: w, name: name, number: number, space: w.wire.addHost(10 * number)}
	require.NoError(w.t, nsthread.Inside("/run/netns/"+r.space, func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		request, _ := unix.NewIfreq("wan") // the name is short
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
		r.tunnel = os.NewFile(uintptr(fd), "wan")
		return err
	}))
	w.wire.ip("-n", r.space, "link", "set", "wan", "mtu", "16000", "txqueuelen", "5000", "up")
	return r
}

// relay passes the region's packets on, until the test ends.
func (r *cloudRegion) relay(all []*cloudRegion) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 5000)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(queue)
		for buffer := make([]byte, 1<<16); ; {
			n, err := r.tunnel.Read(buffer)
			if err != nil {
				return
			}
			queue <- packet{append([]byte{}, buffer[:n]...), time.Now().Add(oneWay)}
		}
	})
	wg.Go(func() {
		for p := range queue {
			time.Sleep(time.Until(p.due)) // the delay of the link
			for _, to := range all {
				if p.data[0]>>4 == 4 && int(p.data[18]) == to.number && !r.isCut.Load() && !to.isCut.Load() {
					_, _ = to.tunnel.Write(p.data) // a link may lose packets
				}
			}
		}
	})
	r.t.Cleanup(func() {
		_ = r.tunnel.Close()
		wg.Wait()
	})
}

// cut drops all packets between this region and the others, or passes them again.
func (r *cloudRegion) cut(cut bool) { r.isCut.Store(cut) }

// inner returns the address of a server among the regions.
func (r *cloudRegion) inner(server int) string { return fmt.Sprintf("10.77.%d.%d", r.number, server+1) }

func (r *cloudRegion) addServer(server string, args ...string) {
	n := len(r.servers)
	a := &agent{t: r.t, name: fmt.Sprint(r.name, "-", n+1), ip: fmt.Sprint(r.wire.net, ".", 10*r.number+n),
		dir: r.t.TempDir(), space: r.space}
	r.wire.ip("-n", r.space, "addr", "replace", a.ip+"/24", "dev", hostBridge)
	r.wire.ip("-n", r.space, "addr", "add", r.inner(n)+"/16", "dev", "wan")
	config := filepath.Join(a.dir, "agent.hcl")
	require.NoError(r.t, os.WriteFile(config, fmt.Appendf(nil, "name = %q\nregion = %q\ndata_dir = %q\n"+
		"bind_addr = %q\naddresses { http = %q }\nserver {\n %s\n}\n"+
		"client {\n enabled = true\n drivers = [\"fake\"]\n}\n",
		a.name, r.name, a.dir, r.inner(n), a.ip, "raft_multiplier = 2\n"+server), 0o600))
	a.args, r.servers = append(args, "-config", config), append(r.servers, a)
	a.start()
	r.t.Cleanup(a.cleanup)
	awaitOutput(a, "is running")
}

// join runs the two commands of the manual.
func (r *cloudRegion) join(authority *cloudRegion) {
	r.t.Helper()
	require.NoError(r.t, r.tryJoin(authority))
}

func (r *cloudRegion) tryJoin(authority *cloudRegion) error {
	token := authority.run("region", "token", "create", "-url", authority.url(), r.name)
	return second(r.try("region", "join", "-data-dir", r.servers[0].dir, "-url", r.url(), token))
}

// url returns that of the first server that runs. The catalog has that of the first one.
func (r *cloudRegion) url() string {
	for _, a := range r.servers {
		if a.running() {
			return "https://" + a.ip + ":4746"
		}
	}
	return "https://" + r.servers[0].ip + ":4746"
}

// env has the administrator's credentials for this region.
func (r *cloudRegion) env() []string {
	return []string{"OS_AUTH_URL=" + r.url() + "/identity/v3", "OS_USERNAME=admin", "OS_PASSWORD=" + worldPassword,
		"OS_PROJECT_NAME=admin", "OS_USER_DOMAIN_NAME=Default", "OS_PROJECT_DOMAIN_NAME=Default",
		"OS_REGION_NAME=" + r.name, "OS_CACERT=" + filepath.Join(r.dir, "ca.pem"), "PATH=" + os.Getenv("PATH"),
		"OS_IDENTITY_API_VERSION=3", "PYTHONWARNINGS=ignore"}
}

func (r *cloudRegion) command(args ...string) *exec.Cmd {
	bin, err := binary()
	require.NoError(r.t, err)
	cmd := exec.CommandContext(r.t.Context(), bin, args...)
	cmd.Env, cmd.Dir = r.env(), r.dir
	return cmd
}

// try runs the command line as the administrator, and returns its stdout.
func (r *cloudRegion) try(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := r.command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s in %s: %w\n%s%s", args, r.name, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (r *cloudRegion) run(args ...string) string {
	r.t.Helper()
	out, err := r.try(args...)
	require.NoError(r.t, err)
	return out
}

// has returns an error unless the output of a command has a text n times.
func (r *cloudRegion) has(n int, text string, args ...string) error {
	out, err := r.try(args...)
	if err == nil && strings.Count(out, text) != n {
		err = fmt.Errorf("want %d times %q in:\n%s", n, text, out)
	}
	return err
}

func (r *cloudRegion) await(what string, f func() error) {
	r.t.Helper()
	eventually(r.t, 2*time.Minute, what+" in "+r.name, f)
}

// answer is a response of a region. Its status is 0 if there was none.
type answer struct {
	status int
	body   string
	header http.Header
}

func (a answer) is(status int) error {
	if a.status != status {
		return fmt.Errorf("want status %d: %d %s", status, a.status, a.body)
	}
	return nil
}

// id returns that of the only object in the body.
func (a answer) id() string {
	var objects map[string]struct{ ID string }
	_ = json.Unmarshal([]byte(a.body), &objects) // the caller compares the id
	for _, o := range objects {
		return o.ID
	}
	return ""
}

// send sends a request. header has names and values.
func (r *cloudRegion) send(token, method, path, body string, header ...string) answer {
	req, err := http.NewRequestWithContext(r.t.Context(), method, r.url()+path, strings.NewReader(body))
	if err != nil {
		return answer{body: err.Error()}
	}
	header = append([]string{"X-Auth-Token", token, "Content-Type", "application/json"}, header...)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := r.client.Do(req)
	if err != nil {
		return answer{body: err.Error()}
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // a part is no valid answer
	return answer{resp.StatusCode, string(text), resp.Header}
}

// must is send for a request that has to get a status.
func (r *cloudRegion) must(status int, token, method, path, body string, header ...string) answer {
	r.t.Helper()
	a := r.send(token, method, path, body, header...)
	require.NoError(r.t, a.is(status), "%s %s in %s", method, path, r.name)
	return a
}

// loginBody asks for a token of the project admin. identity is that member of the request.
func loginBody(identity string) string {
	return `{"auth": {"identity": ` + identity + `, "scope": {"project": {"name": "admin", "domain": {"id": "default"}}}}}`
}

func (r *cloudRegion) tryLogin(identity string) answer {
	return r.send("", "POST", tokensPath, loginBody(identity))
}

func byPassword(user, password string) string {
	return fmt.Sprintf(`{"methods": ["password"], "password": {"user": {"name": %q, "domain": {"id": "default"}, `+
		`"password": %q}}}`, user, password)
}

// login returns a token of a user with worldPassword.
func (r *cloudRegion) login(user string) string {
	r.t.Helper()
	a := r.tryLogin(byPassword(user, worldPassword))
	require.NoError(r.t, a.is(201))
	return a.header.Get("X-Subject-Token")
}

// addUser creates a member of the project admin with worldPassword, and returns its id.
func (r *cloudRegion) addUser(admin, name string) string {
	r.t.Helper()
	id := r.must(201, admin, "POST", "/identity/v3/users",
		fmt.Sprintf(`{"user": {"name": %q, "password": %q}}`, name, worldPassword)).id()
	r.run("role", "grant", "-project", "admin", "member", name)
	return id
}

// leader returns the server that leads.
func (r *cloudRegion) leader() (found *agent) {
	r.t.Helper()
	r.await("a leader", func() error {
		out, err := r.try("server", "members")
		for line := range strings.Lines(out) {
			for _, a := range r.servers {
				if strings.HasPrefix(line, a.name+" ") && strings.Contains(line, " yes ") && a.running() {
					found = a
					return nil
				}
			}
		}
		return fmt.Errorf("%s %w", out, err)
	})
	return found
}

// restart kills a server, starts it again, and waits until it listens.
func (r *cloudRegion) restart(a *agent) {
	r.t.Helper()
	a.restart()
	awaitOutput(a, "is running")
}

//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// benchRegion is one server with simulated hosts.
type benchRegion struct {
	b              *testing.B
	url, dir, name string
	pid            int
}

func startBenchRegion(b *testing.B, name string) *benchRegion {
	bin, err := binary()
	require.NoError(b, err)
	ip := nextNet() + ".1"
	r := &benchRegion{b: b, url: "http://" + ip + ":4746", dir: b.TempDir(), name: name}
	conf := filepath.Join(r.dir, "agent.hcl")
	require.NoError(b, os.WriteFile(conf, []byte("tls { auto = false }\n"+
		"client {\n enabled = true\n drivers = [\"fake\"]\n simulated_hosts = 50\n}\n"), 0o600))
	r.pid = startS3Process(b, r.dir, bin, "agent", "-server", "-bootstrap-expect", "1", "-region", name, "-bind", ip,
		"-data-dir", r.dir, "-config", conf)
	b.Cleanup(func() { (&agent{t: &testing.T{}, dir: r.dir}).killPlugins() })
	require.Eventually(b, func() bool {
		_, _, err := r.send("", "GET", "/v1/agent/health", "")
		return err == nil
	}, time.Minute, 100*time.Millisecond)
	return r
}

func (r *benchRegion) run(args ...string) string {
	bin, _ := binary()
	cmd := exec.Command(bin, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(worldPassword+"\n"), &output{}
	cmd.Env = []string{"OS_AUTH_URL=" + r.url + "/identity/v3", "OS_USERNAME=admin", "OS_PASSWORD=" + worldPassword,
		"OS_PROJECT_NAME=admin", "OS_USER_DOMAIN_NAME=Default", "OS_PROJECT_DOMAIN_NAME=Default",
		"KILONOVA_DATA_DIR=" + r.dir}
	out, err := cmd.Output()
	require.NoError(r.b, err, "%s: %s", args, cmd.Stderr)
	return strings.TrimSpace(string(out))
}

func (r *benchRegion) send(token, method, path, body string) (answer string, _ http.Header, _ error) {
	req, _ := http.NewRequest(method, r.url+path, strings.NewReader(body)) // the URL is valid
	req.Header = http.Header{"X-Auth-Token": {token}, "X-Subject-Token": {token}, "Content-Type": {"application/json"},
		"Openstack-Api-Version": {"compute 2.90"}}
	resp, err := benchClient.Do(req)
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

var benchClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}

// loads returns a create and the validation of a token.
func (r *benchRegion) loads() map[string]func(int) error {
	_, header, err := r.send("", "POST", tokensPath, `{"auth": {"identity": `+byPassword("admin", worldPassword)+
		`, "scope": {"project": {"name": "admin", "domain": {"id": "default"}}}}}`)
	require.NoError(r.b, err)
	token, disk := header.Get("X-Subject-Token"), filepath.Join(r.dir, "disk.raw")
	require.NoError(r.b, os.WriteFile(disk, make([]byte, 512), 0o600))
	r.run("flavor", "create", "-id", "small", "-memory", "64", "-disk", "1", "small")
	r.run("quota", "set", "admin", "instances=-1", "cores=-1", "ram=-1")
	create := fmt.Sprintf(`{"server": {"name": "a", "flavorRef": "small", "imageRef": %q, "networks": "none"}}`,
		r.run("image", "create", "-t", "{{.id}}", "base", disk))
	request := func(method, path, body string) func(int) error {
		return func(int) error {
			_, _, err := r.send(token, method, path, body)
			return err
		}
	}
	return map[string]func(int) error{"creates": request("POST", serversPath, create),
		"validations": request("GET", tokensPath+"?nocatalog", "")}
}

// BenchmarkRegion reports the rates of a region against those of a cluster that is alone, as medians of rounds. The
// authoritative region of the third cluster is frozen.
func BenchmarkRegion(b *testing.B) {
	loads := map[string]map[string]func(int) error{}
	for _, name := range []string{"alone", "connected", "cut"} {
		r := startBenchRegion(b, name)
		if name == "alone" {
			r.run("identity", "bootstrap", "-password-stdin")
			loads[name] = r.loads()
			continue
		}
		east := startBenchRegion(b, "east")
		east.run("identity", "bootstrap", "-password-stdin")
		r.run("region", "join", "-url", r.url, east.run("region", "token", "create", "-url", east.url, name))
		if loads[name] = r.loads(); name == "cut" {
			require.NoError(b, syscall.Kill(east.pid, syscall.SIGSTOP))
		}
	}
	ratios := map[string][]float64{}
	for b.Loop() {
		for load, count := range map[string]int{"validations": 10_000, "creates": 1000} {
			rates := map[string]float64{}
			for name := range loads { // in a random order
				rates[name] = rateOf(b, 16, count, loads[name][load])
				time.Sleep(time.Second) // the hosts finish their builds
			}
			for _, name := range []string{"connected", "cut"} {
				ratios[load+"-"+name] = append(ratios[load+"-"+name], rates[name]/rates["alone"])
			}
		}
	}
	for name, all := range ratios {
		b.ReportMetric(slices.Sorted(slices.Values(all))[len(all)/2], name+"/alone")
	}
}

//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func startBenchRegion(b *testing.B, name string, hosts int) *plainRegion {
	bin, err := binary()
	require.NoError(b, err)
	ip := nextNet() + ".1"
	r := &plainRegion{t: b, url: "http://" + ip + ":4746", dir: b.TempDir()}
	conf := filepath.Join(r.dir, "agent.hcl")
	require.NoError(b, os.WriteFile(conf, fmt.Appendf(nil, "tls { auto = false }\n"+
		"client {\n enabled = true\n drivers = [\"fake\"]\n simulated_hosts = %d\n}\n", hosts), 0o600))
	r.pid = startS3Process(b, r.dir, bin, "agent", "-server", "-bootstrap-expect", "1", "-region", name, "-bind", ip,
		"-data-dir", r.dir, "-config", conf)
	b.Cleanup(func() { (&agent{t: &testing.T{}, dir: r.dir}).killPlugins() })
	r.awaitHealth()
	return r
}

// loads returns a create and the validation of a token.
func (r *plainRegion) loads() map[string]func(int) error {
	token, disk := r.login(), filepath.Join(r.dir, "disk.raw")
	require.NoError(r.t, os.WriteFile(disk, make([]byte, 512), 0o600))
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
// region "cut" has an authoritative region that is frozen. "connected" is one of the 15 that follow "authority".
func BenchmarkRegion(b *testing.B) {
	clusters := map[string]*plainRegion{}
	for _, name := range []string{"alone", "authority", "frozen"} {
		clusters[name] = startBenchRegion(b, name, 50)
		clusters[name].run("identity", "bootstrap", "-password-stdin")
	}
	join := func(name, to string, hosts int) *plainRegion {
		r, first := startBenchRegion(b, name, hosts), clusters[to]
		r.run("region", "join", "-url", r.url, first.run("region", "token", "create", "-url", first.url, name))
		return r
	}
	clusters["cut"], clusters["connected"] = join("cut", "frozen", 50), join("connected", "authority", 50)
	followers := []*plainRegion{clusters["connected"]}
	for i := range 14 {
		followers = append(followers, join(fmt.Sprint("other-", i), "authority", 1))
	}
	frozen := clusters["frozen"]
	delete(clusters, "frozen")
	loads := map[string]map[string]func(int) error{}
	for name, r := range clusters {
		loads[name] = r.loads()
	}
	require.NoError(b, syscall.Kill(frozen.pid, syscall.SIGSTOP))
	figures := map[string][]float64{}
	for b.Loop() {
		for load, count := range map[string]int{"validations": 10_000, "creates": 1000} {
			rates := map[string]float64{}
			for _, i := range rand.Perm(len(loads)) {
				name := slices.Sorted(maps.Keys(loads))[i]
				rates[name] = rateOf(b, 16, count, loads[name][load])
				time.Sleep(time.Second) // the hosts finish their builds
			}
			for _, name := range []string{"authority", "connected", "cut"} {
				unit := load + "-" + name + "/alone"
				figures[unit] = append(figures[unit], rates[name]/rates["alone"])
			}
		}
		figures["ms/revocation"] = append(figures["ms/revocation"], clusters["authority"].revoke(followers))
	}
	for unit, all := range figures {
		b.ReportMetric(slices.Sorted(slices.Values(all))[len(all)/2], unit)
	}
}

// revoke returns the milliseconds from the revocation of a token until all others have refused it.
func (r *plainRegion) revoke(others []*plainRegion) float64 {
	token := r.login()
	validate := func(in *plainRegion) error {
		_, _, err := in.send(token, "GET", tokensPath+"?nocatalog", "")
		return err
	}
	for _, other := range others {
		require.NoError(r.t, validate(other))
	}
	began := time.Now()
	_, _, err := r.send(token, "DELETE", tokensPath, "")
	require.NoError(r.t, err)
	for _, other := range others {
		for err = nil; err == nil; {
			err = validate(other)
		}
		// The server checks the token twice: as X-Auth-Token (401), then as X-Subject-Token (404).
		// The revocation can arrive between the two checks.
		require.Regexp(r.t, ": 40[14] ", err.Error())
	}
	return time.Since(began).Seconds() * 1000
}

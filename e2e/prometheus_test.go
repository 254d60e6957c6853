//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/packaging"
)

const scrapeToken = "a-token-for-the-scrapes-of-prometheus"

// prometheus is the distribution's server.
type prometheus struct {
	t    *testing.T
	addr string
}

// startPrometheus runs one with the configuration of the manual, without TLS. dir has the token.
func startPrometheus(f *fleet, dir string) prometheus {
	_, config, _ := strings.Cut(string(must(os.ReadFile("../website/docs/monitoring.md"))), "```yaml\n")
	config, _, _ = strings.Cut(config, "```")
	config = strings.NewReplacer("ca_file: /etc/prometheus/kilonova-ca.pem", "", "/etc/prometheus", dir,
		"https", "http", "10.0.0", f.net).Replace(config)
	config += "global: {scrape_interval: 3s, evaluation_interval: 1s}\n"
	require.NoError(f.t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600))
	rules := must(packaging.Sources.ReadFile("prometheus/alerts.yml"))
	require.NoError(f.t, os.WriteFile(filepath.Join(dir, "kilonova-alerts.yml"), rules, 0o600))

	p, log := prometheus{f.t, testport.Reserve(f.t)}, &output{}
	cmd := exec.CommandContext(f.t.Context(), "prometheus", "--config.file", filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", p.addr)
	cmd.Stderr = log
	require.NoError(f.t, cmd.Start())
	f.t.Cleanup(func() {
		_ = cmd.Wait()
		if f.t.Failed() {
			f.t.Log(tail(log.String(), 20))
		}
	})
	return p
}

// await waits until a query has a result.
func (p prometheus) await(query string) {
	p.t.Helper()
	eventually(p.t, 2*time.Minute, query, func() error {
		response, err := http.PostForm("http://"+p.addr+"/api/v1/query", url.Values{"query": {query}})
		if err != nil {
			return err
		}
		defer response.Body.Close()
		var answer struct {
			Error string
			Data  struct{ Result []any }
		}
		if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
			return err
		}
		require.Empty(p.t, answer.Error, query)
		if len(answer.Data.Result) == 0 {
			return errors.New("no result")
		}
		return nil
	})
}

// lintMetrics gives the answer to a scrape to promtool.
func lintMetrics(t *testing.T, address string) {
	request := must(http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil))
	request.Header.Set("Authorization", "Bearer "+scrapeToken)
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
	cmd := exec.Command("promtool", "check", "metrics")
	cmd.Stdin = response.Body
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// grafanaQueries returns those of the panels, with the values that Grafana gives to their variables.
func grafanaQueries(t *testing.T) (all []string) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal(must(packaging.Sources.ReadFile("grafana/dashboard.json")), &dashboard))
	variables := strings.NewReplacer("$servers", "kilonova", "$hosts", "kilonova-hosts", "$host", ".*",
		"$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			all = append(all, variables.Replace(target.Expr))
		}
	}
	require.NotEmpty(t, all)
	return all
}

func TestPrometheus(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "prometheus", "promtool")
	dir := t.TempDir()
	token := filepath.Join(dir, "metrics-token")
	require.NoError(t, os.WriteFile(token, []byte(scrapeToken+"\n"), 0o600))
	// As a trusted proxy, loopback needs the token too.
	const server = "api { trusted_proxies = [\"127.0.0.0/8\"] }\n backup { local = true }\n"
	f := fleetSpec{clients: 2, lease: leaseTTL, server: steadyLeader + server,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" }, clientFile: func(int) string { return "" },
		each: func(a *agent) {
			if strings.HasPrefix(a.name, "server") {
				a.configure(fmt.Sprintf("telemetry { token_file = %q }", token))
			}
		}}.start(t)
	p := startPrometheus(f, dir)
	f.prepare(f.cloud, make([]byte, 1<<20))
	f.line("flavor create -memory 64 -disk 1 small")
	f.line("network create -cidr 10.1.0.0/24 private")
	f.line("job run " + writeJob(t, "flavor = \"small\"\nimage = \"test\"\nnetwork \"private\" {}"))
	f.line("backup policy set -cron @yearly -keep last=1 -target local-server-1 rare")
	p.await(`sum(up{job="kilonova"}) == 3 and sum(up{job="kilonova-hosts"}) == 2`)
	p.await(`kilonova_instance_info{name="shop-web-0", job_name="shop"}`)
	p.await(`sum(kilonova_problems) == 0`)
	host := f.hostOf(f.awaitSlots("the job runs", allSlots(1, "available"))[0])
	lintMetrics(t, f.servers[0].url()+"/v1/metrics")
	lintMetrics(t, f.servers[0].url()+"/v1/metrics/hosts/"+host.name)

	f.line("flavor create -memory 64 -disk 9000000 huge")
	f.refuseLine("instance run -flavor huge -image test -network none big", "No valid host")
	for _, query := range grafanaQueries(t) {
		p.await(query)
	}
	for _, file := range []string{"prometheus/alerts.yml", "grafana/dashboard.json"} {
		for _, name := range regexp.MustCompile(`kilonova_\w+`).FindAll(must(packaging.Sources.ReadFile(file)), -1) {
			p.await(string(name))
		}
	}

	host.kill()
	p.await(fmt.Sprintf(`up{host=%q} == 0`, host.name))
	p.await(fmt.Sprintf(`count(ALERTS{alertname="KilonovaCriticalProblem", kind="host-down", subject=%q}) == 1`,
		host.name))
	p.await(`ALERTS{kind="job-down", subject="shop"}`)
	host.start()
	f.line("instance delete big")
	p.await(`absent(ALERTS{alertname=~".*Problem"})`)
}

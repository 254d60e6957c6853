//go:build e2e

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// With a tenth of the processor, an election with 2,000 hosts takes at most three times as long as
// with 3. No host goes down. With -v the test shows the times, also those of the renewals.
func TestElectionWithManyHosts(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
	var median [2]time.Duration
	for i, hosts := range []int{3, 2000} {
		require.True(t, t.Run(fmt.Sprint(hosts), func(t *testing.T) {
			times := electionTimes(t, hosts)
			load, _ := os.ReadFile("/proc/loadavg")
			t.Logf("%d hosts: %v, load %s", hosts, times, load)
			slices.Sort(times)
			median[i] = times[len(times)/2]
		}))
	}
	ratio := float64(median[1]) / float64(median[0])
	t.Logf("ratio of the medians: %.1f", ratio)
	require.LessOrEqual(t, ratio, 3.0)
}

// electionTimes kills three leaders of a cluster with TLS, and returns the times until another server
// was healthy.
func electionTimes(t *testing.T, hosts int) (times []time.Duration) {
	in := newInstaller(t)
	servers, _, token := in.followGuideWith("", 3, 0)
	_, kill := simulate(t, hosts, "-join", token, "-bind", in.net+".9", "-data-dir", filepath.Join(in.dir, "hosts"))
	defer kill()
	ca, err := os.ReadFile(filepath.Join(servers[0].dir, "pki", "kilonova-ca.pem"))
	require.NoError(t, err)
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(ca))
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	defer client.CloseIdleConnections()
	health := func(a *agent) error {
		resp, err := client.Get("https://" + a.ip + ":4746/v1/agent/health")
		if err != nil {
			return err
		}
		if _ = resp.Body.Close(); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", a.name, resp.Status)
		}
		return nil
	}
	lasts := func(servers []*agent) {
		before := elections(servers)
		time.Sleep(10 * time.Second) // shows that nothing happens
		require.Equal(t, before, elections(servers), "the leader must last")
	}
	for range 3 {
		for _, a := range servers {
			eventually(t, 2*time.Minute, "health", func() error { return health(a) })
		}
		in.await("host status", "up", hosts)
		name := regexp.MustCompile(`leader +yes +(\S+)`).FindStringSubmatch(in.run("kilonova operator raft list-peers"))
		require.NotNil(t, name)
		i := slices.IndexFunc(servers, func(a *agent) bool { return a.name == name[1] })
		others := slices.Delete(slices.Clone(servers), i, i+1)
		func() {
			defer throttle(servers)()
			lasts(servers)
			before := len(renewals(others))
			servers[i].kill()
			died := time.Now()
			eventually(t, time.Minute, "a leader", func() error { return health(others[0]) })
			times = append(times, time.Since(died).Round(time.Millisecond))
			// The hosts of the lost server must not overload the new leader either.
			lasts(others)
			in.await("host status -address https://"+others[0].ip+":4746", "up", hosts)
			require.Eventually(t, func() bool { return len(renewals(others)) > before }, 2*time.Minute,
				100*time.Millisecond)
			t.Logf("%d hosts: no lease awaited %s after the kill: %q", hosts,
				time.Since(died).Round(time.Millisecond), renewals(others))
			for _, line := range renewals(others) {
				require.Contains(t, line, "down=0")
			}
		}()
		servers[i].start()
	}
	return times
}

var renewedLine = regexp.MustCompile(`leases renewed after the election.*`)

// renewals returns the log lines of the leaders that have stopped waiting for hosts.
func renewals(servers []*agent) (lines []string) {
	for _, a := range servers {
		lines = append(lines, renewedLine.FindAllString(a.out.String(), -1)...)
	}
	return lines
}

func elections(servers []*agent) (n int) {
	for _, a := range servers {
		n += strings.Count(a.out.String(), "election won")
	}
	return n
}

// throttle lets the agents run for a tenth of the time, until stop is called.
func throttle(agents []*agent) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	signal := func(s syscall.Signal, d time.Duration) {
		for _, a := range agents {
			_ = a.cmd.Process.Signal(s)
		}
		time.Sleep(d) // the share of the processor
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			signal(syscall.SIGSTOP, 180*time.Millisecond)
			signal(syscall.SIGCONT, 20*time.Millisecond)
		}
	})
	return func() { cancel(); wg.Wait() }
}

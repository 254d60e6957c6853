//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// These problems need three servers. website/ui/tests/problems.spec.ts causes the others.
func TestProblemsOfServers(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	webhook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if broken.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(webhook.Close)
	notifications := fmt.Sprintf("notifications {\n webhook \"billing\" { url = %q }\n}\n", webhook.URL)
	f := fleetSpec{clients: 1, lease: 2 * time.Minute, server: steadyLeader + notifications,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }}.start(t)
	leader, follower := f.leader(), f.follower()
	third := f.servers[slices.IndexFunc(f.servers, func(a *agent) bool { return a != leader && a != follower })]
	f.awaitProblems(follower)

	broken.Store(true)
	f.operate(follower, "flavor create -memory 64 -disk 1 announced")
	third.kill()
	status := f.awaitProblems(follower, "duty-failing", "server-down")
	require.Regexp(t, "fails on server "+leader.name+": .*billing", status)
	require.Contains(t, status, "Server "+third.name+" does not answer")
	require.Regexp(t, third.name+".*unreachable", f.runNext(follower, status, "server-down"))
	require.Contains(t, f.runNext(follower, status, "duty-failing"), leader.ip)
	awaitOutput(leader, "problem found: kind=server-down")

	broken.Store(false)
	f.awaitProblems(follower, "server-down")

	leader.kill()
	status = f.awaitProblems(follower, "not-checked", "server-down", "server-unhealthy")
	require.Contains(t, status, "No leader answers")
	require.Contains(t, f.runNext(follower, status, "server-unhealthy"), "unreachable")

	leader.start()
	third.start()
	for _, a := range f.servers {
		f.awaitProblems(a)
	}
}

// awaitProblems waits until `kilonova status` and the metrics of a server have exactly these kinds, which are sorted.
// It returns the output of the command.
func (f *fleet) awaitProblems(a *agent, kinds ...string) string {
	f.t.Helper()
	var status []byte
	eventually(f.t, 2*time.Minute, fmt.Sprint("the problems ", kinds), func() error {
		cmd := f.adminCommand(a, "status")
		status, _ = cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != min(len(kinds), 1) {
			return fmt.Errorf("exit code %d: %s", code, status)
		}
		metrics, err := f.cloud.send(http.MethodGet, a.url()+"/v1/metrics", "")
		if err != nil {
			return err
		}
		for pattern, text := range map[string][]byte{
			`(?:CRITICAL|WARNING) ([a-z-]+)`:                            status,
			`kilonova_problems{kind="([a-z-]+)".*} [1-9]`:               metrics,
			`kilonova_problem_since_timestamp_seconds{kind="([a-z-]+)"`: metrics,
		} {
			var found []string
			for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
				found = append(found, string(match[1]))
			}
			slices.Sort(found)
			if !slices.Equal(slices.Compact(found), kinds) {
				return fmt.Errorf("%s finds %v; the status is:\n%s", pattern, found, status)
			}
		}
		return nil
	})
	f.t.Logf("status of %s:\n%s", a.name, status)
	return string(status)
}

// runNext runs the command that a status has for a kind of problem, and returns its output.
func (f *fleet) runNext(a *agent, status, kind string) string {
	f.t.Helper()
	_, rest, _ := strings.Cut(status, kind)
	_, rest, _ = strings.Cut(rest, "Next: kilonova ")
	command, _, _ := strings.Cut(rest, "\n")
	return f.operate(a, command)
}

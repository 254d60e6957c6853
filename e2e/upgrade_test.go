//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/released"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

// raised is what the leader logs when all servers are upgraded.
const raised = "raising the log format"

// awaitCurrentFormat waits until the cluster uses the log format of this program. A release may have it already.
func (f *fleet) awaitCurrentFormat() {
	f.t.Helper()
	eventually(f.t, 2*time.Minute, "the current log format", func() error {
		var cluster struct{ Format fsm.Format }
		err := f.native("/v1/operator/raft/peers", &cluster)
		if err == nil && cluster.Format != fsm.FormatCurrent {
			err = fmt.Errorf("the cluster uses %d", cluster.Format)
		}
		return err
	})
}

// A cluster of the latest release is upgraded agent by agent under load.
func TestRollingUpgrade(t *testing.T) {
	previous := filepath.Join(buildCommit(t, released.Latest()), "kilonova")
	t.Parallel()
	t.Run("leader first", func(t *testing.T) { upgrade(t, previous, false) })
	t.Run("leader last", func(t *testing.T) { upgrade(t, previous, true) })
	t.Run("large state", func(t *testing.T) { upgradeLargeState(t, previous) })
}

func upgrade(t *testing.T, previous string, leaderLast bool) {
	f := newLoadFleet(t, func(a *agent) { a.bin = previous })
	l := f.startLoad()
	install := func(a *agent, bin string) {
		l.advance()
		require.True(t, a.running(), a.name)
		a.stop()
		a.bin = bin
		a.start()
		if slices.Contains(f.servers, a) {
			f.awaitHealth(a)
		} else {
			f.waitHosts(len(f.clients))
		}
	}
	order, i := slices.Clone(f.servers), slices.Index(f.servers, f.leader())
	if order[0], order[i] = order[i], order[0]; leaderLast {
		slices.Reverse(order)
	}
	install(f.clients[0], "")
	install(order[0], "")
	if leaderLast { // there is a way back until the last server is upgraded
		install(order[0], previous)
		install(order[0], "")
	}
	install(order[1], "")
	for !leaderLast && f.leader() == order[2] { // a new leader must serve an old follower
		install(order[2], previous)
	}
	f.operate(order[0], "operator raft check") // both programs have applied the log alike
	require.NotContains(t, order[0].out.String()+order[1].out.String(), raised)
	install(order[2], "")
	f.awaitCurrentFormat()
	f.operate(order[0], "operator raft check")
	f.operate(order[0], "operator root-key rotate")
	install(f.clients[1], "")
	install(order[0], "") // it replays entries of both formats
	l.advance()
	l.finish(order[0])
	f.operate(order[0], "operator raft check")
}

// upgradeLargeState passes snapshots with packed tables between programs.
func upgradeLargeState(t *testing.T, previous string) {
	f := fleetSpec{clients: 1, lease: 2 * time.Minute, each: func(a *agent) { a.bin = previous },
		server:      "raft_snapshot_threshold = 10\n raft_snapshot_interval = \"5s\"\n raft_trailing_logs = 10\n",
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }}.start(t)
	f.createPorts(21_000)
	l := f.startLoad()
	// fromSnapshot keeps a server away until it needs the leader's snapshot, and compares the states.
	fromSnapshot := func(a *agent, bin string) {
		a.kill()
		count := func(a *agent, text string) int { return strings.Count(a.out.String(), text) }
		for _, other := range f.servers {
			const done = "snapshot complete"
			before := count(other, done)
			require.Eventually(t, func() bool { return other == a || count(other, done) >= before+2 }, 2*time.Minute,
				100*time.Millisecond)
		}
		a.bin = bin
		a.start()
		a.waitLog("Installed remote snapshot")
		f.awaitHealth(a)
		f.operate(a, "operator raft check")
	}
	for _, a := range f.servers[:2] {
		a.bin = ""
		a.restart()
		f.awaitHealth(a)
	}
	last := f.servers[2]
	fromSnapshot(last, previous)
	last.bin = ""
	last.restart()
	f.awaitCurrentFormat()
	fromSnapshot(last, anotherBuild(t))
	f.servers[1].restart() // from its own snapshot
	f.awaitHealth(f.servers[1])
	l.advance()
	l.finish(last)
	f.operate(last, "operator raft check")
}

// createPorts creates ports without addresses.
func (f *fleet) createPorts(n int) {
	const perRequest = 500
	var network struct {
		Network struct {
			ID      string
			Project string `json:"project_id"`
		}
	}
	url := networkURL(f.cloud)
	b, err := f.cloud.send(http.MethodPost, url+"networks", `{"network": {"name": "large"}}`)
	require.NoError(f.t, errors.Join(err, json.Unmarshal(b, &network)))
	_, err = f.cloud.send(http.MethodPut, url+"quotas/"+network.Network.Project, `{"quota": {"port": -1}}`)
	require.NoError(f.t, err)
	ports := slices.Repeat([]string{fmt.Sprintf(`{"network_id": %q}`, network.Network.ID)}, perRequest)
	for range n / perRequest {
		_, err := f.cloud.send(http.MethodPost, url+"ports", `{"ports": [`+strings.Join(ports, ",")+`]}`)
		require.NoError(f.t, err)
	}
}

// anotherBuild returns a program that differs from the one under test only in its hash.
func anotherBuild(t *testing.T) string {
	bin, err := binary()
	require.NoError(t, err)
	program, err := os.ReadFile(bin)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "kilonova")
	require.NoError(t, os.WriteFile(path, append(program, 0), 0o700))
	return path
}

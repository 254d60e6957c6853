//go:build e2e

package e2e

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// previousCommit is the last commit with the log format before the current one.
const previousCommit = "e0439d5c1d2b14e7eb8494fc19fe12c289cd2258"

// buildPrevious builds the program of previousCommit and returns its path.
func buildPrevious(t *testing.T) string {
	if exec.Command("git", "cat-file", "-e", previousCommit).Run() != nil {
		shallow, _ := exec.Command("git", "rev-parse", "--is-shallow-repository").Output()
		require.NotEqual(t, "false\n", string(shallow), "the history is complete, but lacks previousCommit")
		t.Skip("this checkout lacks the history: run git fetch --unshallow")
	}
	dir := t.TempDir()
	out, err := exec.Command("sh", "-ec", `git -C .. archive "$0" | tar -xC "$1"
		CGO_ENABLED=0 go build -C "$1" -trimpath -o kilonova .`, previousCommit, dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return filepath.Join(dir, "kilonova")
}

// A cluster of the previous format is upgraded agent by agent under load.
func TestRollingUpgrade(t *testing.T) {
	previous := buildPrevious(t) // before the parallel tests, which the compiler would starve
	t.Parallel()
	t.Run("leader first", func(t *testing.T) { upgrade(t, previous, false) })
	t.Run("leader last", func(t *testing.T) { upgrade(t, previous, true) })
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
	const raised = "raising the log format"
	f.operate(order[0], "operator raft check") // both programs have applied the log alike
	require.NotContains(t, order[0].out.String()+order[1].out.String(), raised)
	install(order[2], "")
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(order, func(a *agent) bool { return strings.Contains(a.out.String(), raised) })
	}, 2*time.Minute, 100*time.Millisecond)
	f.operate(order[0], "operator raft check")
	f.operate(order[0], "operator root-key rotate")
	install(f.clients[1], "")
	install(order[0], "") // it replays entries of both formats
	l.advance()
	l.finish(order[0])
	f.operate(order[0], "operator raft check")
}

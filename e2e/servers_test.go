//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// A follower with a full disk says so, holds up no build, and recovers when there is room.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	f := newLoadFleet(t, func(a *agent) {
		dir := filepath.Join(a.dir, "server", "raft")
		require.NoError(t, os.MkdirAll(dir, 0o700))
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"); err != nil {
			testtool.Missing(t, "cannot mount a small file system: "+err.Error())
		}
		t.Cleanup(func() {
			a.stop()
			require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH))
		})
	})
	full := f.follower()
	f.servers = slices.DeleteFunc(f.servers, func(a *agent) bool { return a == full })
	l := f.startLoad()
	filler := filepath.Join(full.dir, "server", "raft", "filler")
	require.ErrorIs(t, os.WriteFile(filler, make([]byte, 64<<20), 0o600), syscall.ENOSPC)
	require.Eventually(t, func() bool {
		_ = os.Truncate(filepath.Join(filepath.Dir(filler), "spare"), 0) // the log's own room would last for long
		_ = os.WriteFile(filler, make([]byte, 64<<20), 0o600)
		err := f.cloud.get(full.url()+"/v1/agent/health", new(any))
		return err != nil && strings.Contains(err.Error(), "cannot write to its disk")
	}, 2*time.Minute, 100*time.Millisecond)
	l.advance()
	l.finish(f.servers[0])
	require.Contains(t, f.operate(f.servers[0], "operator raft list-peers"), "cannot write to its disk")
	require.NoError(t, os.Remove(filler))
	f.awaitHealth(full)
	f.operate(full, "operator raft check")
}

// The leader is killed, or hangs, and another server accepts writes. With -v the test shows the gap.
func TestLeaderFailover(t *testing.T) {
	t.Parallel()
	f := newLoadFleet(t, nil)
	require.Contains(t, f.operate(f.follower(), "operator raft transfer-leadership"), "Transferred")
	writes := 0
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		leader := f.leader()
		other := f.servers[(slices.Index(f.servers, leader)+1)%3]
		require.NoError(t, leader.cmd.Process.Signal(signal))
		died := time.Now()
		eventually(t, time.Minute, "a write", func() error {
			writes++
			_, err := f.cloud.send(http.MethodPost, other.url()+"/compute/v2.1/flavors",
				fmt.Sprintf(`{"flavor": {"name": "f%d", "ram": 1, "vcpus": 1, "disk": 1}}`, writes))
			return err
		})
		t.Logf("leader %v: write accepted after %v", signal, time.Since(died).Round(time.Millisecond))
		_ = leader.cmd.Process.Kill()
		<-leader.done
		leader.start()
		f.awaitHealth(leader)
	}

	for _, a := range f.servers {
		f.awaitHealth(a)
	}
	f.servers[1].kill()
	f.servers[2].kill()
	require.Contains(t, f.operate(f.servers[0], "operator raft list-peers"), "unreachable")
	require.Contains(t, f.operate(f.servers[0], "host status -stale"), "client-1")
}

//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// The syncs of an idle leader hang, and then those of the next one take seconds. With -v the test shows
// the times until a write is accepted; the simulator holds them to their limit.
func TestHungDisk(t *testing.T) {
	testtool.Need(t, "strace")
	t.Parallel()
	f, writes := newLoadFleet(t, nil), 0
	for _, delay := range []string{"300s", "3s"} {
		leader := f.leader()
		other := f.servers[(slices.Index(f.servers, leader)+1)%3]
		strace := exec.CommandContext(t.Context(), "strace", "-f", "-qq", "-o", os.DevNull, "-p",
			fmt.Sprint(leader.cmd.Process.Pid), "-e", "trace=fdatasync,fsync",
			"-e", "inject=fdatasync,fsync:delay_enter="+delay)
		require.NoError(t, strace.Start())
		began := time.Now()
		awaitOutput(leader, "giving up the leadership because of the disk")
		eventually(t, time.Minute, "a write", func() error {
			writes++
			_, err := f.cloud.send(http.MethodPost, other.url()+"/compute/v2.1/flavors",
				fmt.Sprintf(`{"flavor": {"name": "f%d", "ram": 1, "vcpus": 1, "disk": 1}}`, writes))
			return err
		})
		t.Logf("syncs of %s: write accepted after %v", delay, time.Since(began).Round(time.Millisecond))
		const problem = "cannot write to its disk"
		require.ErrorContains(t, f.cloud.get(leader.url()+"/v1/agent/health", new(any)), problem)
		require.Regexp(t, "follower +yes +"+leader.name+".*"+problem, f.operate(other, "operator raft list-peers"))
		metrics, err := f.cloud.send(http.MethodGet, leader.url()+"/v1/metrics", "")
		require.NoError(t, err)
		for _, line := range []string{"raft_disk_error 1", "server_healthy 0", "server_leader 0"} {
			require.Contains(t, string(metrics), "\nkilonova_"+line)
		}
		_, _ = strace.Process.Kill(), strace.Wait()
		f.awaitHealth(leader)
	}
}

// The whole data directory is full, and the log has used up its own room. The server starts, says so,
// and works again when there is room.
func TestStartWithFullDisk(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"bolt", "wal"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			in := newInstaller(t)
			a := in.machine("server-1", 1, fmt.Sprintf("server { raft_log_store = %q }\ntls { auto = true }", store))
			conf, err := os.ReadFile(filepath.Join(a.dir, "machine.hcl"))
			require.NoError(t, err)
			if err := syscall.Mount("tmpfs", a.dir, "tmpfs", 0, "size=64m,mode=700"); err != nil {
				testtool.Missing(t, "cannot mount a small file system: "+err.Error())
			}
			t.Cleanup(func() {
				a.stop()
				require.NoError(t, syscall.Unmount(a.dir, syscall.MNT_DETACH))
			})
			require.NoError(t, os.WriteFile(filepath.Join(a.dir, "machine.hcl"), conf, 0o600))
			in.start(a, codeBlocks(t, operatingPage, "The first server")[0], "")
			awaitOutput(a, "entering leader state")
			in.run(codeBlocks(t, operatingPage, "The first administrator")[0])
			a.stop()
			require.NoError(t, os.Remove(filepath.Join(a.dir, "server", "raft", "spare")))
			filler := filepath.Join(a.dir, "filler")
			require.ErrorIs(t, os.WriteFile(filler, make([]byte, 64<<20), 0o600), syscall.ENOSPC)
			a.start()
			awaitOutput(a, "is running")
			eventually(t, time.Minute, "the reason", func() error {
				_, err := in.try(fmt.Sprintf(`curl -s --noproxy '*' --cacert "$OS_CACERT" `+
					`https://%s:4746/v1/agent/health | grep "cannot write to its disk"`, a.ip))
				return err
			})
			require.NoError(t, os.Remove(filler))
			in.await("operator raft list-peers", "ok", 1)
			in.run("kilonova identity reset-password")
		})
	}
}

package local

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// requireUnprivileged returns the user of a daemon.
func requireUnprivileged(t *testing.T, d qsd.Daemon) (user uint32) {
	t.Helper()
	process := d.Process()
	require.NotNil(t, process, d)
	defer func() { _ = process.Release() }()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", process.Pid))
	require.NoError(t, err)
	require.Regexp(t, `CapPrm:\s0+\nCapEff:\s0+\n`, string(status))
	require.Regexp(t, `Groups:\s*\n`, string(status))
	environment, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", process.Pid))
	require.NoError(t, err)
	require.NotContains(t, string(environment), "PATH=")
	info, err := os.Stat(fmt.Sprint("/proc/", process.Pid))
	require.NoError(t, err)
	user = info.Sys().(*syscall.Stat_t).Uid
	require.GreaterOrEqual(t, user, uint32(firstDaemonUser))
	return user
}

// may reports whether a user that has a descriptor of a file passes a test of the shell, such as -w.
func may(t *testing.T, user uint32, test, path string) bool {
	f, err := os.Open(path)
	require.NoError(t, err)
	defer func() { _ = f.Close() }()
	cmd := exec.Command("test", test, "/proc/self/fd/3")
	cmd.Dir = "/"
	cmd.ExtraFiles = []*os.File{f}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	return cmd.Run() == nil
}

func TestDaemonsOnTheNetworkHaveNoPrivileges(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testtool.Missing(t, "needs root")
	}
	l := newLab(t, nil, "a", "b")
	l.Use("a", "c")
	disk := l.Connect("c")
	storetest.Fill(t, disk, 0, 1)
	lowest := l.layerFiles("b")[0]
	l.Must("", storetest.Snapshot("moment")) // which replaces the engine and its socket
	storetest.Fill(t, disk, 1, 2)

	user := requireUnprivileged(t, l.daemon("b", replicaDaemon))
	require.Equal(t, user, requireUnprivileged(t, l.daemon("a", gatewayDaemon("c"))))
	require.Len(t, l.layerFiles("b"), 2)
	for _, layer := range l.layerFiles("b") {
		require.Equal(t, layer != lowest, may(t, user, "-w", layer), "only the top layer is written")
		require.False(t, may(t, user+1, "-r", layer), "the user of another volume")
		require.False(t, may(t, user, "-x", filepath.Dir(layer)))
	}
}

func TestMissingProgramLeavesNoDaemonRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		testtool.Missing(t, "needs root")
	}
	t.Setenv("PATH", t.TempDir())
	require.True(t, new(Store).checkDaemonUsers())
}

package qsd

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start runs a daemon that exports a node as "disk", in a directory that is too long for a socket.
func start(t *testing.T, node string) (d Daemon, socket string, err error) {
	testtool.Slow(t)
	if _, err := exec.LookPath(Program); err != nil {
		testtool.Missing(t, err.Error())
	}
	d = Daemon(filepath.Join(t.TempDir(), strings.Repeat("long", 30)))
	require.NoError(t, os.Mkdir(string(d), 0o700))
	t.Cleanup(func() { require.NoError(t, d.Kill()) })
	socket = filepath.Join(t.TempDir(), "s")
	listener, err := Listen(socket, -1)
	require.NoError(t, err)
	return d, socket, d.Start(t.Context(), Inherited{}, listener, "--blockdev", node+",node-name=disk",
		"--nbd-server", "addr.type=fd,addr.str="+ListenerFD, "--export", "nbd,id=e,node-name=disk,writable=on")
}

func TestLifeOfADaemon(t *testing.T) {
	t.Parallel()
	d, socket, err := start(t, "null-co,size=8192,read-zeroes=on")
	require.NoError(t, err)
	require.True(t, d.Running())
	require.ErrorContains(t, d.Call(t.Context(), "no-such-command", nil, nil), "not been found")

	_, err = nbd.Dial(t.Context(), socket, "other")
	require.ErrorContains(t, err, "not present")
	conn, err := nbd.Dial(t.Context(), socket, "disk")
	require.NoError(t, err)
	defer conn.Close()
	require.EqualValues(t, 8192, conn.Size)
	require.NoError(t, conn.Read(make([]byte, 512), 0))
	require.ErrorAs(t, conn.Write(make([]byte, 512), 8192), new(nbd.Errno))

	require.NoError(t, d.Call(t.Context(), "nbd-server-stop", nil, nil))
	require.Eventually(t, func() bool { return len(d.Events()) > 0 }, testwait.Timeout, time.Millisecond)
	require.NoError(t, d.Kill())
	require.False(t, d.Running())
	require.Nil(t, d.Process())
	require.Equal(t, "BLOCK_EXPORT_DELETED", d.Events()[0].Name)
}

// One start in 200 failed when the monitor was called too early.
func TestMonitorAnswersAfterEveryStart(t *testing.T) {
	t.Parallel()
	for i := range 100 {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			t.Parallel()
			d, _, err := start(t, "null-co")
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
			defer cancel()
			require.NoError(t, d.Call(ctx, "query-version", nil, nil))
		})
	}
}

func TestBackupWritesNoFileThatAHeaderNames(t *testing.T) {
	t.Parallel()
	d, _, err := start(t, "driver=null-co,size=1048576")
	require.NoError(t, err)
	target := filepath.Join(t.TempDir(), "target")
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "qcow2", "-o", "data_file="+target+".other", target,
		"1M").Run())
	node := map[string]any{"driver": "qcow2", "file": map[string]any{"driver": "file", "filename": target}}
	require.ErrorContains(t, d.Backup(t.Context(), "disk", node, nil), "has a data file")
}

func TestFailedStartSaysWhy(t *testing.T) {
	t.Parallel()
	d, _, err := start(t, "file,filename=missing")
	require.ErrorContains(t, err, "Could not open 'missing'")
	require.False(t, d.Running())
}

func TestDaemonSurvivesClientsThatGiveUp(t *testing.T) {
	t.Parallel()
	d, socket, err := start(t, "null-co")
	require.NoError(t, err)
	for i := range 1000 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Microsecond/2)
		if conn, err := nbd.Dial(ctx, socket, "disk"); err == nil {
			_ = conn.Flush()
			conn.Close()
		}
		cancel()
	}
	require.NoError(t, d.Call(t.Context(), "query-version", nil, nil))
}

func TestDroppedEventsTakeNoRoom(t *testing.T) {
	t.Parallel()
	d := Daemon(t.TempDir())
	f, err := os.Create(d.path(eventsFile))
	require.NoError(t, err)
	defer f.Close()
	write := func(text string) {
		_, err := f.WriteString(text)
		require.NoError(t, err)
	}
	noise := strings.Repeat(`{"event": "NOISE"}`+"\r\n", 2000)
	matters := func(e Event) bool { return e.Name == "FAILURE" }
	write(noise)
	require.NoError(t, d.DropEvents(matters))
	require.Empty(t, d.Events())
	write(noise + `{"event": "FAI`)
	require.NoError(t, d.DropEvents(matters))
	require.Less(t, diskspace.Allocated(f.Name()), int64(maxEventBytes))
	write(`LURE"}` + "\r\n" + noise)
	require.NoError(t, d.DropEvents(matters))
	require.Equal(t, "FAILURE", d.Events()[0].Name)
}

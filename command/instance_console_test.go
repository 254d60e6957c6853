package command

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/attach"
	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// echoingGuests has consoles that print a prompt and then their input.
type echoingGuests struct{ *coretest.Core }

func (echoingGuests) OpenConsole(context.Context, *consolestream.Request) (io.ReadWriteCloser, error) {
	here, guest := net.Pipe()
	go func() { _, _ = io.Copy(guest, io.MultiReader(strings.NewReader("login: "), guest)) }()
	return here, nil
}

func TestConsoleForVNCViewers(t *testing.T) {
	c := newCloud(t)
	c.login()
	c.core.AddHost("h1")
	c.work()
	c.upload("disk")
	require.Equal(t, 0, run(t, "instance", "run", "-flavor", "1", "-image", "disk", "one").code)
	require.Equal(t, ExitFailed, run(t, "instance", "console", "-listen", "0", "one").code, "a guest without a screen")
	for _, wrong := range [][]string{{"vnc"}, {"65536"}, {"name.example:5900"}, {"0", "-attach"}} {
		require.Equal(t, 2, run(t, slices.Concat([]string{"instance", "console", "-listen"}, wrong,
			[]string{"one"})...).code, wrong)
	}
	c.core.Endpoint = func(*instances.Instance, string) (*instances.ConsoleEndpoint, error) {
		return &instances.ConsoleEndpoint{}, nil
	}
	socket, file := filepath.Join(t.TempDir(), "s"), filepath.Join(t.TempDir(), "f")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	earlier, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	require.NoError(t, err)
	for _, taken := range []string{socket, file} {
		require.Equal(t, ExitFailed, run(t, "instance", "console", "-listen", taken, "one").code)
		require.FileExists(t, taken)
	}
	earlier.SetUnlinkOnClose(false) // as after a kill
	require.NoError(t, earlier.Close())
	for network, address := range map[string]string{"tcp": ":0", "unix": socket} {
		var out, errs safeBuffer
		ctx, interrupt := context.WithCancel(t.Context())
		ended := make(chan int)
		go func() {
			ended <- Main(ctx, Env{Out: &out, Err: &errs}, []string{"instance", "console", "-listen", address, "one"})
		}()
		require.Eventually(t, func() bool { return out.String() != "" }, time.Minute, time.Millisecond)
		view := func() net.Conn {
			conn, err := net.Dial(network, strings.TrimSpace(out.String()))
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
			for _, step := range [][2]string{{"", "RFB 003.008\n"}, {"RFB 003.008\n", "\x01\x01"},
				{"\x01", "\x00\x00\x00\x00login: "}, {"\x01keys", "\x01keys"}} {
				_, err := io.WriteString(conn, step[0])
				require.NoError(t, err)
				answer := make([]byte, len(step[1]))
				_, err = io.ReadFull(conn, answer)
				require.NoError(t, err, errs.String())
				require.Equal(t, step[1], string(answer))
			}
			return conn
		}
		require.NoError(t, view().Close())
		revoked := view()
		require.Equal(t, ExitDone, run(t, "instance", "console", "-revoke", "one").code)
		_, err := io.ReadAll(revoked)
		require.NoError(t, err)
		view()
		if network == "tcp" {
			require.Contains(t, out.String(), "127.0.0.1:")
			require.Contains(t, errs.String(), "Every user of this machine")
		} else if runtime.GOOS != "windows" {
			info, err := os.Stat(address)
			require.NoError(t, err)
			require.Equal(t, os.FileMode(0o600), info.Mode().Perm())
		}
		interrupt()
		require.Equal(t, ExitDone, <-ended, errs.String())
		require.NoFileExists(t, address)
		require.Empty(t, slices.Collect(instances.ConsoleTokens(c.core.Stale())))
	}
}

func TestRDPConsole(t *testing.T) {
	c := newCloud(t)
	c.core.Endpoint = func(_ *instances.Instance, kind string) (*instances.ConsoleEndpoint, error) {
		if kind != "rdp" {
			return nil, structs.Errorf(structs.KindInvalid, "no such console")
		}
		return &instances.ConsoleEndpoint{Host: "192.0.2.9", Port: 2179, Path: "VM-ID"}, nil
	}
	c.login()
	c.core.AddHost("h1")
	c.work()
	c.upload("disk")
	require.Equal(t, 0, run(t, "instance", "run", "-flavor", "1", "-image", "disk", "one").code)
	require.Equal(t, "Host           192.0.2.9\nPort           2179\nPreconnection  VM-ID\n\n"+
		"xfreerdp /v:192.0.2.9:2179 /vmconnect:VM-ID /u:USER\n", run(t, "instance", "console", "-rdp", "one").out)
	require.Equal(t, ExitFailed, run(t, "instance", "console", "-url", "one").code)
	require.Equal(t, 2, run(t, "instance", "console", "-url", "-rdp", "one").code)
}

func TestRemoteConsole(t *testing.T) {
	c := newCloud(t)
	c.core.Endpoint = func(*instances.Instance, string) (*instances.ConsoleEndpoint, error) {
		return &instances.ConsoleEndpoint{}, nil
	}
	c.login()
	c.core.AddHost("h1")
	c.work()
	c.upload("disk")
	require.Equal(t, 0, run(t, "instance", "run", "-flavor", "1", "-image", "disk", "one").code)
	tokens := func() []*instances.ConsoleToken { return slices.Collect(instances.ConsoleTokens(c.core.Stale())) }

	require.Contains(t, run(t, "instance", "console", "-url", "-read-only", "one").out, c.url+"/console/vnc?token=")
	require.True(t, tokens()[0].ReadOnly)
	refused := run(t, "instance", "console", "-url", "-read-only", "-protocol", "spice", "one")
	require.Equal(t, ExitFailed, refused.code)

	var errs safeBuffer
	ended := make(chan int)
	connect := func() io.Writer {
		in, keys := io.Pipe()
		t.Cleanup(func() { _ = keys.Close() })
		var out safeBuffer
		go func() {
			ended <- Main(t.Context(), Env{In: in, Out: &out, Err: &errs}, []string{"instance", "console", "-attach", "one"})
		}()
		go func() { _, _ = io.WriteString(keys, "root") }()
		require.Eventually(t, func() bool { return out.String() == "login: root" }, time.Minute, time.Millisecond)
		return keys
	}
	_, err := connect().Write([]byte{attach.EscapeKey})
	require.NoError(t, err)
	require.Equal(t, ExitDone, <-ended, errs.String())
	require.Len(t, tokens(), 1, "the command revokes its own token only")

	connect()
	require.Equal(t, ExitDone, run(t, "instance", "console", "-revoke", "one").code)
	require.Equal(t, ExitFailed, <-ended)
	require.Contains(t, errs.String(), "the console was revoked")
	require.Empty(t, tokens())
}

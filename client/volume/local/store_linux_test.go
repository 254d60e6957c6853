package local

import (
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestNewRefusesWrongSettings(t *testing.T) {
	t.Parallel()
	for message, cfg := range map[string]Config{
		"needs directories":      {},
		"invalid ports 20-10":    {MinPort: 20, MaxPort: 10},
		"invalid user of guests": {GuestUser: "no such user"},
	} {
		cfg.Dir = t.TempDir()
		_, err := New(cfg)
		require.ErrorContains(t, err, message)
	}
}

func TestInfoNamesTheMissingProgram(t *testing.T) {
	s, err := New(Config{Dir: t.TempDir(), RunDir: t.TempDir()})
	require.NoError(t, err)
	defer s.Close()
	t.Setenv("PATH", t.TempDir())
	_, err = s.Info(t.Context())
	require.ErrorContains(t, err, "qemu-storage-daemon (Debian package qemu-system-common)")
}

func TestCreateKeepsTheReserve(t *testing.T) {
	t.Parallel()
	cluster := storetest.NewCluster(t, open(t, func(c *Config) {
		if c.HostID == "b" {
			c.ReserveGiB = 1 << 20
		}
	}), "a", "b")
	info, err := cluster.Store("b").Info(t.Context())
	require.NoError(t, err)
	require.Zero(t, info.FreeGiB)
	for _, hosts := range [][]structs.HostID{{"b"}, {"a", "b"}} {
		err := cluster.Place(hosts...).Try("", storetest.Create(volume.Source{}))
		require.True(t, structs.IsKind(err, structs.KindNoCapacity), err)
	}
}

func TestConnectNeedsDataAndARight(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	require.True(t, structs.IsKind(l.Try("b", storetest.Connect), structs.KindConflict))
	missing := l.cluster.Place("b")
	require.True(t, structs.IsKind(missing.Try("b", storetest.Connect), structs.KindNotFound))
	l.waitFor("no trace of the volumes", func() bool {
		found, err := l.cluster.Store("b").List(t.Context())
		return err == nil && len(found) == 0
	})
}

func TestGatewayTakesAPortOfTheRange(t *testing.T) {
	t.Parallel()
	address := netip.MustParseAddrPort(testport.Reserve(t))
	l := newLab(t, func(c *Config) { c.MinPort, c.MaxPort = int(address.Port()), int(address.Port()) }, "a")
	l.Use("b", "c")
	storetest.Fill(t, l.Connect("b"), 0, 1)
	conn, err := net.Dial("tcp", address.String())
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	require.ErrorContains(t, l.Try("c", storetest.Connect), "is free")
}

func TestOnlyTheGuestUserReachesTheSocket(t *testing.T) {
	t.Parallel()
	nobody, err := user.Lookup("nobody")
	if err != nil || os.Geteuid() != 0 {
		testtool.Missing(t, "needs root and the user nobody")
	}
	uid, err := strconv.Atoi(nobody.Uid)
	require.NoError(t, err)
	l := newLab(t, func(c *Config) {
		c.GuestUser = nobody.Username
		c.RunDir += "/" + strings.Repeat("x", 120) // the guest reaches it through a link
	}, "a")
	disk := l.Attach("a").NBD
	readAs := func(uid int) string {
		url := "nbd+unix:///" + disk.Export + "?socket=" + disk.Socket
		cmd := exec.Command("qemu-io", "-f", "raw", "-c", "read 0 512", url)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}}
		cmd.Dir = "/"
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	require.Contains(t, readAs(uid), "read 512/512")
	require.Contains(t, readAs(uid-1), "Permission denied")
}

func TestNextStoreEndsAbandonedExports(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	var socket string
	l.Must("", func(ctx context.Context, s volume.Store, layout *volumes.Layout) error {
		disk, _, err := s.Export(ctx, layout, "")
		socket = disk.NBD.Socket
		return err
	})
	require.Len(t, l.daemons("a"), 1)
	l.cluster.Restart("a")
	l.waitFor("the end of the export", func() bool { return len(l.daemons("a")) == 0 })
	require.NoFileExists(t, socket)
}

func TestRepliesToOtherHostsAreNotDelayed(t *testing.T) {
	t.Parallel()
	listener, err := (&endpoint{Address: "127.0.0.1:0"}).listen()
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	on, err := syscall.GetsockoptInt(int(listener.Fd()), syscall.IPPROTO_TCP, syscall.TCP_NODELAY)
	require.NoError(t, err)
	require.NotZero(t, on)
}

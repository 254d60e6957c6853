package hostcheck

import (
	"context"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDataDir(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.Contains(t, checkDataDir(filepath.Join(dir, "not", "yet")).Text, dir+" ")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)

	require.True(t, describeDisk("/d", withFree(5<<30), nil).Passed)
	low, full := describeDisk("/d", withFree(2500<<20), nil), describeDisk("/d", withFree(0), syscall.ENOSPC)
	require.False(t, low.Passed)
	require.Empty(t, low.Blocks)
	require.Equal(t, driver.AbilityInstances, full.Blocks)
	require.Equal(t, low, describeDisk("/d", withFree(2400<<20), nil), "no measurement")
	require.Equal(t, "cannot write to /d: "+syscall.EIO.Error(),
		describeDisk("/d", withFree(5<<30), &fs.PathError{Path: "random", Err: syscall.EIO}).Text)
	require.Equal(t, `mount -o remount,rw "$(findmnt -n -o TARGET -T '/a b')"`,
		describeDisk("/a b", withFree(5<<30), syscall.EROFS).Cure)
}

func TestClock(t *testing.T) {
	t.Parallel()
	c := &Checker{}
	require.True(t, c.checkClock(nil, true).Passed)
	require.Contains(t, c.checkClock(nil, false).Cure, "timedatectl set-ntp true")
	require.True(t, c.checkClock(&comparison{6 * time.Second, 2 * time.Second}, false).Passed)
	behind := c.checkClock(&comparison{offset: -90 * time.Second}, false)
	require.Equal(t, "the clock is 1m30s behind a server's", behind.Text)
	require.Contains(t, behind.Cure, "date -s '+90 seconds'\n")
	require.Equal(t, behind, c.checkClock(&comparison{offset: -91 * time.Second}, false), "it drifts")
	require.Empty(t, c.checkClock(&comparison{offset: time.Hour}, true).Cure, "the server is wrong")
}

func TestRemote(t *testing.T) {
	t.Parallel()
	open, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer open.Close()
	// The port of a connection's client end refuses connections, and no other test can take it.
	conn, err := net.Dial("tcp", open.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	up, down := open.Addr().String(), conn.LocalAddr().String()

	conf, servers, peer := config.Default(), []string{down, up}, up
	conf.Ports.Serf = conn.LocalAddr().(*net.TCPAddr).Port
	c := &Checker{Config: conf, Servers: func() []string { return servers },
		Ask: func(_ context.Context, server string) (*instances.HostPeersResponse, error) {
			if server == down {
				return nil, syscall.ECONNREFUSED
			}
			return &instances.HostPeersResponse{Now: structs.TimeOf(time.Now().Add(-time.Hour)),
				Peers: []instances.HostPeer{{Name: "h2", RPCAddr: peer}}}, nil
		}}
	checks := c.Remote(t.Context())
	require.Contains(t, checks[0].Text, "no other machine to try", "an agent leaves RPC and gossip alone")
	require.Contains(t, checks[1].Text, "ahead of a server's")

	c.Self, c.Thorough, servers = up, true, []string{up}
	require.Contains(t, c.Remote(t.Context())[0].Text, "reached h2")
	peer = down
	checks = c.Remote(t.Context())
	require.Contains(t, checks[0].Text, "cannot reach RPC of h2 ("+down+"/tcp):")
	require.Contains(t, checks[1].Text, "synchronized", "the agent's own server is no comparison")

	c.Self, servers = "", []string{down, up}
	require.Empty(t, c.Remote(t.Context())[0].Blocks)
	servers = servers[:1]
	require.Equal(t, driver.AbilityInstances, c.Remote(t.Context())[0].Blocks)
}

func withFree(bytes int64) diskspace.Space { return diskspace.Space{Total: 100 << 30, Free: bytes} }

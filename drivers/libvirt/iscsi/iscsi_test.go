//go:build linux

package iscsi

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Files stand for sysfs, and only the portal a:3260 answers. The tests of emulated hosts have a kernel.
func TestUsesShareAUnitWithOnePath(t *testing.T) {
	t.Parallel()
	root, ctx := t.TempDir(), t.Context()
	put := func(path, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, path)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, path), []byte(text), 0o600))
	}
	const session = "sys/devices/host2/session1"
	var changes []string
	run := func(_ context.Context, program string, args ...string) ([]byte, error) {
		switch last := args[len(args)-1]; {
		case last == "--login" && !slices.Contains(args, "a:3260"):
			return nil, errors.New("no route")
		case last == "--login":
			for path, text := range map[string]string{"sys/class/iscsi_session/session1/targetname": "iqn.x\n",
				"sys/class/iscsi_connection/connection1:0/persistent_address": "a\n",
				"sys/class/iscsi_connection/connection1:0/persistent_port":    "3260\n",
				session + "/target2:0:0/2:0:0:1/block/sda":                    "",
				"sys/class/scsi_host/host2/scan":                              "", "sys/block/sda/device/delete": ""} {
				put(path, text)
			}
			require.NoError(t, os.Symlink(root+"/"+session, root+"/sys/class/iscsi_session/session1/device"))
		case program == "multipathd":
			put("sys/block/sda/holders/dm-3", "")
			put("sys/block/dm-3/dm/uuid", "mpath-36\n")
			put("sys/block/dm-3/dm/name", "mpatha\n")
		case args[0] == "-f":
			require.NoError(t, os.RemoveAll(filepath.Join(root, session, "target2:0:0")))
		case last != "--logout":
			return nil, nil
		}
		changes = append(changes, args[len(args)-1])
		return nil, nil
	}
	i := New(unit.Host{Links: root + "/links", Records: root + "/records", Root: root, Run: run})
	v := &driver.ISCSIVolume{Paths: []driver.ISCSIPath{{Portal: "b:3260", IQN: "iqn.x", LUN: 1}}}
	_, err := i.Connect(ctx, "dead", &driver.Volume{ISCSI: v})
	require.ErrorContains(t, err, "portal b:3260: no route")
	require.NoError(t, i.Disconnect(ctx, "dead"))

	changes, v.Paths = nil, append(v.Paths, driver.ISCSIPath{Portal: "a:3260", IQN: "iqn.x", LUN: 1})
	for _, use := range []string{"one", "two"} {
		lost, err := i.Connect(ctx, use, &driver.Volume{ISCSI: v})
		require.NoError(t, err)
		require.Len(t, lost, 1)
		target, _ := os.Readlink(filepath.Join(i.Links, use))
		require.Equal(t, "/dev/dm-3", target)
	}
	require.NoError(t, i.Disconnect(ctx, "one"))
	require.Equal(t, []string{"--login", "sda"}, changes)
	require.Empty(t, unit.Read(root, "sys/block/sda/device/delete"))
	for range 2 {
		require.NoError(t, i.Disconnect(ctx, "two"))
	}
	require.Equal(t, []string{"--login", "sda", "mpatha", "--logout", "--logout"}, changes)
	require.Equal(t, "1", unit.Read(root, "sys/block/sda/device/delete"))
	require.Empty(t, i.Uses(""))
}

package container

import (
	"os"
	"path"
	"testing"

	"github.com/stretchr/testify/require"
)

// A machine has one of these layouts, so a directory stands for its control groups.
func TestCgroupLayouts(t *testing.T) {
	t.Parallel()
	const scope, plain = `/machine.slice/machine-lxc\x2d7\x2da.scope`, "/machine/lxc-7-a.libvirt-lxc"
	for memberships, want := range map[string]string{
		"0::" + scope + "/libvirt\n":                             scope,
		"0::" + plain + "\n":                                     plain,
		"8:pids:" + scope + "\n4:memory:" + scope + "/libvirt\n": "/pids" + scope,
		"8:pids:/\n4:memory:" + plain + "\n0::/\n":               "/pids/lxc-7-a.libvirt-lxc",
	} {
		root := t.TempDir()
		require.NoError(t, os.MkdirAll(root+want, 0o755))
		g, err := cgroupOf(root, memberships)
		require.NoError(t, err)
		require.Equal(t, root+want, g.dir)
		if want == plain {
			require.FileExists(t, path.Join(root, "machine", "cgroup.subtree_control"))
		}
	}
	_, err := cgroupOf(t.TempDir(), "0::/system.slice/libvirtd.service\n")
	require.ErrorContains(t, err, "no control group of its own")
}

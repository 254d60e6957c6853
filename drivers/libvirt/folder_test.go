//go:build linux

package libvirt

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// mountAt mounts a file system for a test. The last argument is the mount point.
func mountAt(t *testing.T, args ...string) {
	_, err := script("mount", args...)
	must(t, err)
	t.Cleanup(func() { must(t, syscall.Unmount(args[len(args)-1], syscall.MNT_DETACH)) })
}

func TestQEMUDoesNotOwnItsFolder(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	f, owner := h.guest(spec).folder, h.host.lastFacts().owner
	can := func(uid int, command string) bool {
		c := exec.Command("sh", "-c", `cd "$0" && `+command, f.path())
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(owner.gid)}}
		return c.Run() == nil
	}
	// As a released driver leaves it.
	must(t, syscall.Removexattr(f.path(), "system.posix_acl_access"))
	must(t, os.Chmod(f.path(), 0o700))
	must(t, owner.take(f.path()))
	must(t, owner.take(f.consoleLog()))
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))

	require.True(t, can(owner.uid, "touch new && rm new && echo >>console.log"))
	for _, command := range []string{"rm -f console.log", "mv operation other", "chmod 700 ."} {
		require.False(t, can(owner.uid, command), command)
	}
	require.False(t, can(owner.uid+1, "true"), "another user of QEMU's group can enter")

	// A QEMU that the driver has not started replaces the socket of a console that was in use.
	_, err := h.ConsoleEndpoint(t.Context(), &driver.ConsoleEndpointRequest{InstanceID: spec.InstanceID,
		Kind: driver.ConsoleVNC})
	must(t, err)
	require.True(t, can(owner.uid, "rm vnc.sock"))
}

func TestConsoleOfAFolderWithAMountOfItsOwn(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	f := h.guest(spec).folder
	mountAt(t, "--bind", f.path(), f.path())
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))
	request := &driver.ConsoleEndpointRequest{InstanceID: spec.InstanceID, Kind: driver.ConsoleVNC}
	endpoint, err := h.ConsoleEndpoint(t.Context(), request)
	must(t, err)
	require.Equal(t, f.vncSocket(), endpoint.Socket)

	must(t, os.Remove(f.vncSocket()))
	must(t, os.Symlink(h.bed.socket, f.vncSocket()))
	_, err = h.ConsoleEndpoint(t.Context(), request)
	require.ErrorContains(t, err, "is a symbolic link")
}

// ramfs stands for a file system of the network. It has no access control lists either.
func TestSharedStorageNeedsASafeMount(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp(realBed(t).dir, "")
	must(t, err)
	mountAt(t, "-t", "ramfs", "none", dir)
	b, err := realBed(t).addPeer(5, "") // a libvirtd of the tests may not see later mounts
	must(t, err)
	h := b.host(t, map[string]any{"instances_dir": filepath.Join(dir, "i"), "min_free_disk_mib": 0})
	spec := h.marked()
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))

	h.configure(map[string]any{"shared_storage": true, "disk_cache": "none"})
	check, usable := h.host.checkDisk(t.Context(), fileOwner{})
	require.Contains(t, check.Text, sharedfs.Options)
	require.True(t, usable && !check.Passed && check.Blocks == driver.AbilityInstances, check)
	_, err = h.Create(t.Context(), b.blankSpec(t))
	require.ErrorContains(t, err, sharedfs.Options)
	err = h.Reboot(t.Context(), &driver.RebootRequest{InstanceRef: next(spec).InstanceRef, Type: driver.RebootHard})
	require.ErrorContains(t, err, sharedfs.Options)
	require.ErrorContains(t, h.Suspend(t.Context(), &next(spec).InstanceRef), sharedfs.Options)
	require.Equal(t, driver.PowerRunning, inspect(t, h.Driver, spec.InstanceID).Power)
	h.stop(spec)
	require.ErrorContains(t, h.Start(t.Context(), &next(spec).InstanceRef), sharedfs.Options)

	_, err = script("sh", "-c", check.Cure)
	must(t, err)
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))
}

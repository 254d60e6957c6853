package hostcheck

import (
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ramfs stands for a file system of the network.
func TestUnsafeMountOfAStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "ramfs", 0, ""); err != nil {
		testtool.Missing(t, "cannot mount: "+err.Error())
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	c := &Checker{Config: config.Default(), Thorough: true, Servers: func() []string { return nil }}
	c.Config.Client.Volumes.NFS = []config.NFS{{Dir: dir + "/missing"}, {Dir: dir}}
	checks := slices.DeleteFunc(c.Remote(t.Context()), func(c driver.HostCheck) bool { return c.Name != "nfs" })
	require.Len(t, checks, 1)
	require.Contains(t, checks[0].Cure, "remount,bind,nodev,nosuid,nosymfollow")
	require.Equal(t, driver.AbilityVolumes, checks[0].Blocks)
}

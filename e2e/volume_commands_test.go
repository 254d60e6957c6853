//go:build e2e

package e2e

import "testing"

// TestVolumeCommands runs testdata/volume-commands.txt with Debian's openstack client.
func TestVolumeCommands(t *testing.T) {
	t.Parallel()
	runCommands(t, "testdata/volume-commands.txt", 130,
		func(t *testing.T, a *agent) func(args ...string) (string, error) {
			return preloadedClient(t, "openstack", newStock(t, a, "kilonova-admin").env)
		})
}

//go:build e2e

package e2e

import "testing"

// TestPoolCommands runs testdata/pool-commands.txt with Debian's openstack client.
func TestPoolCommands(t *testing.T) {
	t.Parallel()
	runCommands(t, "testdata/pool-commands.txt", 30,
		func(t *testing.T, a *agent) func(args ...string) (string, error) {
			return preloadedClient(t, "openstack", newStock(t, a, "kilonova-admin").env)
		})
}

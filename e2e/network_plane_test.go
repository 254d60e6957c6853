//go:build e2e

package e2e

import "testing"

// TestDataPlaneCommands runs testdata/data-plane-commands.txt with Debian's openstack client.
func TestDataPlaneCommands(t *testing.T) {
	t.Parallel()
	runCommands(t, "testdata/data-plane-commands.txt", 15,
		func(t *testing.T, a *agent) func(args ...string) (string, error) {
			return preloadedClient(t, "openstack", newStock(t, a, "kilonova-admin").env)
		})
}

//go:build e2e

package e2e

import "testing"

// TestPlacementCommands runs testdata/placement-commands.txt with Debian's openstack client and its
// plugin osc-placement.
func TestPlacementCommands(t *testing.T) {
	t.Parallel()
	runCommands(t, "testdata/placement-commands.txt", 30,
		func(t *testing.T, a *agent) func(args ...string) (string, error) {
			env := append(newStock(t, a, "kilonova-admin").env, "OS_PLACEMENT_API_VERSION=1.39")
			return preloadedClient(t, "openstack", env)
		})
}

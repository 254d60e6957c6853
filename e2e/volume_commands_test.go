//go:build e2e

package e2e

import "testing"

// TestVolumeCommands runs testdata/volume-commands.txt with Debian's openstack client, or with
// its cinder client for the lines that begin with that word.
func TestVolumeCommands(t *testing.T) {
	t.Parallel()
	runCommands(t, "testdata/volume-commands.txt", 130,
		func(t *testing.T, a *agent) func(args ...string) (string, error) {
			openstack := preloadedClient(t, "openstack", newStock(t, a, "kilonova-admin").env)
			cinder := preloadedClient(t, "cinder", append(novaEnv(t, a), "OS_VOLUME_API_VERSION=3.62"))
			return func(args ...string) (string, error) {
				if args[0] == "cinder" {
					return cinder(args[1:]...)
				}
				return openstack(args...)
			}
		})
}

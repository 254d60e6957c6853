//go:build e2e

package e2e

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// The key must come from the servers each time that a host has lost it.
func TestEncryptedDisksOfARealGuest(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
	t.Parallel()
	r := newResident(t, 1, "hw_ephemeral_encryption=true")
	const marker = "only-the-guest-reads-this"
	r.shell.run("echo " + marker + " >/marker && sync")
	r.checkHostReboot()

	own, other := r.hosts()
	own.kill()
	own.killPlugins()
	own.start()
	r.do("migrate", "VERIFY_RESIZE")
	r.bootID()
	require.Equal(t, marker, r.shell.run("cat /marker"))
	out, _ := exec.Command("grep", "-rlaFs", "-D", "skip", marker, own.dir, own.virt.instances, other.dir,
		other.virt.instances).Output()
	require.Empty(t, string(out))
	r.do("resize revert", "ACTIVE")
	r.requireOneGuest()
	_, err := r.s.try("server", "suspend", residentName)
	require.ErrorContains(t, err, "encrypted")
}

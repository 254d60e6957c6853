//go:build e2e

package e2e

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const encryptedMarker = "only-the-guest-reads-this"

// The key must come from the servers each time that a host has lost it.
func TestEncryptedDisksOfARealGuest(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
	t.Parallel()
	r := newResident(t, 1, "hw_ephemeral_encryption=true")
	r.shell.run("echo " + encryptedMarker + " >/marker && sync")
	r.checkHostReboot()

	own, _ := r.hosts()
	own.kill()
	own.killPlugins()
	own.start()
	r.do("migrate", "VERIFY_RESIZE")
	r.requireHiddenMarker()
	r.do("resize revert", "ACTIVE")
	r.requireOneGuest()
	_, err := r.s.try("server", "suspend", residentName)
	require.ErrorContains(t, err, "encrypted")

	r.s.run("server", "image", "create", "--name", "snap", "--wait", residentName)
	r.waitIdle()
	r.checkEncryptedShelve()
	r.checkEncryptedImage()
}

// requireHiddenMarker demands that the guest reads its marker, and that no file or log of an agent has it. That
// covers the image store, the image caches and the scratch directories.
func (r *resident) requireHiddenMarker() {
	r.t.Helper()
	r.bootID()
	require.Equal(r.t, encryptedMarker, r.shell.run("cat /marker"))
	args := []string{"-rlaFs", "-D", "skip", encryptedMarker}
	for _, a := range slices.Concat(r.servers, r.clients) {
		require.NotContains(r.t, a.out.String(), encryptedMarker)
		args = append(args, a.dir)
	}
	for _, a := range r.clients {
		args = append(args, a.state, a.virt.instances)
	}
	out, _ := exec.Command("grep", args...).Output()
	require.Empty(r.t, string(out))
}

func (r *resident) checkEncryptedShelve() {
	r.shell.run("touch /after-snapshot && sync")
	own, other := r.hosts()
	r.do("shelve", "SHELVED_OFFLOADED")
	r.s.run("compute", "service", "set", "--disable", own.name, "nova-compute") // the client cannot name a host
	r.do("unshelve", "ACTIVE")
	r.waitIdle()
	require.Equal(r.t, other.name, r.s.server(residentName).Host)
	r.requireOneGuest()
	r.shell.run("test -e /after-snapshot")
	r.requireHiddenMarker()
}

// checkEncryptedImage boots the snapshot after its instance is gone, and restarts that guest after the snapshot is.
func (r *resident) checkEncryptedImage() {
	_, err := r.s.try("image", "save", "--file", filepath.Join(r.t.TempDir(), "snap"), "snap")
	require.Error(r.t, err)
	_, err = r.s.try("volume", "create", "--size", "1", "--image", "snap", "plain")
	require.ErrorContains(r.t, err, "encrypted")

	r.s.run("server", "delete", "--wait", residentName)
	r.s.run("server", "create", "--image", "snap", "--flavor", "small", "--network", "red", "--wait", residentName)
	waitBooted(r.s, residentName, "source=openstack")
	r.shell = r.floatingIP(r.s, residentName, r.shell.key)
	r.requireHiddenMarker()
	r.shell.refuse("test -e /after-snapshot")
	r.s.run("image", "delete", "snap")
	r.checkHostReboot()
	r.requireHiddenMarker()
}

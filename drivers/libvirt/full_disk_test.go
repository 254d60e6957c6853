//go:build linux

package libvirt

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A guest waits while the host's disk is full, and goes on without an error. The full disk also allows its deletion.
func TestGuestResumesAfterFullDisk(t *testing.T) {
	dir := filepath.Join(realBed(t).dir, "small")
	must(t, os.Mkdir(dir, 0o755))
	mountAt(t, "-t", "tmpfs", "-o", "size=200m,mode=755", "tmpfs", dir)
	b, err := realBed(t).addPeer(9, "") // a libvirtd of the tests may not see later mounts
	must(t, err)
	h := b.host(t, map[string]any{"instances_dir": filepath.Join(dir, "i"), "state_dir": filepath.Join(dir, "s")})
	spec := b.spec(t, "full")
	spec.RootGiB = 1
	h.create(spec)
	l := logIn(t, h.Driver, spec.InstanceID)
	defer l.close()
	filler := filepath.Join(dir, "filler")
	fill := func() { require.ErrorIs(t, os.WriteFile(filler, make([]byte, 200*mib), 0o600), syscall.ENOSPC) }
	// The console's log is on that disk, too, so the guest waits for the disk to be full before it writes.
	l.run("dd if=/dev/urandom of=/tmp/data bs=1k count=512 status=none")
	l.run("(while [ ! -e /tmp/stop ]; do cat /tmp/data >>/data && sync || touch /tmp/failed; sleep 1; done) & true")
	fill()
	awaitIOError(h, spec)
	must(t, os.Remove(filler))
	eventually(t, bootTime, func() string {
		if status := inspect(t, h.Driver, spec.InstanceID); status.Power != driver.PowerRunning {
			return "the guest does not run: " + status.Reason
		}
		return ""
	})
	l.require(`[ ! -e /tmp/failed ] && ! dmesg | grep 'I/O error'`)

	fill()
	awaitIOError(h, spec)
	ref := next(spec).InstanceRef
	ref.Generation++ // its record has no room
	must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: ref, DestroyDisks: true}))
	require.NoDirExists(t, filepath.Join(dir, "i", spec.InstanceID))
}

//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestImportOfARealGuest exports a guest that writes to its root disk and to an encrypted volume. It imports the
// files, and a domain that plain libvirt runs on them.
func TestImportOfARealGuest(t *testing.T) {
	t.Parallel()
	r := newVolumeSite(t)
	r.boot("--image guest")
	r.create("data", "--size 1 --type secret")
	r.shell.run(fmt.Sprintf("mke2fs -q %[1]s && mkdir /data && mount -t ext4 %[1]s /data", r.attach("data")))
	r.shell.run("dd if=/dev/urandom of=/data/ballast bs=1M count=10 && sync")
	digest := r.shell.run("md5sum </data/ballast")
	r.shell.run(countOnBoth)
	own, _ := r.hosts()
	boot, before := r.bootID(), r.counted("both")
	dir := r.exported(residentName)
	after := r.counted("both")
	require.Equal(t, boot, r.bootID(), "the guest was restarted")
	disks := []string{filepath.Join(dir, "disk0.qcow2"), filepath.Join(dir, "disk1.qcow2")}

	r.line("instance delete " + residentName)
	require.NotContains(t, r.transfer("instance import -network default=red "+dir), "new MAC address")
	requireSameDisks(t, r.exported(residentName), disks...)
	r.line("instance start " + residentName)
	waitBooted(r.s, residentName, "")
	r.shell = r.floatingIP(r.s, residentName, r.key)
	r.requireOneMoment(before, after)
	require.Equal(t, digest, r.shell.run("md5sum </data/ballast"))
	r.line("instance delete " + residentName)

	// The test's hosts have neither KVM nor libvirt's network "default".
	domain, err := os.ReadFile(filepath.Join(dir, "domain.xml"))
	require.NoError(t, err)
	domain = regexp.MustCompile(`(?s)<(interface|graphics|uuid|cpu)\b.*?</(interface|graphics|uuid|cpu)>`).
		ReplaceAll(domain, nil)
	domain = regexp.MustCompile(`type="kvm"`).ReplaceAll(domain, []byte(`type="qemu"`))
	dumped := filepath.Join(dir, "plain.xml")
	require.NoError(t, os.WriteFile(dumped, domain, 0o600))
	virsh := func(args ...string) {
		_, err := own.virt.virsh(args...)
		require.NoError(t, err)
		text, err := own.virt.virsh("dumpxml", residentName)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(dumped, []byte(text), 0o600))
	}
	virsh("define", dumped)
	virsh("start", residentName)
	source := " -name plain -interface red " + dumped
	r.refuseTransfer("instance import"+source, "a QEMU writes to")
	r.transfer("instance import -stage" + source)
	r.refuseLine("instance start plain", "its import has not finished")
	virsh("destroy", residentName)
	r.transfer("instance import" + source)
	requireSameDisks(t, r.exported("plain"), disks...)
	r.line("instance start plain")
	waitBooted(r.s, "plain", "")

	r.line("instance delete plain")
	r.os("volume delete data")
	r.requireNothingLeft()
}

//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// requireVariablesSurvive imports the first disk of an export with UEFI variables, and exports them again.
func (r *volumeSite) requireVariablesSurvive(dir string) {
	const variables = "/usr/share/OVMF/OVMF_VARS_4M.ms.fd"
	path := filepath.Join(dir, "uefi.xml")
	require.NoError(r.t, os.WriteFile(path, []byte(`<domain><name>uefi</name><memory unit='M'>128</memory>
		<os firmware='efi'><type machine='q35'>hvm</type><nvram>`+variables+`</nvram></os><devices>
		<disk type='file'><driver type='qcow2'/><source file='disk0.qcow2'/><target dev='sda' bus='sata'/></disk>
		</devices></domain>`), 0o600))
	r.transfer("instance import " + path)
	out, err := exec.Command("cmp", variables, filepath.Join(r.exported("uefi"), "uefi-variables.fd")).CombinedOutput()
	require.NoError(r.t, err, "%s", out)
	r.line("instance delete uefi")
}

// TestImportOfARealGuest exports a guest that writes to its root disk and to an encrypted volume. It imports the
// files, a domain that plain libvirt runs on them, and the result as a server of OpenStack.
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

	address := addressIn(r.s, residentName, "red")
	r.line("instance delete " + residentName)
	require.NotContains(t, r.transfer("instance import "+dir), "new MAC address")
	require.Equal(t, address, addressIn(r.s, residentName, "red"))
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
	for _, element := range []string{"interface", "graphics", "uuid", "cpu"} {
		domain = regexp.MustCompile(`(?s)<`+element+`\b.*?</`+element+`>`).ReplaceAll(domain, nil)
	}
	domain = bytes.Replace(domain, []byte(`type="kvm"`), []byte(`type="qemu"`), 1)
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
	r.transfer("instance import -name twin openstack:test/plain",
		"OS_CLIENT_CONFIG_FILE="+filepath.Join(r.servers[0].dir, "clouds.yaml"))
	requireSameDisks(t, r.exported("twin"), disks...)
	r.line("instance delete twin")
	r.line("instance start plain")
	waitBooted(r.s, "plain", "")

	r.line("instance delete plain")
	r.requireVariablesSurvive(dir)
	r.os("volume delete data")
	r.requireNothingLeft()
}

//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// withPrograms returns the command for a line of the CLI, which finds qemu-img and qemu-nbd.
func (f *fleet) withPrograms(line string, env ...string) *exec.Cmd {
	cmd := f.adminCommand(f.servers[0], strings.Fields(line)...)
	cmd.Env = append(append(cmd.Env, "PATH="+os.Getenv("PATH")), env...)
	return cmd
}

// transfer runs an import or export, and returns all its output.
func (f *fleet) transfer(line string, env ...string) string {
	f.t.Helper()
	out, err := f.withPrograms(line, env...).CombinedOutput()
	require.NoError(f.t, err, "%s: %s", line, out)
	f.t.Logf("$ kilonova %s\n%s", line, out)
	return string(out)
}

func (f *fleet) refuseTransfer(line, want string, env ...string) {
	f.t.Helper()
	out, err := f.withPrograms(line, env...).CombinedOutput()
	require.Error(f.t, err, "%s: %s", line, out)
	require.Contains(f.t, string(out), want)
}

// exported exports an instance to a new directory.
func (f *fleet) exported(name string) string {
	f.t.Helper()
	dir := filepath.Join(shortDir(f.t), name)
	f.transfer("instance export " + name + " " + dir)
	return dir
}

// requireSameDisks compares images with the disks of an export.
func requireSameDisks(t *testing.T, dir string, images ...string) {
	t.Helper()
	for n, image := range images {
		out, err := exec.Command("qemu-img", "compare", image, fmt.Sprintf("%s/disk%d.qcow2", dir, n)).CombinedOutput()
		require.NoError(t, err, "%s: %s", image, out)
	}
}

// scribble writes 1 KiB of random data at offsets of a raw disk, which it creates with a size that is no whole chunk.
func scribble(t *testing.T, path string, offsets ...int64) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	for _, offset := range offsets {
		data := make([]byte, 1024)
		_, _ = rand.Read(data)
		data[0], data[1023] = 1, 1
		_, err = file.WriteAt(data, offset)
		require.NoError(t, err)
	}
	require.NoError(t, errors.Join(file.Truncate(21<<20), file.Close()))
}

func newImportFleet(t *testing.T) *fleet {
	f := fleetSpec{clients: 1, lease: time.Minute, server: steadyLeader, controlled: true,
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }}.start(t)
	f.prepare(f.cloud, bytes.Repeat([]byte("x"), 1<<20))
	f.line("flavor create -vcpus 2 -memory 128 -disk 1 small")
	f.line("flavor create -vcpus 2 -memory 256 -disk 1 large")
	return f
}

const importedDomain = `<domain type='kvm'><name>web</name><memory unit='MB'>100</memory><vcpu>2</vcpu>
<os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os><devices>
<disk type='file'><source file='root.raw'/><target dev='vda' bus='virtio'/></disk>
<disk type='file'><source file='data.raw'/><target dev='sda' bus='sata'/></disk>
<interface type='bridge'><mac address='52:54:00:12:34:56'/><source bridge='br0'/><model type='virtio'/></interface>
<hostdev mode='subsystem' type='usb'><source><vendor id='0x1234'/><product id='0xbeef'/></source></hostdev>
</devices></domain>`

func TestImportAndExport(t *testing.T) {
	t.Parallel()
	f, dir := newImportFleet(t), t.TempDir()
	host := f.clients[0]
	root, data := filepath.Join(dir, "root.raw"), filepath.Join(dir, "data.raw")
	scribble(t, root, 0, 4<<20, 20<<20)
	scribble(t, data, 8<<20)
	require.NoError(t, os.WriteFile(dir+"/web.xml", []byte(importedDomain), 0o600))
	f.line("network create -cidr 10.1.0.0/24 private")
	source := " -network br0=private " + dir + "/web.xml"

	f.refuseTransfer("instance import -force "+dir+"/web.xml", "-network 'br0=NETWORK'")
	f.refuseTransfer("instance import"+source, "want -force")
	plan := f.transfer("instance import -dry-run" + source)
	require.Regexp(t, `(?s)small \(2 vCPUs.*1 GiB, sata.*private, 52:54:00:12:34:56.*Dropped: the devices`, plan)
	f.refuseLine("instance status web", "web")

	require.Contains(t, f.transfer("instance import -force -stage"+source), "Sent 4.0 KiB")
	for _, action := range []string{"start", "reboot -hard", "migrate", "shelve"} {
		f.refuseLine("instance "+action+" web", "its import has not finished")
	}
	f.refuseTransfer("instance export web "+dir+"/early", "its import has not finished")
	f.refuseTransfer("instance export -dry-run web "+dir+"/early", "its import has not finished")
	f.refuseTransfer("instance import -force -flavor large"+source, "other hardware, files or options")

	// Each kill comes while the host opens the disks. The command goes on, and sends only the changed chunk.
	for _, kill := range []func(){host.restart, host.killPlugins, f.servers[0].restart} {
		scribble(t, root, 4<<20)
		delayOpening(host, "3s")
		var out bytes.Buffer
		cmd := f.withPrograms("instance import -force -stage" + source)
		cmd.Stderr = &out
		require.NoError(t, cmd.Start())
		f.awaitCLI("importDisks", "{{range .}}{{.kind}}{{end}}", "operation", "list", "-running")
		kill()
		require.NoError(t, cmd.Wait(), "%s", &out)
		f.refuseLine("instance start web", "its import has not finished")
	}

	// The next command waits for the session of one that was killed, and clears what the source has cleared.
	delayOpening(host, "3s")
	killed := f.withPrograms("instance import -force" + source)
	require.NoError(t, killed.Start())
	f.awaitCLI("importDisks", "{{range .}}{{.kind}}{{end}}", "operation", "list", "-running")
	require.NoError(t, killed.Process.Kill())
	require.Error(t, killed.Wait())
	delayOpening(host, "0s")
	f.refuseLine("instance start web", "its import has not finished")
	require.NoError(t, os.Remove(data))
	scribble(t, data, 12<<20)
	require.Contains(t, f.transfer("instance import -force"+source), "Sent 1.0 KiB")
	f.refuseTransfer("instance import -force"+source, `has the name "web"`)
	f.line("instance start web")
	require.Regexp(t, `disk1.qcow2 +volume web-disk1 +1.0 GiB`, f.transfer("instance export -dry-run web "+dir+"/early"))
	require.NoDirExists(t, dir+"/early")
	out := f.exported("web")
	requireSameDisks(t, out, root, data)

	require.Contains(t, f.transfer("instance import -name copy "+out), "new MAC address")
	requireSameDisks(t, f.exported("copy"), root, data)
	f.transfer("instance import -flavor small -interface private " + out + "/disk1.qcow2")
	requireSameDisks(t, f.exported("disk1"), data)

	requireKillsInTheMiddle(f)
	requireExportYields(f)
	requireRoles(f, root)
}

// interrupted runs a line, holds it at the first progress bar for a fault, and returns the rest of its output.
func (f *fleet) interrupted(line string, fault func()) (string, error) {
	cmd := f.withPrograms(line)
	pipe, err := cmd.StderrPipe()
	require.NoError(f.t, err)
	require.NoError(f.t, cmd.Start())
	out := bufio.NewReader(pipe)
	_, err = out.ReadString('%')
	require.NoError(f.t, err)
	require.NoError(f.t, cmd.Process.Signal(syscall.SIGSTOP))
	fault()
	require.NoError(f.t, cmd.Process.Signal(syscall.SIGCONT))
	rest, _ := io.ReadAll(out)
	return string(rest), cmd.Wait()
}

// requireKillsInTheMiddle wants that an import goes on in a new session, and an export with the next command.
func requireKillsInTheMiddle(f *fleet) {
	host, dir := f.clients[0], f.t.TempDir()
	disk := filepath.Join(dir, "big.raw")
	sparse := make([]byte, 128<<20)
	for chunk := range 32 {
		sparse[chunk<<22] = byte(chunk + 1)
	}
	require.NoError(f.t, os.WriteFile(disk, sparse, 0o600))
	for i, kill := range []func(){host.restart, host.killPlugins} {
		name := fmt.Sprint("big", i)
		rest, err := f.interrupted("instance import -flavor small -format raw -name "+name+" "+disk, kill)
		require.NoError(f.t, err, rest)
		require.Contains(f.t, rest, "Disk 0: comparing")
		requireSameDisks(f.t, f.exported(name), disk)
		export := "instance export " + name + " " + filepath.Join(dir, name)
		rest, err = f.interrupted(export, kill)
		require.Error(f.t, err, rest)
		require.Contains(f.t, rest, "the export has broken off")
		require.NoFileExists(f.t, filepath.Join(dir, name, "disk0.qcow2"))
		eventually(f.t, 2*time.Minute, "the repeated export", func() error { return f.withPrograms(export).Run() })
		requireSameDisks(f.t, filepath.Join(dir, name), disk)
		f.line("instance delete " + name)
	}
}

// requireExportYields wants that a stop need not wait for an export, which then leaves no files.
func requireExportYields(f *fleet) {
	delayOpening(f.clients[0], "1h")
	dir := filepath.Join(f.t.TempDir(), "cancelled")
	cmd := f.withPrograms("instance export web " + dir)
	require.NoError(f.t, cmd.Start())
	f.awaitCLI("exportDisks", "{{range .}}{{.kind}}{{end}}", "operation", "list", "-running")
	f.line("instance stop web")
	require.Error(f.t, cmd.Wait())
	require.NoDirExists(f.t, dir)
	delayOpening(f.clients[0], "0s")
}

func requireRoles(f *fleet, disk string) {
	create := f.withPrograms("user create -password-stdin -project admin rita")
	create.Stdin = strings.NewReader("a long password\n")
	out, err := create.CombinedOutput()
	require.NoError(f.t, err, "%s", out)
	rita := []string{"OS_USERNAME=rita", "OS_PASSWORD=a long password"}
	f.transfer("instance export web "+f.t.TempDir(), rita...)
	f.line("role grant -project admin reader rita")
	f.line("role revoke -project admin member rita")
	f.refuseTransfer("instance export web "+f.t.TempDir(), "kilonova:exports:create", rita...)
	f.refuseTransfer("instance import -flavor small "+disk, "kilonova:imports:create", rita...)
}

// TestImportFromVirtV2V takes minutes without KVM.
func TestImportFromVirtV2V(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	for _, line := range []string{"testdata/v2v-guest.sh " + dir + "/old.raw",
		"virt-v2v -i disk " + dir + "/old.raw -if raw -o local -os " + dir} {
		words := strings.Fields(line)
		cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
		// libguestfs trusts /dev/kvm, and waits for ever where that does not work.
		cmd.Env = append(os.Environ(), "LIBGUESTFS_BACKEND=direct", "LIBGUESTFS_BACKEND_SETTINGS=force_tcg")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "it needs `scripts/deps/install long`: %s", out)
	}
	f := newImportFleet(t)
	f.line("flavor create -vcpus 1 -memory 2048 -disk 1 converted")
	f.line("network create -cidr 10.1.0.0/24 default")
	require.Regexp(t, `(?s)converted.*1 GiB, virtio.*default.*q35`, f.transfer("instance import "+dir+"/old.xml"))
	requireSameDisks(t, f.exported("old"), dir+"/old-sda")
}

func TestImportFromOpenStack(t *testing.T) {
	t.Parallel()
	old, f := newImportFleet(t), newImportFleet(t)
	old.line("network create -cidr 10.7.0.0/24 shop")
	old.line("security-group create web")
	old.line("security-group allow -protocol tcp -port 443 web")
	old.line("security-group allow -protocol tcp -port 5432 -from default web")
	old.line("instance run -flavor small -image test -network shop -security-group web www")
	old.line("volume create -size 1 data")
	old.line("volume attach data www")
	old.stock(old.servers[0])
	clouds := "OS_CLIENT_CONFIG_FILE=" + filepath.Join(old.servers[0].dir, "clouds.yaml")

	f.refuseTransfer("instance import openstack:test/www", "the source is running", clouds)
	plan := f.transfer("instance import -dry-run openstack:test/www", clouds)
	require.Regexp(t, `(?s)root disk.*volume data.*network "shop".*security group "web"`, plan)
	require.NotContains(t, f.line("network list"), "shop")

	old.line("instance stop www")
	// The image of a fake volume is no disk. TestImportOfARealGuest has real ones.
	f.refuseTransfer("instance import openstack:test/www", "want the declared qcow2", clouds)
	f.line("instance delete www")
	old.line("volume detach data www")
	f.transfer("instance import openstack:test/www", clouds)
	f.line("instance start www")
	ports := []string{"port", "list", "-t", "{{range .}}{{if .instance}}{{.mac}} {{.addresses}}{{end}}{{end}}"}
	require.Contains(t, f.cli(ports...), "10.7.0.")
	require.Equal(t, old.cli(ports...), f.cli(ports...))
	require.Regexp(t, `(?s)443.*5432|5432.*443`, f.line("security-group rules web"))
	for _, list := range []string{"image list", "volume list", "volume snapshot list"} {
		require.NotContains(t, old.line(list), "kilonova-import")
	}
}

//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// backupBench is a development agent with libvirt, in a network namespace. Its target is a directory.
type backupBench struct {
	b               *testing.B
	bin, dir, space string
	pid             int // of the agent
}

func newBackupBench(b *testing.B, settings string) *backupBench {
	testtool.Need(b, "restic", "qemu-io", "virsh")
	bin, err := binary()
	require.NoError(b, err)
	dir, err := os.MkdirTemp("", "kn-")
	require.NoError(b, err)
	b.Cleanup(func() { _ = os.RemoveAll(dir) })
	require.NoError(b, os.Chmod(dir, 0o711)) // for QEMU's user
	c := &backupBench{b: b, bin: bin, dir: dir, space: fmt.Sprint(spacePrefix, network.Add(1), "-bench")}
	require.NoError(b, exec.Command("ip", "netns", "add", c.space).Run())
	b.Cleanup(func() { _ = exec.Command("ip", "netns", "delete", c.space).Run() })
	c.run("ip link set lo up")
	b.Cleanup(func() { c.run("../scripts/libvirtd/stop --guests " + dir + "/virt") })
	socket := tail(c.run("../scripts/libvirtd/start "+dir+"/virt"), 1)
	conf := fmt.Appendf(nil, "plugin \"libvirt\" {\n config {\n socket = %q\n instances_dir = %q\n"+
		"virt_type = \"qemu\"\n }\n}\n%s", socket, dir+"/instances", settings)
	require.NoError(b, os.WriteFile(dir+"/agent.hcl", conf, 0o600))
	b.Cleanup(func() { removeMounts(dir + "/agent/client") })
	c.pid = startS3Process(b, dir, c.command(bin+" agent -dev -driver libvirt -config agent.hcl -data-dir "+
		dir+"/agent").Args...)
	b.Cleanup(func() { // a volume's daemon would outlive the agent
		_ = c.command(bin + " instance delete restored").Run()
	})
	c.run("qemu-img create -f qcow2 " + dir + "/blank.qcow2 1M")
	require.Eventually(b, func() bool {
		return c.command(bin+" image create -property os_shutdown_timeout=0 blank "+dir+"/blank.qcow2").Run() == nil
	}, time.Minute, time.Second)
	return c
}

func (c *backupBench) command(line string) *exec.Cmd {
	cmd := exec.Command("nsenter", append([]string{"--net=/run/netns/" + c.space}, strings.Fields(line)...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "OS_CLOUD=kilonova-admin",
		"OS_CLIENT_CONFIG_FILE=" + c.dir + "/agent/clouds.yaml", "RESTIC_PASSWORD=a passphrase"}
	return cmd
}

func (c *backupBench) run(line string) string {
	c.b.Helper()
	var stderr bytes.Buffer
	cmd := c.command(line)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(c.b, err, "%s: %s", line, &stderr)
	return strings.TrimSpace(string(out))
}

func (c *backupBench) cli(line string) string { return c.run(c.bin + " " + line) }

// stoppedInstance returns the file of a new instance's root disk.
func (c *backupBench) stoppedInstance(name string, gib int) string {
	c.cli(fmt.Sprintf("flavor create -vcpus 1 -memory 64 -disk %d %s", gib, name))
	id := c.cli("instance run -t {{.id}} -image blank -network none -flavor " + name + " " + name)
	c.cli("instance stop " + name)
	return filepath.Join(c.dir, "instances", id, "disk")
}

// write has qemu-io execute commands on a disk.
func (c *backupBench) write(disk, commands string) {
	cmd := c.command("qemu-io -f qcow2 -t unsafe " + disk)
	cmd.Stdin = strings.NewReader(commands)
	out, err := cmd.CombinedOutput()
	require.NoError(c.b, err, "%s", out)
	require.Equal(c.b, strings.Count(commands, "\n"), strings.Count(string(out), "wrote "), tail(string(out), 3))
}

func (c *backupBench) writeRandom(disk string, offset, length int64) {
	for end := offset + length; offset < end; offset += 256 << 20 {
		file, err := os.Create(c.dir + "/random")
		require.NoError(c.b, err)
		n, err := io.CopyN(file, rand.Reader, min(256<<20, end-offset))
		require.NoError(c.b, err)
		require.NoError(c.b, file.Close())
		c.write(disk, fmt.Sprintf("write -s %s %d %d\n", file.Name(), offset, n))
	}
}

// seconds times a command until its data is on the disk, which restic's restore does not wait for.
func (c *backupBench) seconds(line string) float64 {
	syscall.Sync()
	began := time.Now()
	c.run(line)
	syscall.Sync()
	return time.Since(began).Seconds()
}

func (c *backupBench) bytesIn(folder string) (total float64) {
	require.NoError(c.b, filepath.Walk(filepath.Join(c.dir, folder), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			total += float64(info.Size())
		}
		return err
	}))
	return total
}

// BenchmarkBackup compares the backup of a stopped instance with restic's of its disk's file, which has 4 GiB of
// random data. Both write to a directory of the same file system.
func BenchmarkBackup(b *testing.B) {
	const size = 4 << 30
	c := newBackupBench(b, "")
	disk := c.stoppedInstance("full", size>>30)
	c.writeRandom(disk, 0, size)
	restic := "restic -r " + c.dir + "/restic "
	var ours, theirs struct{ backup, restore, change float64 }
	for b.Loop() {
		c.run(restic + "init")
		theirs.backup += c.seconds(restic + "backup " + disk)
		theirs.restore += c.seconds(restic + "restore latest --target " + c.dir + "/restored")
		require.NoError(b, os.RemoveAll(c.dir+"/restored"))
		ours.backup += c.seconds(c.bin + " backup create full")
		first := c.cli("backup list -t {{range.}}{{.id}}{{end}}")
		ours.restore += c.seconds(c.bin + " backup restore -stopped -name restored " + first)
		c.cli("instance delete restored")

		c.writeRandom(disk, size/3&^511, size/100&^511)
		ourFirst, theirFirst := c.bytesIn("agent/backups"), c.bytesIn("restic")
		second := c.cli("backup create -t {{.id}} full")
		c.run(restic + "backup " + disk)
		ours.change += c.bytesIn("agent/backups")/ourFirst - 1
		theirs.change += c.bytesIn("restic")/theirFirst - 1
		c.cli("backup delete " + first + " " + second)
		require.NoError(b, os.RemoveAll(c.dir+"/restic"))
	}
	n := float64(b.N)
	b.ReportMetric(ours.backup/n, "s/backup")
	b.ReportMetric(ours.backup/theirs.backup, "backup/restic")
	b.ReportMetric(ours.restore/n, "s/restore")
	b.ReportMetric(ours.restore/theirs.restore, "restore/restic")
	b.ReportMetric(ours.change/n, "change/first")
	b.ReportMetric(theirs.change/n, "restic-change/first")
}

// BenchmarkBackupMemory reports the most memory that the agent, which is host and server, has during a backup. Each
// chunk of the disk has other data, but little of it.
func BenchmarkBackupMemory(b *testing.B) {
	// This is what a host has. By default a server lets 256 MiB of garbage pile up, whatever it does.
	c := newBackupBench(b, "server {\n gc_percent = 100\n}\n")
	b.ReportMetric(c.peakMiB(), "MiB/before")
	for _, gib := range []int{4, 40} {
		name := fmt.Sprint(gib, "GiB")
		var commands strings.Builder
		for i := range gib << 8 {
			fmt.Fprintf(&commands, "write -P %d %d 512\n", 1+i%255, i<<22+i/255*512)
		}
		c.write(c.stoppedInstance(name, gib), commands.String())
		require.NoError(b, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", c.pid), []byte("5"), 0)) // resets the peak
		c.cli("backup create " + name)
		b.ReportMetric(c.peakMiB(), "MiB/"+name)
	}
}

func (c *backupBench) peakMiB() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid))
	require.NoError(c.b, err)
	kib, err := strconv.ParseFloat(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]), 64)
	require.NoError(c.b, err)
	return kib / 1024
}

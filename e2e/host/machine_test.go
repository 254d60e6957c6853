//go:build e2e

// Package host tests the packages on ordinary hosts: emulated machines with Debian 13, its kernel,
// systemd, AppArmor and libvirt. `make e2e-host` builds what it needs and runs it.
package host

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"github.com/kilonova-cloud/kilonova/internal/termtext"
)

var (
	build = flag.String("build", "../../build", "directory with the package, the images and the released program")
	hold  = flag.Bool("hold", false, "keep the machines of a failed test until a file is created; the log names it")
)

// built returns the absolute path of the only file below -build that matches.
func built(t *testing.T, pattern string) string {
	t.Helper()
	found, _ := filepath.Glob(filepath.Join(*build, pattern))
	require.Len(t, found, 1, "%s in %s (want `make e2e-host`)", pattern, *build)
	path, err := filepath.Abs(found[0])
	require.NoError(t, err)
	return path
}

// patience limits each command and each wait.
const patience = 25 * time.Minute

// shell runs scripts on one machine.
type shell struct {
	t    *testing.T
	name string
	argv []string // runs the script that follows it
}

// try returns the standard output of a script. The error has its other output.
func (s *shell) try(script string) (string, error) { return s.feed(script, nil) }

func (s *shell) feed(script string, stdin []byte) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.argv[0], append(s.argv[1:], "set -e; "+script)...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(stdin), &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s$ %s: %w\n%s%s", s.name, script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (s *shell) run(script string) string {
	s.t.Helper()
	begun := time.Now()
	out, err := s.try(script)
	require.NoError(s.t, err)
	s.t.Logf("%s$ %s (%.0f s)\n%s", s.name, script, time.Since(begun).Seconds(), out)
	return out
}

// refuse returns all output of a script that must fail.
func (s *shell) refuse(script string) string {
	s.t.Helper()
	out, err := s.try("exec 2>&1; " + script)
	require.Error(s.t, err, "%s$ %s\n%s", s.name, script, out)
	s.t.Logf("%s$ %s\n%s", s.name, script, out)
	return out
}

// eventually repeats a script until it succeeds.
func (s *shell) eventually(script string) string {
	s.t.Helper()
	for begun := time.Now(); ; {
		tried := time.Now()
		out, err := s.try(script)
		if err == nil {
			s.t.Logf("%s$ %s (after %.0f s)\n%s", s.name, script, time.Since(begun).Seconds(), out)
			return out
		}
		if time.Since(begun) > patience {
			require.NoError(s.t, err)
		}
		pause := min(max(4*time.Second, 2*time.Since(tried)), 20*time.Second)
		time.Sleep(pause) // leaves the machine's one processor to the work that the script waits for
	}
}

// send copies a file into the home directory.
func (s *shell) send(path, name string) {
	s.t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(s.t, err)
	_, err = s.feed("cat >"+name, data)
	require.NoError(s.t, err)
}

// lan is a network namespace with a switch, and no way beyond it. Its shell is a machine outside the
// cloud, and the gateway of the hosts.
type lan struct {
	*shell
	space string
	dir   string
}

const gateway = "192.0.2.1"

var (
	lans        atomic.Int32
	processors  = semaphore.NewWeighted(int64(runtime.NumCPU()))
	spacePrefix = fmt.Sprintf("kn-host-%d-", os.Getpid())
	workDir     string // has the files of all machines; TestMain makes it
)

// newLAN also makes the test a parallel one, and waits until each of its machines can have a processor. With less, a
// machine misses the deadlines of libvirt and of operations.
func newLAN(t *testing.T, machines int) *lan {
	t.Parallel()
	needed := int64(min(machines, runtime.NumCPU()))
	require.NoError(t, processors.Acquire(t.Context(), needed))
	t.Cleanup(func() { processors.Release(needed) })
	space := fmt.Sprint(spacePrefix, lans.Add(1))
	out, err := exec.Command("ip", "netns", "add", space).CombinedOutput()
	require.NoError(t, err, "needs root and iproute2: %s", out)
	t.Cleanup(func() { require.NoError(t, exec.Command("ip", "netns", "delete", space).Run()) })
	dir := filepath.Join(workDir, space)
	require.NoError(t, os.Mkdir(dir, 0o700))
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	l := &lan{&shell{t, "outside", []string{"ip", "netns", "exec", space, "sh", "-c"}}, space, dir}
	l.run("ip link set lo up; ip link add switch type bridge nf_call_iptables 0; ip link set switch up; " +
		"ip addr add " + gateway + "/24 dev switch")
	return l
}

// start runs a program in the namespace until the test ends.
func (l *lan) start(argv ...string) {
	cmd := l.launch(argv...)
	l.t.Cleanup(func() { end(cmd) })
}

// launch starts a program in the namespace, which the caller must end.
func (l *lan) launch(argv ...string) *exec.Cmd {
	cmd := exec.Command("ip", append([]string{"netns", "exec", l.space}, argv...)...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(l.t, cmd.Start())
	return cmd
}

func end(cmd *exec.Cmd) { _, _ = cmd.Process.Kill(), cmd.Wait() }

// ssh returns a shell on a machine that the outside can reach. All machines accept the key of the image.
func (l *lan) ssh(user, address string, options ...string) *shell {
	argv := []string{"ip", "netns", "exec", l.space, "ssh", "-F", "none",
		"-i", built(l.t, "host-image/key"), "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no",
		"-o", "UserKnownHostsFile=/dev/null", "-o", "LogLevel=error", "-o", "ConnectTimeout=60",
		"-o", "ServerAliveInterval=30", "-o", "KexAlgorithms=curve25519-sha256"}
	return &shell{l.t, address, slices.Concat(argv, options, []string{user + "@" + address})}
}

// machine is an emulated host. Its shell is that of a user who may use sudo.
type machine struct {
	*shell
	lan      *lan
	number   int
	address  string
	emulator *exec.Cmd // nil until powerOn
	// settings are those of the driver in call, instead of driverSettings.
	settings string
}

// processor has AMD's virtualisation, so that the machine runs its guests on KVM. An emulator inside an
// emulator is too slow to boot one. The machine has one processor: with two, its kernel can panic
// in KVM.
const processor = "qemu64,+svm,+npt,+vgif,+ssse3,+sse4.1,+sse4.2,+popcnt"

const plainEmulator = "qemu-system-x86_64"

// newMachine returns node-1 or node-2, which has neither a disk nor power yet.
func (l *lan) newMachine(number int) *machine {
	name := fmt.Sprint("node-", number)
	m := &machine{lan: l, number: number, address: fmt.Sprint("192.0.2.1", number)}
	// A login takes the machine seconds, so all commands share one.
	m.shell = l.ssh("alice", m.address, "-o", "ControlMaster=auto", "-o", "ControlPersist=5m",
		"-S", filepath.Join(l.dir, name+".ssh"))
	m.name = name
	l.run(fmt.Sprintf("ip tuntap add %s mode tap; ip link set %[1]s master switch up", name))
	l.t.Cleanup(func() {
		if m.emulator == nil {
			return
		}
		if l.t.Failed() {
			m.explain()
		}
		m.logOut()
		end(m.emulator)
	})
	return m
}

// file returns the path of one of the machine's files on the outside.
func (m *machine) file(extension string) string {
	return filepath.Join(m.lan.dir, m.name+"."+extension)
}

// logOut ends the login that the commands share.
func (m *machine) logOut() {
	_, _ = m.lan.try("ssh -F none -O exit -S " + m.file("ssh") + " any") // fails if no login has worked
}

// bootWith boots the machine from a new disk. emulator is the beginning of the command line.
func (m *machine) bootWith(emulator ...string) {
	m.t.Helper()
	m.lan.run("qemu-img create -q -f qcow2 -F qcow2 -b " + built(m.t, "host-image/disk.qcow2") + " " + m.file("qcow2"))
	m.powerOn(emulator...)
	m.awaitBoot()
}

func (m *machine) powerOn(emulator ...string) {
	m.emulator = m.lan.launch(append(emulator, "-accel", "tcg", "-machine", "q35",
		"-cpu", processor, "-m", "3072", "-nodefaults", "-display", "none", "-serial", "file:"+m.file("log"),
		"-monitor", "unix:"+m.file("monitor")+",server=on,wait=off",
		"-kernel", built(m.t, "host-image/kernel"), "-initrd", built(m.t, "host-image/ramdisk"),
		"-append", "root=/dev/vda console=ttyS0 quiet mitigations=off intel_iommu=on iommu=pt "+
			// On a busy computer the kernel would distrust the TSC, and take the HPET. Each reading of the time is
			// then a system call and an access to an emulated device, and the agents alone use up the processor.
			"tsc=reliable "+
			// Beside other work the machine is too slow for systemd's limits.
			"systemd.default_timeout_start_sec=20min systemd.default_device_timeout_sec=20min "+
			"systemd.service_watchdogs=0 systemd.hostname="+m.name,
		"-drive", "if=virtio,cache=unsafe,file="+m.file("qcow2"), "-device", "virtio-rng-pci",
		"-netdev", "tap,id=card,script=no,downscript=no,ifname="+m.name,
		"-device", fmt.Sprint("virtio-net-pci,netdev=card,mac=52:54:00:00:00:0", m.number))...)
}

// machineLogs prints the journal, and the ends of the newest consoles of guests and logs of QEMU or LXC.
const machineLogs = `sudo sh -c '
	journalctl -n 60 --no-pager -t kilonova
	journalctl -k -g DENIED --no-pager
	for pattern in "/var/lib/kilonova/drivers/*/instances/*/console.log" "/var/log/libvirt/*/*.log"; do
		for file in $(ls -t $pattern 2>/dev/null | head -n 6); do
			printf "\n---- %s\n" $file
			tail -c 8192 $file | tail -n 60
		done
	done'`

// explain logs what the machine and its guests say about a failure.
func (m *machine) explain() {
	log, _ := m.lan.try("tail -c 8192 " + m.file("log") + " | tail -n 60")
	m.t.Logf("---- console of %s\n%s", m.name, termtext.Clean(log))
	log, err := m.try(machineLogs)
	if err != nil {
		log = err.Error()
	}
	m.t.Logf("---- logs of %s\n%s", m.name, termtext.Clean(log))
	if *hold {
		release := filepath.Join(m.lan.dir, "release")
		m.t.Logf("until %s exists: %s", release, strings.Join(m.argv, " "))
		_ = exec.Command("sh", "-c", `until [ -e "$0" ]; do sleep 1; done`, release).Run()
	}
}

// awaitBoot waits until systemd has started all services.
func (m *machine) awaitBoot() {
	m.t.Helper()
	m.eventually("systemctl is-system-running --wait | grep -E 'running|degraded'")
	m.run("sudo loginctl enable-linger alice") // or each command starts the user's systemd
}

func (m *machine) reboot() {
	m.t.Helper()
	before := m.run("cat /proc/sys/kernel/random/boot_id")
	m.run("sudo systemd-run --on-active=1 systemctl reboot")
	m.eventually("grep -v " + before + " /proc/sys/kernel/random/boot_id")
	m.awaitBoot()
}

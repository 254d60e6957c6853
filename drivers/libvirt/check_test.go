//go:build linux

package libvirt

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// machine returns the files of a machine, each given as NAME or NAME=CONTENT.
func machine(files ...string) fstest.MapFS {
	root := fstest.MapFS{}
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		root[name] = &fstest.MapFile{Data: []byte(content)}
	}
	return root
}

const bootID = "proc/sys/kernel/random/boot_id="

// kvmHost returns a host with /dev/kvm and without libvirt.
func kvmHost(t *testing.T, kind VirtType) *host {
	h := bareHost(&Config{VirtType: kind, StateDir: t.TempDir(), KVMProbeTimeout: Duration(time.Minute)},
		hclog.NewNullLogger())
	h.root, h.arch = machine("dev/kvm", bootID+"1"), "amd64"
	return h
}

func choose(t *testing.T, h *host, emulator string) (VirtType, driver.HostCheck) {
	f := &facts{emulator: emulator, offersKVM: true}
	require.NoError(t, h.chooseVirtType(t.Context(), f))
	return VirtType(f.host.VirtType), f.kvm
}

func TestKVMIsProbedOnceForEachBoot(t *testing.T) {
	t.Parallel()
	h := kvmHost(t, VirtAuto)
	works, runs := emulator(t, "exit 83")
	for range 3 {
		got, check := choose(t, h, works)
		require.Equal(t, VirtKVM, got)
		require.True(t, check.Passed)
	}
	require.Equal(t, 1, runs())
	require.NoError(t, os.Chtimes(works, time.Now(), time.Unix(1, 0)))
	choose(t, h, works)
	require.Equal(t, 2, runs(), "another QEMU")
	h.root = machine("dev/kvm", bootID+"2")
	choose(t, h, works)
	require.Equal(t, 3, runs(), "another boot")

	h.readOnly = true
	choose(t, h, works)
	require.Equal(t, 4, runs(), "Check always tries")
	require.NoError(t, os.Remove(h.kvmVerdictFile()))
	choose(t, h, works)
	require.NoFileExists(t, h.kvmVerdictFile())
}

func TestHostWithoutKVMEmulates(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		"echo 'warning: x' >&2; echo 'KVM internal error. Suberror: 1' >&2; exec sleep 600": "KVM internal error",
		"exit 0": "ended wrongly",
	} {
		broken, _ := emulator(t, script)
		got, check := choose(t, kvmHost(t, VirtAuto), broken)
		require.Equal(t, VirtQEMU, got)
		require.Contains(t, check.Text, want)
		require.Equal(t, driver.HostCheck{Name: "kvm", Text: check.Text, Cure: cureEmulation}, check)
	}
	for flags, cure := range map[string]string{"vmx": "modprobe kvm_intel", "svm": "kvm_amd", "svm_lock": `"qemu"`} {
		h := kvmHost(t, VirtAuto)
		h.root = machine("proc/cpuinfo=processor\t: 0\nflags\t\t: fpu " + flags + " sse\n")
		got, check := choose(t, h, "")
		require.Equal(t, VirtQEMU, got)
		require.Contains(t, check.Cure, cure)
	}
	works, _ := emulator(t, "exit 83")
	f := &facts{emulator: works}
	require.NoError(t, kvmHost(t, VirtAuto).chooseVirtType(t.Context(), f))
	require.Contains(t, f.kvm.Text, "libvirt does not offer KVM")

	_, check := choose(t, kvmHost(t, VirtQEMU), "")
	require.True(t, check.Passed)
}

func TestFailedProbeIsRepeatedTwice(t *testing.T) {
	t.Parallel()
	h := kvmHost(t, VirtAuto)
	fails, _ := emulator(t, "exit 1")
	for _, again := range []bool{true, true, false} {
		f := &facts{emulator: fails, offersKVM: true}
		require.NoError(t, h.chooseVirtType(t.Context(), f))
		require.False(t, h.triesKVMAgain(f, time.Now()))
		require.Equal(t, again, h.triesKVMAgain(f, time.Now().Add(time.Hour)))
	}
}

func TestLostKVMBlocksTheHost(t *testing.T) {
	t.Parallel()
	h := kvmHost(t, VirtAuto)
	require.NoError(t, os.WriteFile(h.kvmVerdictFile(), []byte(`{"boot_id":"0","works":true,"reason":""}`), 0o600))
	slow, _ := emulator(t, `[ -e "$0.quick" ] && exit 83; exec sleep 600`)
	h.cfg.KVMProbeTimeout = Duration(50 * time.Millisecond)
	got, check := choose(t, h, slow)
	require.Equal(t, VirtKVM, got)
	require.Equal(t, driver.AbilityInstances, check.Blocks)
	require.Empty(t, check.Cure, "emulation is no cure here")

	h.cfg.KVMProbeTimeout = Duration(time.Minute)
	require.NoError(t, os.WriteFile(slow+".quick", nil, 0o600))
	_, check = choose(t, h, slow)
	require.True(t, check.Passed, "a missed deadline is not remembered")

	configured := kvmHost(t, VirtKVM)
	_, check = choose(t, configured, "")
	require.True(t, check.Passed, "nothing is probed")
	for _, h := range []*host{h, configured} {
		h.root = machine()
		_, check = choose(t, h, slow)
		require.Equal(t, driver.AbilityInstances, check.Blocks)
		require.Regexp(t, "no /dev/kvm.*firmware", check.Text)
		require.Empty(t, check.Cure, "emulation would outlast the repair")
	}
}

func TestEmulatorIsLibvirts(t *testing.T) {
	t.Parallel()
	f := &facts{}
	require.NoError(t, f.readHost(`<capabilities><host><secmodel><model>selinux</model></secmodel></host>
		<guest><arch name="i686"><emulator>/other</emulator></arch></guest>
		<guest><arch name="x86_64"><emulator>/usr/libexec/qemu-kvm</emulator>
		<domain type="qemu"/><domain type="kvm"/></arch></guest></capabilities>`))
	require.Equal(t, &facts{emulator: "/usr/libexec/qemu-kvm", offersKVM: true, securityModels: []string{"selinux"}}, f)
}

func TestCureLibvirt(t *testing.T) {
	t.Parallel()
	const (
		systemd    = "run/systemd/system"
		debian     = "etc/debian_version"
		monolithic = "usr/lib/systemd/system/libvirtd.service"
		modular    = "usr/lib/systemd/system/virtqemud.service"
		enabled    = "etc/systemd/system/sockets.target.wants/libvirtd.socket"
	)
	for _, c := range []struct {
		root       fs.FS
		err        error
		want, none string
	}{
		{machine(systemd, monolithic), nil, "restart libvirtd", "install"},
		{machine(systemd, modular), nil, "restart virtqemud", "libvirtd"},
		{machine(systemd, modular, monolithic), nil, "restart virtqemud", "libvirtd"},
		{machine(systemd, modular, monolithic, enabled), nil, "restart libvirtd", "virtqemud"},
		{machine(systemd, debian), nil, "apt-get install", "virtqemud"},
		{machine(systemd), nil, "dnf install", "libvirtd"},
		{machine(systemd, debian, monolithic), errNoQEMU, "qemu-system-x86", "virtqemud"},
		{machine(monolithic), nil, "libvirtd --daemon", "systemctl"},
		{machine(systemd, monolithic), unreachable(defaultSockets, fs.ErrPermission), "usermod -aG libvirt", "restart"},
	} {
		cure := cureLibvirt(c.root, c.err)
		require.Contains(t, cure, c.want)
		require.NotContains(t, cure, c.none)
	}
}

func TestCureShutdown(t *testing.T) {
	t.Parallel()
	cure := func(file string) string {
		return cureShutdown(machine("run/systemd/system", "usr/lib/systemd/system/libvirt-guests.service", file))
	}
	const start = "systemctl enable --now libvirt-guests.service"
	require.Equal(t, start, cure("etc/debian_version"))
	require.Equal(t, start, cure("etc/sysconfig/libvirt-guests=ON_BOOT=start\nON_SHUTDOWN=suspend"),
		"the operator's settings stay")
	for _, file := range []string{"etc/rocky-release", "etc/sysconfig/libvirt-guests=#ON_BOOT=start"} {
		require.Regexp(t, "ON_BOOT=ignore.*\n.*ON_SHUTDOWN=shutdown.*\n"+start, cure(file))
	}
	require.Empty(t, cure("etc/systemd/system/multi-user.target.wants/libvirt-guests.service"))
}

func TestCheckWithoutLibvirt(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	checks := Check(t.Context(), &driver.Configuration{DataDir: dir + "/drivers/libvirt",
		Settings: fmt.Appendf(nil, `{"socket": "%s/s", "min_free_disk_mib": 1, "qemu_img": "/bin/true"}`, dir)})
	require.Len(t, checks, 2)
	require.Contains(t, checks[0].Text, "not reachable at "+dir)
	require.NotContains(t, checks[0].Text, "host check")
	require.NotEmpty(t, checks[0].Cure)
	require.Equal(t, driver.AbilityInstances, checks[0].Blocks)
	require.True(t, checks[1].Passed, checks[1].Text)
	made, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, made)

	checks = Check(t.Context(), &driver.Configuration{DataDir: dir + "/drivers/libvirt",
		Settings: fmt.Appendf(nil, `{"socket": "%s/s", "qemu_img": "%[1]s/none"}`, dir)})
	require.Equal(t, driver.AbilityInstances, checks[1].Blocks)
	require.Contains(t, checks[1].Cure, "install -y qemu-")

	checks = Check(t.Context(), &driver.Configuration{Settings: []byte(`{"virt_type": "xen"}`)})
	require.Contains(t, checks[0].Text, "xen")
}

func TestCheckAgreesWithTheFingerprint(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	checks := Check(t.Context(), &driver.Configuration{Settings: h.bed.config(t, h.settings)})
	require.Equal(t, h.host.fingerprint(t.Context()).Checks, checks)
	for i, name := range []string{"libvirt", "kvm", "security", "disk"} {
		require.Equal(t, name, checks[i].Name)
		require.True(t, checks[i].Passed || name == "security", checks[i].Text)
	}
}

func TestHostThatLostKVMStartsNoGuest(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	cfg, err := ParseConfig(&driver.Configuration{Settings: b.config(t, map[string]any{"virt_type": "kvm"})})
	require.NoError(t, err)
	h := bareHost(cfg, testLogger(t))
	defer h.link.close()
	defer h.slow.close()
	h.root = machine()
	f := h.fingerprint(t.Context())
	require.False(t, f.Healthy)
	require.Contains(t, f.HealthDescription, "no /dev/kvm")
	require.ErrorIs(t, h.checkPlan(t.Context(), definition{spec: b.spec(t, "a")}), driver.ErrUnavailable)
}

func TestCureOpensClosedDirectories(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	closed := filepath.Join(b.dir, "it's shut")
	require.NoError(t, os.MkdirAll(closed+"/too/images", 0o700))
	config := &driver.Configuration{Settings: b.config(t, nil), ImagesDir: closed + "/too/images"}
	disk := Check(t.Context(), config)[3]
	require.Equal(t, driver.AbilityInstances, disk.Blocks)
	output, err := exec.Command("sh", "-ec", disk.Cure).CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.True(t, Check(t.Context(), config)[3].Passed)

	config = &driver.Configuration{DataDir: closed + "/data/drivers/libvirt", ImagesDir: closed + "/data/images",
		Settings: b.config(t, map[string]any{"instances_dir": filepath.Join(b.dir, "not yet")})}
	require.NoError(t, os.Mkdir(closed+"/data", 0o700))
	require.True(t, Check(t.Context(), config)[3].Passed, "the agent opens its data directory when it starts")
}

// The socket of a daemon that has ended stays, and refuses connections.
func TestLinkTakesTheSocketThatAnswers(t *testing.T) {
	t.Parallel()
	b, stale := realBed(t), filepath.Join(shortDir(t), "s")
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: stale})
	require.NoError(t, err)
	listener.SetUnlinkOnClose(false)
	require.NoError(t, listener.Close())
	for _, sockets := range [][]string{{stale, b.socket}, {stale + "-none", b.socket}, {b.socket, stale}} {
		s, err := dial(sockets, "qemu:///system", time.Minute)
		require.NoError(t, err)
		require.Equal(t, b.socket, s.socket)
		s.drop()
	}
}

func TestOnlyGuestsWithSecretsNeedTheirDaemon(t *testing.T) {
	t.Parallel()
	h := bareHost(&Config{Socket: filepath.Join(shortDir(t), "s")}, hclog.NewNullLogger())
	h.keys = &keyring{}
	const id = "11111111-2222-4333-8444-555555555555"
	require.NoError(t, h.setSecrets(t.Context(), id, ""))
	volume := driver.Volume{ID: "v", ISCSI: &driver.ISCSIVolume{User: "u", Password: "p"}}
	require.Error(t, h.setSecrets(t.Context(), id, "", volume))
	require.Error(t, h.setSecrets(t.Context(), id, ""), "the secret must be removed")
}

func TestARM64HostIsToldThatItEmulates(t *testing.T) {
	t.Parallel()
	const emulates = "this machine is arm64, and Kilonova uses KVM only on x86-64: every guest is emulated, " +
		"also one for arm64, which is many times slower"
	for kind, want := range map[VirtType]driver.HostCheck{
		VirtAuto: {Text: emulates},
		VirtQEMU: {Text: emulates, Passed: true},
		VirtKVM:  {Text: "this machine is arm64, and virt_type kvm needs x86-64", Blocks: driver.AbilityInstances},
		VirtLXC:  {Text: "this machine is arm64, and virt_type lxc needs x86-64", Blocks: driver.AbilityInstances},
	} {
		want.Name = "kvm"
		h := bareHost(&Config{VirtType: kind, Socket: filepath.Join(shortDir(t), "s")}, hclog.NewNullLogger())
		h.root, h.arch = machine(), "arm64"
		_, check := choose(t, h, "")
		require.Equal(t, want, check)
		checks, _ := h.checks(t.Context())
		require.Contains(t, checks, want, "before libvirt is installed")
	}
}

func TestGuestfishNeedsAReadableKernel(t *testing.T) {
	bin := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(bin, "guestfish"), nil, 0o700))
	t.Setenv("PATH", bin)
	kernel := &fstest.MapFile{Mode: 0o600}
	h := &host{root: fstest.MapFS{"boot/vmlinuz-6.1": {Mode: 0o644}, "boot/vmlinuz-6.8": kernel,
		"etc/kernel/postinst.d/other": {}}}
	check := h.checkGuestfish()
	require.False(t, check.Passed)
	require.Empty(t, check.Blocks, "builds without files still work")
	require.Contains(t, check.Text, "cannot read /boot/vmlinuz-6.8")
	require.Regexp(t, `^chmod o\+r /boot/vmlinuz-\*\n.* > /etc/kernel/postinst.d/`, check.Cure)
	kernel.Mode = 0o644
	require.True(t, h.checkGuestfish().Passed)
}

func TestCheckOfNativeAIO(t *testing.T) {
	t.Parallel()
	h := kvmHost(t, VirtAuto)
	h.cfg.DiskIO = "native"
	h.root = machine("proc/sys/fs/aio-nr=0", "proc/sys/fs/aio-max-nr=65536")
	require.Contains(t, h.checkAIO("none").Cure, "fs.aio-max-nr")
	h.root = machine("proc/sys/fs/aio-nr=0", "proc/sys/fs/aio-max-nr=16777216")
	require.True(t, h.checkAIO("none").Passed)
	require.Equal(t, driver.AbilityInstances, h.checkAIO("writeback").Blocks)
}

func TestMigrationAvoidsTheCrashOfGnuTLS(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		config      MigrationConfig
		gnuTLS      string
		connections int32
		warns       bool
	}{
		{MigrationConfig{}, "3.7.9-2+deb12u5", 2, false},
		{MigrationConfig{PostCopy: true}, "3.7.9-2+deb12u5", 1, true},
		{MigrationConfig{MigrationConnections: 1}, "3.8.9-3", 1, true},
		{MigrationConfig{PostCopy: true}, "3.8.11-1", 1, false},
		{MigrationConfig{PostCopy: true, MigrationTLS: new(false)}, "3.8.9-3", 1, false},
	} {
		c.config.setDefaults()
		require.NoError(t, c.config.check())
		require.Equal(t, c.connections, c.config.MigrationConnections)
		check, affected := c.config.checkGnuTLS(machine("var/lib/dpkg/status=Package: libgmp10\nVersion: 1.0.0\n\n" +
			"Package: libgnutls30t64\nStatus: install ok installed\nSource: gnutls28\nVersion: " + c.gnuTLS + "\n"))
		require.Equal(t, c.warns, affected, "%+v", c)
		require.Empty(t, check.Blocks)
	}
}

package libvirt

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/inventory"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/kvmprobe"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestTraits(t *testing.T) {
	t.Parallel()
	traits := hostTraits(&facts{guestFeatures: []string{"svm", "sse2", "unheard-of"},
		hardwareTraits: []string{"COMPUTE_STORAGE_BUS_VIRTIO", "COMPUTE_GRAPHICS_MODEL_VGA"}})
	require.IsIncreasing(t, traits)
	for _, want := range []string{"HW_CPU_X86_SVM", "HW_CPU_X86_AMD_SVM", "HW_CPU_X86_SSE2",
		"COMPUTE_STORAGE_BUS_VIRTIO", "COMPUTE_GRAPHICS_MODEL_VGA"} {
		require.Contains(t, traits, want)
	}
	for _, trait := range traits {
		require.Regexp(t, `^(HW_CPU_X86|HW_ARCH|COMPUTE)_[A-Z0-9_]+$`, trait)
	}
}

func TestParseOwner(t *testing.T) {
	t.Parallel()
	require.Equal(t, fileOwner{known: true, uid: 64055, gid: 108}, parseOwner("+64055:+108"))
	require.False(t, parseOwner("libvirt-qemu").known)
	require.NoError(t, fileOwner{}.take("/nowhere"), "an unknown owner takes nothing")
}

func TestGuestCPU(t *testing.T) {
	t.Parallel()
	cfg, err := ParseConfig(&driver.Configuration{Settings: []byte(`{"cpu_model": "EPYC"}`)})
	require.NoError(t, err)
	require.Equal(t, "EPYC", guestCPU(cfg, VirtQEMU, &libvirtxml.DomainCaps{}).Model.Value)
	cfg, err = ParseConfig(&driver.Configuration{})
	require.NoError(t, err)
	require.Nil(t, guestCPU(cfg, VirtQEMU, &libvirtxml.DomainCaps{}))
	require.Nil(t, guestCPU(cfg, VirtKVM, &libvirtxml.DomainCaps{}))
	caps := &libvirtxml.DomainCaps{CPU: &libvirtxml.DomainCapsCPU{Modes: []libvirtxml.DomainCapsCPUMode{
		{Name: "maximum"},
		{Name: "host-model", Vendor: "AMD", Models: []libvirtxml.DomainCapsCPUModel{{Name: "EPYC-Milan"}},
			Features: []libvirtxml.DomainCapsCPUFeature{{Policy: "disable", Name: "monitor"}}},
	}}}
	cpu := guestCPU(cfg, VirtKVM, caps)
	require.Equal(t, "EPYC-Milan", cpu.Model.Value)
	require.Equal(t, "disable", cpu.Features[0].Policy)
}

// emulator writes a program that stands for QEMU and counts how often it is run.
func emulator(t *testing.T, script string) (path string, runs func() int) {
	t.Helper()
	dir := t.TempDir()
	path, log := filepath.Join(dir, "qemu"), filepath.Join(dir, "log")
	// A child of another test must not inherit the open file: it could not be executed then.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\necho run >>"+log+"\n"+script+"\n"), 0o755))
	return path, func() int {
		raw, err := os.ReadFile(log)
		require.NoError(t, err)
		return strings.Count(string(raw), "run")
	}
}

func TestMissingProtocols(t *testing.T) {
	t.Parallel()
	rocky, _ := emulator(t, `case "$*" in *iscsi*) echo "Unknown driver 'iscsi'";; *) echo "'pool' is missing";; esac`)
	require.Equal(t, []string{"iscsi"}, inventory.MissingProtocols(t.Context(), rocky))
}

func TestProbeTimesOut(t *testing.T) {
	t.Parallel()
	mute, _ := emulator(t, "exec sleep 60")
	require.Contains(t, kvmprobe.Run(t.Context(), mute, "kvm", 200*time.Millisecond), "no sign of life within 200ms")
}

// TestProbeInChild is the driver that TestProbeEndsWithDriver kills.
func TestProbeInChild(t *testing.T) {
	emulator := os.Getenv("KILONOVA_TEST_PROBE")
	if emulator == "" {
		t.Skip("a part of TestProbeEndsWithDriver")
	}
	kvmprobe.Run(t.Context(), emulator, "kvm", time.Minute)
}

// A driver that is killed while it tries KVM leaves no QEMU and no files.
func TestProbeEndsWithDriver(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("KVM is Linux's")
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "pid")
	mute, _ := emulator(t, "echo $$ >"+file+"~; mv "+file+"~ "+file+"; exec sleep 60")
	driver := exec.Command(os.Args[0], "-test.run=^TestProbeInChild$")
	temporary := t.TempDir()
	driver.Env = append(os.Environ(), "KILONOVA_TEST_PROBE="+mute, "TMPDIR="+temporary)
	require.NoError(t, driver.Start())
	var pid []byte
	require.Eventually(t, func() bool { pid, _ = os.ReadFile(file); return len(pid) > 0 }, time.Minute,
		time.Millisecond)
	require.NoError(t, driver.Process.Kill())
	_ = driver.Wait()
	require.Eventually(t, func() bool { // a zombie has no command line
		line, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/cmdline")
		return len(line) == 0
	}, 10*time.Second, time.Millisecond)
	left, err := os.ReadDir(temporary)
	require.NoError(t, err)
	require.Empty(t, left)
}

//go:build linux

package libvirt

import (
	"flag"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The guest's system is the shell of its firmware, which runs a script from the root disk.
func TestAArch64(t *testing.T) {
	b := realBed(t)
	testtool.Need(t, "qemu-system-aarch64")
	t.Parallel()
	h, spec := b.host(t, nil), b.blankSpec(t)
	spec.MemoryMiB, spec.ImageProperties = 256, map[string]string{"hw_architecture": "aarch64"}
	format := exec.Command("sh", "-ec", `printf 'echo from-the-disk\r\n' >startup.nsh
		mformat -i "$0" -T 2048 ::; mcopy -i "$0" startup.nsh ::`, spec.Image.Path)
	format.Dir = t.TempDir()
	output, err := format.CombinedOutput()
	require.NoError(t, err, "%s", output)
	_, err = h.Create(t.Context(), spec)
	require.ErrorContains(t, err, "emulated_architectures")

	h.configure(map[string]any{"emulated_architectures": []string{"aarch64"}, "spare_pcie_ports": 1})
	fingerprint := h.host.fingerprint(t.Context())
	require.Equal(t, []string{"x86_64", "aarch64"}, fingerprint.Architectures)
	require.Contains(t, fingerprint.Traits, "COMPUTE_ARCH_AARCH64")
	require.Regexp(t, `^virt-\d`, h.create(spec).MachineType)
	waitConsole(t, h.Driver, spec.InstanceID, "from-the-disk", 1)
	must(t, h.Suspend(t.Context(), &next(spec).InstanceRef))
	must(t, h.Resume(t.Context(), &next(spec).InstanceRef))
	require.Equal(t, driver.PowerRunning, h.power(spec))

	x86 := next(spec)
	x86.Image, x86.ImageProperties = spec.Image, nil
	rebuilt, err := h.Rebuild(t.Context(), x86)
	must(t, err)
	require.Regexp(t, `^pc-`, rebuilt.MachineType)
}

var withARM64 = flag.Bool("arm64", false, "run the test that downloads and boots Debian's arm64 kernel")

// Debian's kernel boots from the root disk, and uses each kind of device.
func TestAArch64Debian(t *testing.T) {
	if !*withARM64 {
		t.Skip("needs -arm64")
	}
	b := realBed(t)
	built, err := script("../../scripts/arm64-guest/build")
	must(t, err)
	h := b.host(t, map[string]any{"emulated_architectures": []string{"aarch64"}, "spare_pcie_ports": 1})
	tap, _ := peerOf(t)
	spec := b.spec(t, "arm64")
	spec.VCPUs = 2
	spec.MemoryMiB = 512
	spec.ImageProperties = map[string]string{"hw_architecture": "aarch64"}
	spec.Image = &driver.Image{ID: "arm64", Path: filepath.Join(b.dir, "arm64"), Format: "qcow2"}
	must(t, copyFile(built, spec.Image.Path))
	spec.ConfigDrivePath = filepath.Join(b.dir, "arm64.iso")
	_, err = script("xorriso", "-as", "mkisofs", "-V", "config-2", "-o", spec.ConfigDrivePath, t.TempDir())
	must(t, err)
	spec.Interfaces = []driver.Interface{{ID: "p", MAC: "fa:16:3e:00:00:07", Tap: &driver.TapInterface{Device: tap}}}
	h.create(spec)
	eventually(t, 10*bootTime, func() string {
		if text := console(t, h.Driver, spec.InstanceID); !strings.Contains(text, " login: ") {
			return "no login prompt:\n" + text
		}
		return ""
	})

	l := logIn(t, h.Driver, spec.InstanceID)
	defer l.close()
	l.require(`[ "$(uname -m) $(nproc)" = "aarch64 2" ] && [ -d /sys/firmware/efi ]`)
	l.require("[ -b /dev/vda1 ]")
	l.await("grep -q config-2 /dev/sr0")
	l.require("grep virtio /proc/fb")
	l.await("grep 'USB Keyboard' /proc/bus/input/devices")
	l.require("ip address add 192.0.2.7/24 dev eth0 && ip link set eth0 up")
	l.await("ping -c 1 -W 1 192.0.2.1")

	volume := b.blankVolume(t, "vdb")
	h.attach(spec, volume.Volume)
	l.await("[ -b /dev/vdb ]")
	l.require("echo from-arm64 | dd of=/dev/vdb conv=fsync")
	h.detach(spec, volume.ID)
	require.Contains(t, readText(t, volume.file)[:512], "from-arm64")

	nic := &driver.InterfaceRequest{InstanceRef: next(spec).InstanceRef, Interface: driver.Interface{ID: "q",
		MAC: "fa:16:3e:00:00:08", Tap: &driver.TapInterface{Device: makeTap(t, "q")}}}
	_, err = h.AttachInterface(t.Context(), nic)
	must(t, err)
	l.await("[ -e /sys/class/net/eth1 ]")
	must(t, h.DetachInterface(t.Context(), nic))
	l.require("[ ! -e /sys/class/net/eth1 ]")

	must(t, h.Stop(t.Context(), &driver.StopRequest{InstanceRef: next(spec).InstanceRef, Timeout: bootTime}))
	waitConsole(t, h.Driver, spec.InstanceID, "reboot: Power down", 1)
}

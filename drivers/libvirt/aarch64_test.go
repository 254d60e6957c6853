//go:build linux

package libvirt

import (
	"os/exec"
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

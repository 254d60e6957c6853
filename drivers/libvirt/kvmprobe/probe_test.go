package kvmprobe

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The probe guest itself is sound: under emulation, which always works, it comes to its end.
func TestProbeGuest(t *testing.T) {
	t.Parallel()
	path, err := exec.LookPath("qemu-system-x86_64")
	if err != nil {
		t.Skip(err)
	}
	require.Empty(t, Run(t.Context(), path, "tcg", time.Minute))
}

// probe.bin is what probe.S says.
func TestProbeBinary(t *testing.T) {
	t.Parallel()
	for _, tool := range []string{"as", "ld"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	dir := t.TempDir()
	object, binary := filepath.Join(dir, "probe.o"), filepath.Join(dir, "probe.bin")
	output, err := exec.Command("as", "--32", "-o", object, "probe.S").CombinedOutput()
	require.NoError(t, err, string(output))
	output, err = exec.Command("ld", "-m", "elf_i386", "-Ttext", "0x7c00", "--oformat", "binary", "-o", binary, object).
		CombinedOutput()
	require.NoError(t, err, string(output))
	built, err := os.ReadFile(binary)
	require.NoError(t, err)
	require.Equal(t, probeGuest, built)
}

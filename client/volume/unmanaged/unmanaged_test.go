package unmanaged

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestOnlySelfContainedFilesAreTaken(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		testtool.Missing(t, err.Error())
	}
	f := In(t.TempDir())
	require.NoError(t, os.Mkdir(string(f), 0o700))
	for _, args := range [][]string{{"-f", "raw", "odd.raw", "1025M"}, {"-f", "qcow2", "plain.qcow2", "1G"},
		{"-f", "qcow2", "-b", "odd.raw", "-F", "raw", "backed.qcow2"}, {"-f", "qcow2", "unnamed.img", "1G"},
		{"-f", "qcow2", "-o", "data_file=.data", "split.qcow2", "1M"}, {"-f", "raw", "false.qcow2", "1M"}} {
		cmd := exec.Command("qemu-img", append([]string{"create"}, args...)...)
		cmd.Dir = string(f)
		require.NoError(t, cmd.Run())
	}
	require.NoError(t, os.Symlink("odd.raw", f.Path("link.raw")))
	want := map[string]string{"odd.raw": "^$", "plain.qcow2": "^$", "backed.qcow2": "backing file",
		"unnamed.img": "does not end in", "split.qcow2": "data file", "false.qcow2": "format", "link.raw": "regular"}
	found, err := f.List()
	require.NoError(t, err)
	require.Len(t, found, len(want))
	for _, m := range found {
		require.Regexp(t, want[m.Name], m.Unsafe)
		_, err := f.File(m.Name, 2)
		require.Equal(t, m.Unsafe != "", structs.IsKind(err, structs.KindInvalid), m.Name)
	}
	for _, name := range []string{"odd.raw", "../unmanaged.d/plain.qcow2", f.Path("plain.qcow2"), ".data"} {
		_, err := f.File(name, 1)
		require.True(t, structs.IsKind(err, structs.KindInvalid), name)
	}
}

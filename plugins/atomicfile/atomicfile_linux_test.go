package atomicfile

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// Only the system calls show what survives a loss of power, so the test traces a copy of itself.
func TestDataIsSyncedBeforeTheRenameAndTheDirectoryAfter(t *testing.T) {
	t.Parallel()
	const variable = "KILONOVA_TEST_TRACED_DIR"
	if dir := os.Getenv(variable); dir != "" {
		require.NoError(t, Write(dir+"/a", []byte("x"), 0o600))
		require.NoError(t, Replace(dir+"/a", dir+"/b"))
		return
	}
	testtool.Slow(t)
	testtool.Need(t, "strace")
	dir := t.TempDir()
	cmd := exec.Command("strace", "-f", "-y", "-e", "trace=fsync,/^rename", os.Args[0], "-test.run", t.Name())
	cmd.Env = append(os.Environ(), variable+"="+dir)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	calls := []string{`fsync\(\d+<DIR/\.a\.`, "rename", `fsync\(\d+<DIR>`, `fsync\(\d+<DIR/a>`, "rename",
		`fsync\(\d+<DIR>`}
	require.Regexp(t, "(?s)"+strings.Join(calls, ".*"), strings.ReplaceAll(string(out), dir, "DIR"))
}

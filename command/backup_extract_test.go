package command

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

func TestBackupExtract(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(dir, "target"), os.DirFS("../server/backup/target/testdata/v1")))
	configtest.WriteFile(t, dir, "passphrase", "correct horse\r\n")
	file := configtest.WriteFile(t, dir, "backup.hcl", `server {
		backup {
			target "filer" {
				dir             = "DIR/target"
				passphrase_file = "DIR/passphrase"
			}
		}
	}`)
	expect := func(code int, args ...string) result {
		t.Helper()
		r := run(t, append([]string{"backup", "extract", "-config", file}, args...)...)
		require.Equal(t, code, r.code, r.err)
		return r
	}
	out := filepath.Join(dir, "out")
	require.Equal(t, ExitUsage, run(t, "backup", "extract").code)
	expect(ExitUsage, "b1")
	expect(ExitUsage, "-list", "b1", out)
	require.Contains(t, expect(ExitFailed, "-target", "other").err, "want one of filer")
	require.Regexp(t, `b1 +web +i1 .* 1\.0 GiB +4\.0 MiB`, expect(ExitDone).out)
	require.Contains(t, expect(ExitDone, "-list", "-json").out, `"instance_name": "web"`)
	require.Contains(t, expect(ExitFailed, "x", out).err, "has no backup whose id begins")

	testtool.Need(t, "qemu-img")
	r := expect(ExitDone, "b", out)
	require.Contains(t, r.out, filepath.Join(out, "disk1.qcow2")+"\n")
	require.Contains(t, r.err, "100% of 4.0 MiB")
	require.Contains(t, expect(ExitFailed, "b", out).err, "is not empty")
	configtest.WriteFile(t, dir, "passphrase", "wrong")
	require.Contains(t, expect(ExitFailed).err, "does not open with this passphrase")
}

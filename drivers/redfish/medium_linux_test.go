package redfish

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// runShell runs a script with the medium's shell, in an empty folder.
func runShell(t *testing.T, script string) string {
	testtool.Need(t, "busybox")
	cmd := exec.CommandContext(t.Context(), "busybox", "sh", "-c", script)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

func TestShellExpandsBootID(t *testing.T) {
	t.Parallel()
	require.Regexp(t, `^job/[0-9a-f-]{36}\n$`, runShell(t, "url=job/"+bootID+"\necho $url"))
}

func TestDiskThatAppearsDuringTheWipe(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("../../scripts/redfish-medium/init")
	require.NoError(t, err)
	functions := regexp.MustCompile(`(?ms)^(fail|wipe|totals)\(\).*?^}\n`).FindAllString(string(source), -1)
	// The disks are files, with names that no device has.
	local := strings.NewReplacer("/dev/$", "dev/$", "/sys/block/", "", "/tmp/", "", "/tools/blkdiscard", "erase")
	out := runShell(t, local.Replace(strings.Join(functions, ""))+`
		plug() { mkdir -p dev $1; echo data >dev/$1; echo $2 >$1/size; }
		disks() { ls dev; }
		load_drivers() { :; }
		erase() { echo "erased $3"; [ -e dev/file ] || plug file 8; }
		plug file1 8589934592
		: >wiped
		wipe && totals`)
	require.Equal(t, "erased dev/file1\nerased dev/file\ndisks=2&bytes=4398046515200\n", out)
}

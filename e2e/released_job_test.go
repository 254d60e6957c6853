//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// firstWithJobs is the first release that has jobs.
const firstWithJobs = "3c763d48b96cf2f0233898edb550397e86b7d40e"

// The upgrade of a release changes no job. This command line also works with the servers of the latest release.
func TestReleasedJobs(t *testing.T) { eachReleaseFrom(t, firstWithJobs, testReleasedJobs) }

func testReleasedJobs(t *testing.T, dir string) {
	old := filepath.Join(dir, "kilonova")
	f := fleetSpec{clients: 1, lease: 2 * time.Minute, each: func(a *agent) { a.bin = old },
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" },
		clientFile:  func(int) string { return "" }}.start(t)
	f.prepareExamples()
	disk := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(disk, make([]byte, 1<<20), 0o600))
	for _, image := range []string{"shop-41", "reports"} {
		f.cli("image", "create", "-disk-format", "raw", image, disk)
	}
	for _, name := range []string{"shop", "report"} {
		cmd := f.adminCommand(f.leader(), "job", "run", example(name))
		cmd.Path = old
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	before := f.requireVersion("shop", 4, 1)
	operations := f.cli("operation", "list", "-t", "{{range .}}{{.id}} {{end}}")
	versions := map[string]string{"shop": "version 1", "report": "version 1"}
	requireUnchanged := func() {
		t.Helper()
		for name, version := range versions {
			f.job(0, "plan -exit-code "+example(name))
			require.Contains(t, f.job(0, "run "+example(name)), version)
		}
		f.job(0, "logs shop")
		f.requireInstances(before)
		require.Equal(t, operations, f.cli("operation", "list", "-t", "{{range .}}{{.id}} {{end}}"))
	}
	if isLatest(t, dir) {
		requireUnchanged()
		for _, a := range f.servers {
			a.bin = ""
			a.restart()
			f.awaitHealth(a)
		}
		f.awaitCurrentFormat()
	} else {
		f.upgradeAtOnce()
	}
	// A batch job gets the new default of on_partition only when its owner runs it again.
	require.Equal(t, "1", f.cli("job", "status", "-t", "{{.job.version}}", "report"))
	f.job(0, "run "+example("report"))
	versions["report"] = "version 2"
	requireUnchanged()

	f.clients[0].bin = ""
	f.clients[0].restart()
	f.waitHosts(1)
	requireUnchanged()
}

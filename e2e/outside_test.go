//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const module = "github.com/kilonova-cloud/kilonova"

// bash runs a script in dir, with further variables, and returns its output.
func bash(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%s", script, out)
	return strings.TrimSpace(string(out))
}

// The program of `go install`, from the last commit, boots an instance by the steps that it prints.
func TestGoInstall(t *testing.T) {
	if !*long {
		t.Skip("compiles all packages again: needs -long")
	}
	dir, commit := t.TempDir(), bash(t, ".", "git rev-parse HEAD")
	// The module comes from this repository, and its dependencies from the machine's cache of modules.
	bash(t, dir, `GOPROXY=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY) GOMODCACHE=$PWD/modules \
		go install -trimpath -modcacherw `+module+"@"+commit, "GOBIN="+dir, "CGO_ENABLED=0", "GONOPROXY="+module,
		"GOSUMDB=off", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_VALUE_0=https://"+module,
		"GIT_CONFIG_KEY_0=url.file://"+bash(t, ".", "realpath $(git rev-parse --git-common-dir)")+".insteadOf")
	program := filepath.Join(dir, "kilonova")
	require.Contains(t, bash(t, dir, program+" version"), commit[:12])

	a := &agent{t: t, name: "dev", ip: nextNet() + ".1", dir: t.TempDir(), bin: program}
	a.args = []string{"-dev", "-driver", "fake", "-data-dir", a.dir, "-bind", a.ip}
	a.start()
	t.Cleanup(a.cleanup)
	a.waitReady()
	_, banner, _ := strings.Cut(a.out.String(), "is ready")
	steps := regexp.MustCompile(`(?m)^  \S.*$`).FindAllString(banner, -1)
	steps = slices.DeleteFunc(steps, func(line string) bool { return strings.HasPrefix(line, "  http") })
	require.Contains(t, bash(t, dir, strings.Join(steps[:len(steps)-1], "\n")), "ACTIVE")
	require.Equal(t, "  "+program+" agent "+strings.Join(a.args, " "), steps[len(steps)-1])
}

// After one build, `make dev` needs no network, also if the pages of consoles have changed.
func TestBuildOffline(t *testing.T) {
	if !*long {
		t.Skip("installs the packages of the pages again: needs -long")
	}
	dir := t.TempDir()
	bash(t, "..", "git clone -q . "+dir)
	bash(t, dir, `make build
		unshare --net sh -ec 'scripts/deps/install dev; make build; echo "void fetch;" >>website/console/page.js; make build'
		echo 'broken (' >>website/console/page.js
		if make console; then exit 1; fi
		test -s server/console/dist/vnc.js`)
}

// A development agent that continues creates the networks that it lacks, and no second ones.
func TestDevCreatesMissingNetworks(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake")
	s := newStock(t, a, "kilonova-admin")
	s.quick = true
	names := func(kind string) []string { return strings.Fields(s.run(kind, "list", "-f", "value", "-c", "Name")) }
	bin, err := binary()
	require.NoError(t, err)
	for _, cloud := range []string{"kilonova-admin", "kilonova-demo"} {
		bash(t, a.dir, bin+" network delete -cloud "+cloud+" private", "OS_CLIENT_CONFIG_FILE=clouds.yaml")
	}
	for id := range strings.FieldsSeq(s.run("router", "list", "-f", "value", "-c", "ID")) {
		s.run("router", "delete", id)
	}
	s.run("network", "delete", "public")
	for range 2 {
		a.restart()
		a.waitReady()
		require.ElementsMatch(t, []string{"public", "private", "private"}, names("network"))
		require.Len(t, names("router"), 2)
	}
}

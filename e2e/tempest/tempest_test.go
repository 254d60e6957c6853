//go:build e2e && linux

// Package tempest runs the API tests of Debian's Tempest and of its plugins for Neutron and Cinder
// against the built binary. Results and logs stay in build/tempest. It needs root.
package tempest

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	only    = flag.String("only", "", "run only the tests of Tempest whose names match this `pattern`")
	workers = flag.Int("workers", 6, "run this `number` of Tempest's classes at once in each cloud")
)

const (
	manual       = "../../website/docs/compatibility/index.md"
	failuresFile = "expected-failures.txt"
)

func TestCompute(t *testing.T)       { testPackage(t, "tempest.api.compute") }
func TestNeutronPlugin(t *testing.T) { testPackage(t, "neutron_tempest_plugin.api") }
func TestVolume(t *testing.T)        { testPackage(t, "tempest.api.volume") }
func TestCinderPlugin(t *testing.T)  { testPackage(t, "cinder_tempest_plugin.api") }
func TestNetwork(t *testing.T)       { testPackage(t, "tempest.api.network") }
func TestIdentity(t *testing.T)      { testPackage(t, "tempest.api.identity") }
func TestImage(t *testing.T)         { testPackage(t, "tempest.api.image") }

// TestMain starts this program again with only a loopback device, because one test makes the cloud
// look up an outside name. The namespace of processes ends agents and workers with the program.
func TestMain(m *testing.M) {
	const marker = "KILONOVA_TEMPEST_ISOLATED"
	if os.Getenv(marker) != "" {
		os.Exit(m.Run())
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		log.Fatal(err)
	}
	command := []string{unshare, "--net", "--pid", "--mount-proc", "--kill-child",
		"sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
	log.Fatal(syscall.Exec(unshare, append(command, os.Args...), append(os.Environ(), marker+"=1")))
}

// testPackage runs the tests of a Python package on a cloud of their own.
func testPackage(t *testing.T, pkg string) {
	t.Parallel()
	expected := expectedFailures(t, pkg)
	counts := map[string]int{}
	failed := map[string]bool{}
	for _, r := range runTempest(t, pkg) {
		counts[r.Outcome]++
		failed[r.Name] = r.Outcome == "fail"
		if failed[r.Name] && !expected[r.Name] {
			t.Errorf("%s failed:\n%s", r.Name, r.Detail)
		}
	}
	for name := range expected {
		fails, ran := failed[name]
		if !fails && (ran || *only == "") {
			t.Errorf("%s did not fail: remove it from %s", name, failuresFile)
		}
	}
	t.Logf("%s: %d passed, %d failed", pkg, counts["pass"], counts["fail"])
	if *only != "" {
		if len(counts) == 0 {
			t.Skipf("no test matches %q", *only)
		}
		return
	}
	passes, failures := documentedCounts(t, pkg)
	assert.GreaterOrEqual(t, counts["pass"], passes, "fewer tests pass than %s says", manual)
	assert.Equal(t, len(expected), failures, "%s and %s differ in the number of failures", failuresFile, manual)
}

// result is a line that run.py writes.
type result struct {
	Name    string
	Outcome string // pass, fail or skip
	Detail  string // the traceback, or the reason to skip
}

func runTempest(t *testing.T, pkg string) (results []result) {
	dir, err := filepath.Abs("../../build/tempest/" + pkg)
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(dir, 0o755))
	startCloud(t, dir).prepare(dir)

	path := filepath.Join(dir, "results.jsonl")
	// Another Python in PATH would not find Debian's packages.
	runner := exec.Command("/usr/bin/python3", "-W", "ignore", "run.py", pkg, *only, strconv.Itoa(*workers), path)
	runner.Env = []string{"TEMPEST_CONFIG_DIR=" + dir, "HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH")}
	output, err := runner.CombinedOutput()
	require.NoError(t, err, "%s", output)
	for line := range strings.Lines(readFile(t, path)) {
		var r result
		require.NoError(t, json.Unmarshal([]byte(line), &r), line)
		results = append(results, r)
	}
	return results
}

// expectedFailures returns the tests of a package that the file lists. Each paragraph of it begins
// with its reason, as a comment.
func expectedFailures(t *testing.T, pkg string) map[string]bool {
	names := map[string]bool{}
	for paragraph := range strings.SplitSeq(readFile(t, failuresFile), "\n\n") {
		require.True(t, strings.HasPrefix(paragraph, "# "), "%s has no reason for %q", failuresFile, paragraph)
		for line := range strings.SplitSeq(paragraph, "\n") {
			if strings.HasPrefix(line, pkg+".") {
				names[line] = true
			}
		}
	}
	return names
}

// documentedCounts reads the row of a package in the manual's table.
func documentedCounts(t *testing.T, pkg string) (passes, failures int) {
	row := regexp.MustCompile("\\| `" + pkg + "` (.*)").FindStringSubmatch(readFile(t, manual))
	require.NotNil(t, row, "%s has no row for %s", manual, pkg)
	_, err := fmt.Sscanf(row[1], "| %d | %d |", &passes, &failures)
	require.NoError(t, err)
	return passes, failures
}

func readFile(t *testing.T, path string) string {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(content)
}

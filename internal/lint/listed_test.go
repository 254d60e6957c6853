package lint

import (
	"go/ast"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// ofAgents reports whether a file is part of a server, a host or a driver, and not of their tests.
func ofAgents(s *source) bool {
	below := func(dir string) bool { return strings.HasPrefix(s.path, dir+"/") }
	return !s.test && !forTests.MatchString(s.dir()) &&
		slices.ContainsFunc([]string{"server", "client", "nomadlike", "command/agent", "drivers", "plugins"}, below)
}

var forTests = regexp.MustCompile(`test$|/test|/simulator|/probe$|/conformance$|/fake$|/example`)

// requireListed compares the files for which found is true with a list in testdata. Each of its lines has a
// path, a tab and a reason.
func requireListed(t *testing.T, list string, found func(*source) bool, advice string) {
	t.Helper()
	text, err := os.ReadFile("testdata/" + list)
	require.NoError(t, err)
	var listed, findings []string
	for line := range strings.Lines(string(text)) {
		path, reason, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if !strings.HasPrefix(path, "#") {
			require.NotEmpty(t, reason, "%s needs a reason for %s", list, path)
			listed = append(listed, path)
		}
	}
	for _, s := range sources(t) {
		if !ofAgents(s) || !found(s) {
			continue
		}
		if i := slices.Index(listed, s.path); i >= 0 {
			listed = slices.Delete(listed, i, i+1)
		} else {
			findings = append(findings, s.path)
		}
	}
	report(t, listed, "These need no line any more. Remove them from internal/lint/testdata/"+list+":")
	report(t, findings, advice+" Then give it a line in internal/lint/testdata/"+list+":")
}

// writers has the functions that create or extend files, by package.
var writers = map[string][]string{
	"os":         {"Create", "CreateTemp", "WriteFile", "CopyFS", "O_CREATE", "O_APPEND"},
	"atomicfile": {"Write"},
	"secretfile": {"Write"},
	"qemuimg":    {"Read", "Write", "Run", "Create"},
	"disktool":   {"Run"},
	"raftboltdb": {"New"},
	"wal":        {"Open"},
	"driver":     {"SnapshotRequest", "MigrateRequest"}, // they name a path to which the driver writes
}

func writesFiles(s *source) (found bool) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		for pkg, names := range writers {
			if pkg == "driver" && !strings.HasPrefix(s.path, "client/runner/") {
				continue
			}
			found = found || slices.ContainsFunc(names, func(name string) bool { return selects(n, pkg, name) })
		}
		return !found
	})
	return found
}

func TestWritersUseTheReserve(t *testing.T) {
	requireListed(t, "writers.tsv", writesFiles, "These files write to the disk of a server or host. What users can "+
		"make grow must ask diskspace.Check or run under diskspace.Guard.")
}

var (
	backgroundWork = regexp.MustCompile(`duty\.(Loop|Lead)\b|\basLeader\{`)
	wallTime       = regexp.MustCompile(`time\.Now\(\)|\b[nN]ow\(\)|[cC]ompute\.Time\(\)`)
	guardedTime    = regexp.MustCompile(`WallClock\(\)|trustedTime\(\)|\bclock\.[A-Z]`)
)

// trustsTheClock reports whether a file has background work or reads the age of files, and reads a clock but
// not the guard.
func trustsTheClock(s *source) bool {
	byAge := strings.Contains(string(s.text), ".ModTime()")
	return (byAge || (backgroundWork.Match(s.text) && wallTime.Match(s.text))) && !guardedTime.Match(s.text)
}

func TestWorkByTimeUsesTheGuard(t *testing.T) {
	requireListed(t, "clocks.tsv", trustsTheClock, "These files read the time for background work, or the age of "+
		"files. Use internal/clock if they delete or schedule by it. Otherwise say why a wrong clock does no harm.")
}

func TestPlantedWritersAndClocks(t *testing.T) {
	s := plant(t, "server/planted.go", `package server

func expire(l duty.Lead) { os.WriteFile(time.Now().String(), nil, 0o600) }
`)
	require.True(t, ofAgents(s) && writesFiles(s) && trustsTheClock(s))
	s = plant(t, "server/planted.go", `package server

func expire(l duty.Lead) { l.WallClock().Trusted(); os.ReadFile(time.Now().String()) }
`)
	require.False(t, writesFiles(s) || trustsTheClock(s))
}

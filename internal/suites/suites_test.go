package main

import (
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// lab is a repository whose steps write their names to the file ran.md.
type lab struct {
	*checkout
	t *testing.T
}

func newLab(t *testing.T, suites ...suite) lab {
	t.Parallel()
	testtool.Need(t, "git", "bash")
	l := lab{&checkout{dir: t.TempDir(), suites: suites, out: t.Output()}, t}
	require.NoError(t, exec.Command("git", "init", "-q", l.dir).Run())
	l.write(recordFile, "")
	return l
}

func simple(name string) suite {
	return suite{name: name, own: name, estimate: 10 * time.Minute,
		steps: []step{{name: "only", command: "echo " + name + " >>ran.md; test ! -e " + name + "/broken*"}}}
}

func (l lab) write(name, text string) {
	path := filepath.Join(l.dir, name)
	require.NoError(l.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(l.t, os.WriteFile(path, []byte(text), 0o644))
}

// expect checks what a command runs, and returns its error.
func (l lab) expect(want string, args ...string) error {
	l.t.Helper()
	l.write("ran.md", "")
	failure := l.command(args...)
	ran, err := os.ReadFile(filepath.Join(l.dir, "ran.md"))
	require.NoError(l.t, err)
	require.Equal(l.t, strings.Fields(want), strings.Fields(string(ran)), failure)
	return failure
}

func TestOutdatedSuitesAreReportedWithoutAFailure(t *testing.T) {
	l := newLab(t, simple("a"), simple("b"), simple("c"))
	require.NoError(t, l.expect("a b c", "outdated"))

	l.write("a/README.md", "docs")
	l.write("website/docs/picture.png", "docs")
	require.NoError(t, l.expect("", "outdated"))

	l.write("a/code", "1")
	l.write("c/code", "1")
	require.NoError(t, l.expect("a", "run", "a"))
	var report strings.Builder
	l.out = &report
	require.NoError(t, l.expect("", "status"))
	require.Regexp(t, `e2e-a .* current.*\n.*e2e-b .*OUTDATED: other.*\n.*e2e-c .*OUTDATED: its own`, report.String())

	l.write("b/broken", "")
	require.ErrorContains(t, l.expect("a b c", "outdated"), "b failed")
	require.Error(t, l.expect("b", "outdated"), "a failure is no pass")

	l.write("a/broken.md", "")
	require.Error(t, l.expect("a", "run", "a"))
	require.Error(t, l.expect("a b", "outdated"), "a failure on the same sources cancels the pass")
}

func TestReleaseNeedsEachSuiteOnThePresentSources(t *testing.T) {
	l := newLab(t, simple("a"), simple("b"))
	require.NoError(t, l.expect("a", "run", "a"))
	require.ErrorContains(t, l.expect("", "require"), "outdated: b (")
	require.NoError(t, l.expect("b", "outdated"))
	require.NoError(t, l.expect("", "require"))
	l.write("other", "code")
	require.ErrorContains(t, l.expect("", "require"), "outdated: a b (")
}

func TestOldestPassComesFirst(t *testing.T) {
	l := newLab(t, simple("a"), simple("b"))
	l.write(recordFile, "\ufeff"+`{"suite":"a","passed":{"date":"2026-02-01"}}`+"\r\n\r\n"+
		`{"suite":"b","passed":{"date":"2026-01-01"}}`)
	require.NoError(t, l.expect("b a", "outdated"))
	l.write(recordFile, "\n<<<<<<< HEAD\n")
	require.ErrorContains(t, l.expect("", "run", "a"), recordFile+":2")
}

func TestSuiteResumesByTest(t *testing.T) {
	testtool.Slow(t)
	l := newLab(t, suite{name: "a", own: "a", steps: []step{
		{name: "e2e", command: "go test ./e2e -vet=off -count=1", tests: "^TestA"},
		{name: "last", command: "echo last >>ran.md"}}})
	l.write("go.mod", "module lab\n")
	l.write("e2e/a_test.go", `package e2e
import ("os"; "testing")
func mode() string { text, _ := os.ReadFile("../mode.md"); return string(text) }
func ran(t *testing.T) { f, _ := os.OpenFile("../ran.md", os.O_APPEND|os.O_WRONLY, 0); f.WriteString(t.Name() + " ") }
func TestMain(m *testing.M) { m.Run(); if mode() == "leak" { os.Exit(1) } }
func TestA(t *testing.T) { ran(t) }
func TestA2(t *testing.T) {
	ran(t)
	t.Run("part", func(*testing.T) {})
	switch mode() { case "fail": t.Fail(); case "skip": t.Skip(); case "die": os.Exit(3) }
}
func TestOther(t *testing.T) { ran(t) }
`)
	require.NoError(t, l.expect("TestA2", "run", "a", "-run", "A2"))
	l.write("mode.md", "fail")
	require.ErrorContains(t, l.expect("TestA TestA2 last", "run", "a"), "not passed: TestA2")
	l.write("a/code", "1")
	require.Error(t, l.expect("TestA TestA2 last", "run", "a"), "a change of its own files begins it again")
	for _, mode := range []string{"skip", "die", "leak"} {
		l.write("mode.md", mode)
		require.Error(t, l.expect("TestA2", "run", "a"), mode)
	}
	l.write("mode.md", "")
	l.write("other/code", "1")
	require.NoError(t, l.expect("TestA TestA2", "run", "a"), "any of them may have leaked")
	require.NoError(t, l.expect("TestA TestA2 last", "outdated"), "its last step has not seen the change")
	require.NoError(t, l.expect("", "outdated"))
	require.NoError(t, l.expect("TestOther", "rest"))
}

func TestTableFitsTheCheckout(t *testing.T) {
	t.Parallel()
	c := &checkout{dir: "../..", suites: table, out: io.Discard}
	if _, err := c.files("go.mod"); err != nil {
		testtool.Missing(t, err.Error())
	}
	_, err := c.readRecord()
	require.NoError(t, err)
	tests, err := c.e2eTests()
	require.NoError(t, err)
	names := strings.Join(slices.Sorted(maps.Keys(tests)), " ")
	for _, s := range table {
		for pattern := range strings.FieldsSeq(s.own) {
			files, err := c.files(pattern)
			require.NoError(t, err)
			require.NotEmpty(t, files, "%s of the suite %s", pattern, s.name)
		}
		for _, step := range s.steps {
			for _, word := range regexp.MustCompile(`\w{2,}`).FindAllString(step.tests, -1) {
				require.Contains(t, names, word, "the suite %s names no test", s.name)
			}
		}
	}

	long := regexp.MustCompile("^Test(" + onlyLong + "|" + deeperWithLong + ")")
	for test, file := range tests {
		owners := slices.DeleteFunc(slices.Clone(table), func(s suite) bool { return !s.has(test) })
		require.LessOrEqual(t, len(owners), 1, "%s would run twice", test)

		text, err := os.ReadFile(filepath.Join(c.dir, file))
		require.NoError(t, err)
		_, body, _ := strings.Cut(string(text), "func "+test+"(")
		body, _, _ = strings.Cut(body, "\n}")
		if strings.Contains(body, "*long") {
			require.Regexp(t, long, test, "no suite runs it with -long")
		}
	}
}

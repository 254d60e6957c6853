package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// lab is a repository whose steps write their names to the file ran.md. Its tests cannot be parallel, because
// runAndMeasure waits for any child.
type lab struct {
	*checkout
	t *testing.T
}

func newLab(t *testing.T, suites ...suite) lab {
	testtool.Need(t, "git", "bash")
	l := lab{&checkout{dir: t.TempDir(), suites: suites, out: t.Output()}, t}
	require.NoError(t, exec.Command("git", "init", "-q", l.dir).Run())
	l.write(trackedRecord, "")
	return l
}

func simple(name string) suite {
	return suite{name: name, steps: []step{{name: "only", data: name + "/ common",
		command: "echo " + name + " >>ran.md; test ! -e " + name + "/broken*"}}}
}

func (l lab) write(name, text string) {
	path := filepath.Join(l.dir, name)
	require.NoError(l.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(l.t, os.WriteFile(path, []byte(text), 0o644))
}

func (l lab) read(name string) string {
	text, err := os.ReadFile(filepath.Join(l.dir, name))
	require.NoError(l.t, err)
	return string(text)
}

// expect checks what a command runs, and returns its error.
func (l lab) expect(want string, args ...string) error {
	l.t.Helper()
	l.write("ran.md", "")
	failure := l.command(args...)
	require.Equal(l.t, strings.Fields(want), strings.Fields(l.read("ran.md")), failure)
	return failure
}

// expectInAnyOrder is expect for several suites, whose order depends on the seconds of their last passes.
func (l lab) expectInAnyOrder(want string, args ...string) error {
	l.t.Helper()
	l.write("ran.md", "")
	failure := l.command(args...)
	require.ElementsMatch(l.t, strings.Fields(want), strings.Fields(l.read("ran.md")), failure)
	return failure
}

func (l lab) status() string {
	var report strings.Builder
	c := checkout{dir: l.dir, suites: l.suites, out: &report}
	require.NoError(l.t, c.command("status"))
	return report.String()
}

func TestOutdatedSuitesAreReportedWithoutAFailure(t *testing.T) {
	l := newLab(t, simple("a"), simple("b"), simple("c"))
	require.NoError(t, l.expect("a b c", "outdated"))

	l.write("a/README.md", "docs")
	l.write("website/docs/picture.png", "docs")
	l.write("other/code", "1")
	require.NoError(t, l.expect("", "outdated"))

	l.write("a/code", "1")
	l.write("c/code", "1")
	require.NoError(t, l.expect("a", "run", "a"))
	require.Regexp(t, `: [ab] .* current.*\n.*: [ab] .* current.*\n.*: c .*OUTDATED: 1 of 1 .*\n$`, l.status())

	l.write("b/broken", "")
	require.ErrorContains(t, l.expectInAnyOrder("b c", "outdated"), "b failed")
	require.Contains(t, l.status(), "FAILED: only")
	require.Error(t, l.expect("b", "outdated"), "a failure is no pass")

	l.write("a/broken.md", "")
	require.Error(t, l.expect("a", "run", "a"))
	require.Error(t, l.expectInAnyOrder("a b", "outdated"), "a failure with the same inputs cancels the pass")

	require.NoError(t, os.Remove(filepath.Join(l.dir, "b/broken")))
	require.Error(t, l.expect("a", "outdated"), "b has passed with these inputs")
}

func TestReleaseNeedsEachSuiteOnThePresentSources(t *testing.T) {
	deep, flakes := simple("deep"), simple("flakes")
	deep.when, flakes.when = beforeRelease, onRequest
	l := newLab(t, simple("a"), simple("b"), deep, flakes)
	require.NoError(t, l.expect("a", "run", "a"))
	require.ErrorContains(t, l.expect("", "require"), "outdated: b deep:")
	require.NoError(t, l.expect("b", "outdated"))
	require.ErrorContains(t, l.expect("", "require"), "outdated: deep:")
	require.NoError(t, l.expect("deep", "deep"))
	require.NoError(t, l.expect("", "deep"))
	require.NoError(t, l.expect("", "require"))
	l.write("common", "code")
	require.ErrorContains(t, l.expect("", "require"), "outdated: a b deep:")
	require.NoError(t, l.expect("flakes", "run", "flakes"))
	require.NoError(t, l.expect("flakes", "run", "flakes"))
}

func TestOldestPassComesFirst(t *testing.T) {
	l := newLab(t, simple("a"), simple("b"))
	l.write(trackedRecord, "\ufeff"+`{"part":"a/only","ended":"2026-02-01T00:00:00Z","seconds":7}`+"\r\n\r\n"+
		`{"part":"b/only","ended":"2026-01-01T00:00:00Z","seconds":90,"cpu_seconds":120}`)
	require.Regexp(t, `^.*slowest: +90 s  b/only\n.*slowest: +7 s  a/only\n.*: b +90 s, CPU +120 s`, l.status())
	require.NoError(t, l.expect("b a", "outdated"))
	l.write(trackedRecord, "\n<<<<<<< HEAD\n")
	require.ErrorContains(t, l.expect("", "run", "a"), trackedRecord+":2")
}

func TestOnlyRecordWritesTheTrackedFile(t *testing.T) {
	l := newLab(t, simple("a"), simple("b"))
	require.NoError(t, l.expect("a b", "outdated"))
	require.NoError(t, l.expect("a", "run", "a"))
	require.Empty(t, l.read(trackedRecord))
	require.NoError(t, l.command("record"))
	require.Equal(t, 2, strings.Count(l.read(trackedRecord), "\n"))

	clone := newLab(t, l.suites...)
	clone.write(trackedRecord, l.read(trackedRecord))
	require.NoError(t, clone.expect("", "require"))
}

func TestProcessorTimeIncludesDaemons(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux measures it")
	}
	// The daemon computes until the kernel ends it after a second. The command waits until it is gone.
	cpu, err := runAndMeasure(exec.Command("bash", "-c", `
		pid=$(bash -c 'ulimit -t 1; while :; do :; done' >/dev/null & echo $!)
		while kill -0 $pid; do sleep 0.2; done`))
	require.NoError(t, err)
	require.Greater(t, cpu.Seconds(), 0.5)
}

func TestSuiteResumesByTest(t *testing.T) {
	testtool.Slow(t)
	l := newLab(t, suite{name: "a", steps: []step{
		{name: "e2e", command: "go test ./e2e -vet=off -count=1", tests: "^TestA", data: "a/"},
		{name: "last", command: "echo last >>ran.md", data: "a/"}}})
	l.write("go.mod", "module lab\n")
	const tests = `package e2e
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
`
	l.write("e2e/a_test.go", tests)
	require.NoError(t, l.expect("TestA2", "run", "a", "-run", "A2"))
	l.write("mode.md", "fail")
	require.ErrorContains(t, l.expect("TestA TestA2 last", "run", "a"), "not passed: TestA2")
	l.write("a/code", "1")
	require.Error(t, l.expect("TestA TestA2 last", "run", "a"), "a change of its inputs begins it again")
	for _, mode := range []string{"skip", "die", "leak"} {
		l.write("mode.md", mode)
		require.Error(t, l.expect("TestA2", "run", "a"), mode)
	}
	l.write("mode.md", "")
	require.NoError(t, l.expect("TestA2", "run", "a"))
	require.Contains(t, l.status(), "not timed", "the step has not passed as a whole")

	l.write("mode.md", "leak")
	require.Error(t, l.expect("TestA TestA2 last", "run", "a"))
	l.write("mode.md", "")
	require.NoError(t, l.expect("TestA TestA2", "outdated"), "any of them may have leaked")
	require.NoError(t, l.expect("", "outdated"))
	require.NotContains(t, l.status(), "not timed")

	l.write("e2e/a_test.go", strings.Replace(tests, `"part"`, `"piece"`, 1))
	require.NoError(t, l.expect("TestA2", "outdated"))
	require.NoError(t, l.expect("TestOther", "rest"))

	l.write("e2e/b_test.go", "//go:build never\n\npackage e2e\nfunc TestA3(t *testing.T) {}\n")
	require.ErrorContains(t, l.expect("", "outdated"), "not passed: TestA3")
}

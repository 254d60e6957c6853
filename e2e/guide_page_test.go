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

// manualPage hands out the code blocks of a page, and knows which of them a test has left out.
type manualPage struct {
	t      *testing.T
	blocks []string
	taken  map[string]bool
}

// scriptRunner is a machine on which the reader of a page types.
type scriptRunner interface{ run(script string) string }

// localShell runs scripts beside the test, in a directory that comes first in its PATH.
type localShell struct {
	t   *testing.T
	dir string
	env []string
}

func newLocalShell(t *testing.T, dir string, env ...string) localShell {
	require.NoError(t, os.Symlink(must(binary()), filepath.Join(dir, "kilonova")))
	return localShell{t, dir, append(env, "PATH="+dir+":"+os.Getenv("PATH"))}
}

func (h localShell) run(script string) string {
	h.t.Helper()
	cmd := exec.CommandContext(h.t.Context(), "bash", "-ec", script)
	cmd.Dir, cmd.Env = h.dir, h.env
	out, err := cmd.CombinedOutput()
	require.NoError(h.t, err, "%s\n%s", script, out)
	return strings.TrimSpace(string(out))
}

func readPage(t *testing.T, name string) *manualPage {
	text, err := os.ReadFile("../website/docs/" + name)
	require.NoError(t, err)
	p := &manualPage{t: t, taken: map[string]bool{}}
	for _, m := range regexp.MustCompile("(?ms)^( *)```\\w*(\n.*?)^ *```$").FindAllStringSubmatch(string(text), -1) {
		p.blocks = append(p.blocks, strings.ReplaceAll(m[2], "\n"+m[1], "\n")[1:])
	}
	require.Len(t, p.blocks, strings.Count(string(text), "```")/2, "a block of %s has an unknown form", name)
	return p
}

// take returns the only block that contains key, after replacing pairs of old and new text.
func (p *manualPage) take(key string, pairs ...string) string {
	p.t.Helper()
	found := slices.DeleteFunc(slices.Clone(p.blocks), func(block string) bool { return !strings.Contains(block, key) })
	require.Len(p.t, found, 1, "blocks with %q", key)
	p.taken[found[0]] = true
	return strings.NewReplacer(pairs...).Replace(found[0])
}

// skip accounts for a block that the test cannot run.
func (p *manualPage) skip(key, reason string) {
	p.t.Helper()
	p.take(key)
	p.t.Logf("not run: %s: %s", key, reason)
}

// requireComplete fails if a block was neither taken nor skipped.
func (p *manualPage) requireComplete() {
	p.t.Helper()
	for _, block := range p.blocks {
		require.True(p.t, p.taken[block], "run this block, or skip it with a reason:\n%s", block)
	}
}

// follow runs the commands of a block, and returns their output. That must have each line that the block shows.
func (p *manualPage) follow(on scriptRunner, key string, pairs ...string) string {
	p.t.Helper()
	script, shown := splitSession(p.take(key, pairs...))
	out := on.run(script)
	p.t.Logf("\n%s%s", script, out)
	var printed []string
	for line := range strings.Lines(out) {
		printed = append(printed, lineShape(line))
	}
	for _, line := range shown {
		if !progressStep.MatchString(line) && !slices.Contains(printed, lineShape(line)) {
			p.t.Errorf("the page shows a line that was not printed: %s", line)
		}
	}
	return out
}

// splitSession separates the commands of a block from their output. A block without a prompt has only commands.
func splitSession(block string) (script string, shown []string) {
	if !strings.HasPrefix(block, "$ ") {
		return block, nil
	}
	for line := range strings.Lines(block) {
		if command, ok := strings.CutPrefix(line, "$ "); ok {
			script += command
		} else if strings.Trim(line, ". \n") != "" {
			shown = append(shown, line)
		}
	}
	return script, shown
}

// progressStep matches the lines of progress, of which a command prints only those that it happens to see.
var progressStep = regexp.MustCompile(`^ +\d+\.\ds  `)

// varyingWord matches what differs between runs: ids, times, addresses, sizes and the names of nodes.
var varyingWord = regexp.MustCompile(`\S*\d\S*( ([KMG]i)?B\b)?|\b[a-f]{8}\b`)

func lineShape(line string) string {
	return strings.Join(strings.Fields(varyingWord.ReplaceAllString(line, "N")), " ")
}

//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// command is a line of a command file: [! | ?] [@2.X] COMMAND [ # REGEXP]. "!" expects the command
// to fail, "?" repeats it until it succeeds, @2.X selects a microversion. The output, or the error
// with "!", must match the regular expression. Its named groups, (?P<id>...), set variables that
// later commands use as $id.
type command struct {
	line             string
	refused, awaited bool
	args             []string
	says             *regexp.Regexp
}

func parseCommand(t *testing.T, line string) *command {
	t.Helper()
	c := &command{line: line}
	text, says, _ := strings.Cut(line, " # ")
	says = strings.TrimSpace(says)
	expression, err := regexp.Compile("(?s)" + says)
	require.NoError(t, err, line)
	c.says = expression
	text, c.refused = strings.CutPrefix(text, "! ")
	text, c.awaited = strings.CutPrefix(text, "? ")
	if version, rest, ok := strings.Cut(text, " "); ok && strings.HasPrefix(version, "@") {
		c.args, text = []string{"--os-compute-api-version", version[1:]}, rest
	}
	c.args = append(c.args, strings.Fields(text)...)
	return c
}

// commandGroup is a list of commands that run in order on an agent of their own. Groups run in
// parallel.
type commandGroup struct {
	name     string
	commands []*command
}

// parseCommands reads a command file. "== NAME" begins a group, "#" a comment.
func parseCommands(t *testing.T, path string) (groups []*commandGroup, n int) {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		name, begins := strings.CutPrefix(line, "== ")
		switch {
		case begins:
			groups = append(groups, &commandGroup{name: name})
		case line != "" && !strings.HasPrefix(line, "#"):
			require.NotEmpty(t, groups, "%q is not in a group", line)
			g := groups[len(groups)-1]
			g.commands = append(g.commands, parseCommand(t, line))
			n++
		}
	}
	return groups, n
}

// run executes the command with the given variables and adds those that it sets.
func (c *command) run(client func(args ...string) (string, error), variables map[string]string) error {
	var args, unknown []string
	for _, arg := range c.args {
		args = append(args, os.Expand(arg, func(name string) string {
			if _, ok := variables[name]; !ok {
				unknown = append(unknown, name)
			}
			return variables[name]
		}))
	}
	if len(unknown) > 0 {
		return fmt.Errorf("undefined variables: %v", unknown)
	}
	out, err := client(args...)
	switch {
	case c.refused && err == nil:
		return fmt.Errorf("the command succeeded:\n%s", out)
	case !c.refused && err != nil:
		return err
	case c.refused:
		out = err.Error()
	}
	found := c.says.FindStringSubmatch(out)
	if found == nil {
		return fmt.Errorf("no match for %q in:\n%s", c.says, out)
	}
	for i, name := range c.says.SubexpNames() {
		if name != "" {
			variables[name] = found[i]
		}
	}
	return nil
}

// slowDriver keeps live migrations running, so that commands can act on them. It also makes guests take
// time to release an interface, as real ones do.
const slowDriver = `plugin "fake" {
  config {
    latency = { live_migrate = "10m", detach_interface = "500ms" }
  }
}
`

// groupConfigs has the further settings that groups of commands need, by their names.
var groupConfigs = map[string]string{"moves between stores": `client {
  volumes {
    nfs "nfs" { dir = "/srv/volumes" }
  }
}`}

// runCommands runs a command file that must have at least the given number of commands. begin
// returns the client for an agent with three simulated hosts.
func runCommands(t *testing.T, path string, least int,
	begin func(*testing.T, *agent) func(args ...string) (string, error)) {
	t.Helper()
	groups, n := parseCommands(t, path)
	require.GreaterOrEqual(t, n, least, "commands in %s", path)
	for _, g := range groups {
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			conf := filepath.Join(t.TempDir(), "slow.hcl")
			require.NoError(t, os.WriteFile(conf, []byte(slowDriver+groupConfigs[g.name]), 0o600))
			client, variables := begin(t, newDev(t, "-driver", "fake", "-hosts", "3", "-config", conf)),
				map[string]string{}
			for _, c := range g.commands {
				if c.awaited {
					eventually(t, time.Minute, c.line, func() error { return c.run(client, variables) })
					continue
				}
				require.NoError(t, c.run(client, variables), c.line)
			}
		})
	}
}

// Bash passes the program's name, the word at the cursor and the one before it.
func TestCompletion(t *testing.T) {
	t.Parallel()
	bin, err := binary()
	require.NoError(t, err)
	require.Equal(t, "instance", bash(t, ".", bin+" kilonova inst kilonova", "COMP_LINE=kilonova inst"))
	require.Equal(t, "-dry-run", bash(t, ".", bin+" kilonova -dr init", "COMP_LINE=kilonova init -dr"))
	require.Equal(t, "check", bash(t, ".", bin, "COMP_LINE=kilonova host che"))
}

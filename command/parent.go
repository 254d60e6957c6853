package command

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/cli"
)

// parents describes the words that only group other commands, for example "host".
var parents = map[string]parent{}

type parent struct {
	group           group
	synopsis, prose string
}

// registerParent adds a parent command. The file of its first subcommand calls it from init.
func registerParent(g group, words, synopsis, prose string) {
	parents[words] = parent{g, synopsis, prose}
}

// parentCommand prints the help of a parent.
type parentCommand struct {
	words string
	parent
	env Env
}

// Synopsis returns the description in the list of commands.
func (p *parentCommand) Synopsis() string { return p.synopsis }

// Help returns the description. The cli library adds the list of subcommands.
func (p *parentCommand) Help() string {
	return "Usage: kilonova " + p.words + " <subcommand> [options] [args]\n\n" + paragraphs(p.prose)
}

// Run prints the help, or an error for an unknown subcommand.
func (p *parentCommand) Run(args []string) int {
	if len(args) == 0 {
		return cli.RunResultHelp
	}
	fmt.Fprintf(p.env.Err, "Unknown command \"%s %s\" (want %s with one of %s)\n", p.words, args[0], p.words,
		strings.Join(subcommands(p.words), ", "))
	if _, ok := registry["instance "+args[0]]; p.words == "server" && (ok || isOneOf(args[0], "create|show")) {
		fmt.Fprintln(p.env.Err, "What OpenStack calls a server is an instance here: see `kilonova instance`.")
	}
	return ExitUsage
}

// subcommands returns the next words of the commands below words.
func subcommands(words string) []string {
	found := map[string]bool{}
	for name := range registry {
		if rest, ok := strings.CutPrefix(name, words+" "); ok {
			first, _, _ := strings.Cut(rest, " ")
			found[first] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

package command

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rewrite = flag.Bool("rewrite", false, "write the reference of commands instead of comparing it")

func TestReferencePage(t *testing.T) {
	t.Parallel()
	const path = "../website/docs/commands.md"
	general := flag.NewFlagSet("", flag.ContinueOnError)
	(&generalFlags{}).register(general)
	var page strings.Builder
	fmt.Fprintf(&page, "# Commands\n\n<!-- Generated from the help of the commands by `make docs`. DO NOT EDIT. -->\n\n"+
		"```text\n%s```\n\n## General options\n\nCommands that talk to an agent have these.\n\n```text\n%s```\n",
		run(t, "-help").out, options(general))
	for _, name := range slices.Sorted(maps.Keys(registry)) {
		if d := registry[name](); !d.hidden {
			help := strings.Replace((&adapter{definition: d}).Help(), "General Options:\n\n"+options(general),
				"It has the general options.\n", 1)
			fmt.Fprintf(&page, "\n## %s\n\n%s.\n\n```text\n%s```\n", name, d.synopsis, help)
		}
	}
	if *rewrite {
		require.NoError(t, os.WriteFile(path, []byte(page.String()), 0o644))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, page.String(), string(have), "run `make docs`, and commit the page")
}

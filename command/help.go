package command

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/cli"
	"github.com/mitchellh/go-wordwrap"
)

// Help returns the usage, the description and the options of the command.
func (a *adapter) Help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: %s\n\n%s\n", strings.TrimSpace("kilonova "+a.name+" "+a.usage), paragraphs(a.prose))
	if a.rawArgs {
		return b.String()
	}
	set := flag.NewFlagSet("", flag.ContinueOnError)
	a.ownFlags(&session{}, set)
	if text := options(set); text != "" {
		fmt.Fprintf(&b, "\nOptions:\n\n%s", text)
	}
	if a.agent {
		set := flag.NewFlagSet("", flag.ContinueOnError)
		(&generalFlags{}).register(set)
		fmt.Fprintf(&b, "\nGeneral Options:\n\n%s", options(set))
	}
	return b.String()
}

const helpWidth = 80

// options lists flags with their help text, wrapped.
func options(set *flag.FlagSet) string {
	var parts []string
	set.VisitAll(func(f *flag.Flag) {
		value, usage := flag.UnquoteUsage(f)
		head := "  -" + f.Name
		if value != "" && !isBool(f) {
			head += "=" + value
		}
		if f.DefValue != "" && f.DefValue != "0" && f.DefValue != "false" && f.DefValue != "0s" {
			usage += " (default " + f.DefValue + ")"
		}
		parts = append(parts, head+"\n"+wrap(usage, "    ", helpWidth)+"\n")
	})
	return strings.Join(parts, "\n")
}

// paragraphs indents and wraps text. Indented paragraphs, such as commands, keep their lines.
func paragraphs(text string) string {
	parts := strings.Split(strings.Trim(text, "\n"), "\n\n")
	for i, part := range parts {
		if strings.HasPrefix(part, " ") {
			parts[i] = indent(part)
		} else {
			parts[i] = wrap(part, "  ", helpWidth)
		}
	}
	return strings.Join(parts, "\n\n")
}

func wrap(text, prefix string, width int) string {
	line := strings.Join(strings.Fields(text), " ")
	wrapped := wordwrap.WrapString(line, uint(width-len(prefix)))
	return prefix + strings.ReplaceAll(wrapped, "\n", "\n"+prefix)
}

// group is the section of the program's help that lists a command of one word.
type group int

const (
	groupNone group = iota // of commands and parents below another word
	groupAgent
	groupUse
	groupOperate
)

var groupTitles = [...]string{groupAgent: "Run an agent", groupUse: "Use the cloud",
	groupOperate: "Operate the cluster"}

func groupOf(word string) group {
	if make := registry[word]; make != nil {
		return make().group
	}
	return parents[word].group
}

// programHelp returns the output of `kilonova` without arguments.
func programHelp(commands map[string]cli.CommandFactory) string {
	var b strings.Builder
	b.WriteString("Usage: kilonova [-version] [-help] <command> [args]\n\n" +
		"  An OpenStack-compatible cloud of virtual machines in one binary.\n" +
		"  To try it, run `kilonova agent -dev` and follow its output.\n")
	for g := groupAgent; g <= groupOperate; g++ {
		fmt.Fprintf(&b, "\n%s:\n", groupTitles[g])
		for _, word := range slices.Sorted(maps.Keys(commands)) {
			if groupOf(word) == g {
				b.WriteString(helpLine(word, commands[word]))
			}
		}
	}
	b.WriteString("\nRun 'kilonova <command> -help' for details. Exit codes: 0 success, 1 failure,\n2 invalid " +
		"arguments, 130 interrupted. -autocomplete-install adds tab completion\nto bash, zsh and fish.\n")
	return b.String()
}

func helpLine(word string, factory cli.CommandFactory) string {
	command, err := factory()
	if err != nil {
		return ""
	}
	return fmt.Sprintf("  %-16s%s\n", word, command.Synopsis())
}

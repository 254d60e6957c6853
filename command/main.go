package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/cli"

	"github.com/kilonova-cloud/kilonova/version"
)

// SystemEnv returns the environment of the process.
func SystemEnv() Env {
	return Env{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Terminal: canRedraw(os.Stderr)}
}

// Main runs the command in args, which do not include the program's name, and returns the exit
// code.
func Main(ctx context.Context, env Env, args []string) int {
	if os.Getenv("COMP_LINE") != "" { // a shell asks for completions, and the arguments are its own
		args = []string{"-help"}
	}
	if len(args) > 0 && args[0] == "help" {
		args = append(slices.Clone(args[1:]), "-help")
	}
	for i, arg := range args {
		if arg == "--" {
			break
		}
		if arg == "-v" || arg == "-version" || arg == "--version" {
			args = append([]string{"version"}, slices.Delete(slices.Clone(args), i, i+1)...)
			break
		}
		if !strings.HasPrefix(arg, "-") {
			break
		}
	}
	if i := slices.IndexFunc(args, completionFlag.MatchString); i >= 0 && !slices.Contains(args[:i], "--") {
		if len(args) > 1 {
			fmt.Fprintf(env.Err, "%s takes no command and no other flag\n", args[i])
			return ExitUsage
		}
		if err := (&session{Env: env}).installCompletion(strings.HasSuffix(args[0], "-install")); err != nil {
			fmt.Fprintf(env.Err, "Error: %v\n", err)
			return ExitFailed
		}
		return ExitDone
	}
	if len(args) == 0 {
		fmt.Fprint(env.Out, programHelp(topLevel(registered(ctx, env))))
		return ExitDone
	}
	if _, ok := parents[strings.Join(args, " ")]; ok { // a parent command only has help
		args = append(slices.Clone(args), "-help")
	}
	c := &cli.CLI{
		Name: "kilonova", Version: version.Number(), Args: args, Commands: registered(ctx, env),
		HiddenCommands: hiddenCommands(),
		Autocomplete:   true, HelpFunc: programHelp, HelpWriter: env.Out, ErrorWriter: env.Err,
	}
	if !strings.HasPrefix(args[0], "-") && !known(args[0]) {
		fmt.Fprintf(env.Err, "Unknown command %q (want one of %s)\n", args[0], strings.Join(firstWords(), ", "))
		return ExitUsage
	}
	code, err := c.Run()
	if err != nil {
		fmt.Fprintf(env.Err, "Error: %v\n", err)
		return ExitFailed
	}
	return code
}

func registered(ctx context.Context, env Env) map[string]cli.CommandFactory {
	all := map[string]cli.CommandFactory{}
	for words, p := range parents {
		all[words] = func() (cli.Command, error) { return &parentCommand{words, p, env}, nil }
	}
	for name, make := range registry {
		all[name] = func() (cli.Command, error) { return &adapter{make(), ctx, env}, nil }
	}
	return all
}

// topLevel returns the visible commands of one word. The cli library passes the same to a help
// function.
func topLevel(all map[string]cli.CommandFactory) map[string]cli.CommandFactory {
	top := map[string]cli.CommandFactory{}
	for _, word := range firstWords() {
		top[word] = all[word]
	}
	return top
}

func hiddenCommands() (names []string) {
	for name, make := range registry {
		if make().hidden {
			names = append(names, name)
		}
	}
	return names
}

func known(word string) bool {
	_, isCommand := registry[word]
	return isCommand || slices.Contains(firstWords(), word)
}

func firstWords() []string {
	var words []string
	for name, make := range registry {
		if first, _, _ := strings.Cut(name, " "); !make().hidden && !slices.Contains(words, first) {
			words = append(words, first)
		}
	}
	slices.Sort(words)
	return words
}

// Package command is the kilonova program's command line, one file per command or resource. A
// file registers its commands in init; there is no other list of commands.
//
// Results go to stdout, notes and errors to stderr, so that output can be piped. Exit codes: 0
// success, 1 failure, 2 invalid arguments, 3 a job waits for a person, 130 interrupted.
package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/cli"
	"github.com/posener/complete"

	"github.com/kilonova-cloud/kilonova/internal/userinfo"
	"github.com/kilonova-cloud/kilonova/version"
)

// The program's exit codes.
const (
	ExitDone        = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitWaiting     = 3 // a deployment waits for a person, a plan has changes, or a check has warnings
	ExitInterrupted = 130
)

// Env is the environment that a command runs in.
type Env struct {
	In       io.Reader
	Out, Err io.Writer
	// Terminal is set if Err is a terminal, where progress can be redrawn.
	Terminal bool
}

// definition is one command.
type definition struct {
	name     string // words separated by spaces: "host status"
	usage    string // arguments after the name: "[options] [ID]"
	synopsis string // one line
	prose    string // of the help; indented paragraphs keep their lines
	group    group  // of a command of one word
	hidden   bool
	// agent adds the general options of commands that talk to an agent.
	agent bool
	// duringOutage implies -stale, for commands about the servers themselves.
	duringOutage bool
	// anyJob adds -project, with which administrators name a job of another project.
	anyJob bool
	// output adds -json and -t.
	output   bool
	min, max int // number of arguments; max < 0 is no limit
	flags    func(*flag.FlagSet)
	required []string // flags that must be given
	// check refuses wrong flags before the login.
	check func() error
	// rawArgs passes all arguments to run without parsing flags.
	rawArgs bool
	run     func(ctx context.Context, s *session, args []string) error
	// complete predicts arguments for the shell; nil leaves that to completer.
	complete complete.Predictor
}

var registry = map[string]func() *definition{}

// register adds a command. Each run calls make again, so that runs do not share the variables that
// flags write to.
func register(make func() *definition) {
	name := make().name
	if _, taken := registry[name]; taken {
		panic("command: registered twice: " + name)
	}
	registry[name] = make
}

// session is one run of a command.
type session struct {
	Env
	general generalFlags
	output  outputFlags
	// jobProject is the flag -project of a command about a job.
	jobProject string
}

// usageError is an error in the arguments.
type usageError struct{ text string }

func (e usageError) Error() string { return e.text }

func usagef(format string, args ...any) error { return usageError{fmt.Sprintf(format, args...)} }

// usageIf returns an error in the arguments if wrong is true, else nil.
func usageIf(wrong bool, format string, args ...any) error {
	if wrong {
		return usagef(format, args...)
	}
	return nil
}

// exitError ends the program with an exit code and without a further message.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// adapter makes a definition a cli.Command.
type adapter struct {
	*definition
	ctx context.Context
	env Env
}

// Synopsis returns the description in the list of commands.
func (a *adapter) Synopsis() string { return a.synopsis }

// Run runs the command and returns the exit code.
func (a *adapter) Run(args []string) int {
	s := &session{Env: a.env}
	err := a.runWith(s, args)
	var usage usageError
	var code exitError
	switch {
	case err == nil:
		return ExitDone
	case errors.As(err, &code):
		return int(code)
	case errors.As(err, &usage):
		s.notef("%s\nFor help: kilonova %s -help", usage.text, a.name)
		return ExitUsage
	case a.ctx.Err() != nil:
		fmt.Fprintln(s.Err, "interrupted")
		return ExitInterrupted
	}
	s.notef("Error: %s", userinfo.Hide(err.Error()))
	if isUnknownRoute(err) {
		s.notef("The server does not know this request. It may be older than this command line, which is %s.",
			version.Number())
	}
	return ExitFailed
}

func (a *adapter) runWith(s *session, args []string) error {
	if a.rawArgs {
		return a.run(a.ctx, s, args)
	}
	set := a.flagSet(s)
	args, err := parseInterleaved(set, args)
	switch {
	case err != nil:
		return usagef("%v", err)
	case len(args) < a.min && a.min == a.max:
		return usagef("This command takes %s, not %d: kilonova %s %s", count(a.min, "argument"), len(args), a.name,
			a.usage)
	case len(args) < a.min:
		return usagef("This command takes at least %s, not %d: kilonova %s %s", count(a.min, "argument"), len(args),
			a.name, a.usage)
	case a.max >= 0 && len(args) > a.max:
		return usagef("This command takes at most %s, not %d: kilonova %s %s", count(a.max, "argument"), len(args),
			a.name, a.usage)
	}
	if err := cmp.Or(s.output.check(), a.checkFlags(set)); err != nil {
		return err
	}
	s.output.repeatable = listVerb.MatchString(a.name) || strings.HasSuffix(a.name, " status")
	s.general.stale = s.general.stale || a.duringOutage
	if s.general.debug {
		s.general.log = s
	}
	return a.run(a.ctx, s, args)
}

// untilHangup makes the loss of the terminal an interrupt too, except under nohup.
func untilHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// flagGiven reports whether the command line has a flag, even with its default value.
func flagGiven(set *flag.FlagSet, name string) (found bool) {
	set.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}

func (d *definition) checkFlags(set *flag.FlagSet) error {
	missing := slices.DeleteFunc(slices.Clone(d.required), func(name string) bool { return flagGiven(set, name) })
	if len(missing) > 0 {
		return usagef("missing -%s: kilonova %s %s", strings.Join(missing, " and -"), d.name, d.usage)
	}
	if d.check == nil {
		return nil
	}
	return d.check()
}

func count(n int, what string) string {
	if n == 1 {
		return "one " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// flagSet returns all flags of the command. They write to s and to the variables of the definition.
func (a *adapter) flagSet(s *session) *flag.FlagSet {
	set := flag.NewFlagSet(a.name, flag.ContinueOnError)
	if a.agent {
		s.general.register(set)
	}
	a.ownFlags(s, set)
	set.SetOutput(io.Discard)
	set.Usage = func() {}
	return set
}

// listVerb matches the names of commands that print a list.
var listVerb = regexp.MustCompile(` (list|list-peers|members|stores|rules|grants)$`)

func (a *adapter) ownFlags(s *session, set *flag.FlagSet) {
	if a.output {
		s.output.register(set)
	}
	if a.anyJob {
		set.StringVar(&s.jobProject, "project", "", "Name or id of the job's `PROJECT`; for administrators")
	}
	if a.output && listVerb.MatchString(a.name) {
		set.StringVar(&s.output.columns, "columns", "", "Print these `COLUMNS`, separated by commas: headings of the "+
			"table, or keys of -json")
	}
	if a.flags != nil {
		a.flags(set)
	}
}

// parseInterleaved parses flags before, between and after the arguments. Everything after "--" is
// an argument.
func parseInterleaved(set *flag.FlagSet, args []string) (rest []string, err error) {
	var after []string
	if i := slices.Index(args, "--"); i >= 0 {
		args, after = args[:i], args[i+1:]
	}
	for len(args) > 0 {
		if err := set.Parse(args); err != nil {
			return nil, err
		}
		if args = set.Args(); len(args) > 0 {
			rest, args = append(rest, args[0]), args[1:]
		}
	}
	return append(rest, after...), nil
}

func isBool(f *flag.Flag) bool {
	b, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

var _ cli.CommandAutocomplete = (*adapter)(nil)

func indent(text string) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i, line := range lines {
		if line != "" {
			lines[i] = "  " + line
		}
	}
	return strings.Join(lines, "\n")
}

package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/setup"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func init() {
	register(func() *definition {
		var paths []string
		return &definition{
			name: "host check", usage: "[options]", synopsis: "Test whether this machine can be a host",
			output: true,
			prose: "Tries what an agent needs of this machine: KVM, libvirt, the security module, kernel modules, " +
				"bridges, ports, the clock and disks. Prints the commands that cure each failure. Run it as root; " +
				"an agent may be running. It loads the module br_netfilter, and makes network devices for a " +
				"moment. The exit code is 1 if a failure is more than a warning.",
			flags: func(set *flag.FlagSet) {
				set.Func("config", "`PATH` of the agent's configuration file or directory. May be given several "+
					"times. Default: "+setup.Dir+", or the defaults of a host", func(path string) error {
					paths = append(paths, path)
					return nil
				})
			},
			run: func(ctx context.Context, s *session, _ []string) error { return runHostCheck(ctx, s, paths) },
		}
	})
}

// checkResult is driver.HostCheck in the output of -json.
type checkResult struct {
	Name   string         `json:"name"`
	Passed bool           `json:"passed"`
	Text   string         `json:"text"`
	Cure   string         `json:"cure"`
	Blocks driver.Ability `json:"blocks"`
}

func runHostCheck(ctx context.Context, s *session, paths []string) error {
	if runtime.GOOS == "linux" && os.Geteuid() != 0 {
		if len(paths) == 0 {
			return errors.New("only root can try what the service needs (want sudo kilonova host check)")
		}
		s.notef("Only root can try libvirt, networks and the firewall.")
	}
	if runtime.GOOS == "windows" && len(paths) == 0 {
		if err := needService(); err != nil {
			return err
		}
	}
	conf, err := configToCheck(s, paths)
	if err != nil {
		return err
	}
	return s.printChecks(ctx, conf)
}

// printChecks tests the machine and prints the results. It fails if one of them blocks something.
func (s *session) printChecks(ctx context.Context, conf *config.Config) error {
	checks := agent.HostChecks(ctx, conf)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	results := make([]checkResult, len(checks))
	for i, c := range checks {
		results[i] = checkResult(c)
	}
	if err := s.print(results, func(w io.Writer) { writeChecks(w, checks) }); err != nil {
		return err
	}
	if slices.ContainsFunc(checks, blocks) {
		return exitError(ExitFailed)
	}
	return nil
}

// blocks reports whether a check has failed and is more than a warning.
func blocks(c driver.HostCheck) bool { return !c.Passed && c.Blocks != "" }

// configToCheck loads the given configuration, or the installed one. A machine that has none yet is checked
// as `kilonova init` would configure it, but without ports.
func configToCheck(s *session, paths []string) (*config.Config, error) {
	flags := config.Flags{Paths: paths, Getenv: os.Getenv, CheckOnly: true, AnyDataDir: true}
	if len(paths) > 0 {
		return config.Load(flags)
	}
	flags.Paths = []string{setup.Dir}
	if conf, err := config.Load(flags); err == nil || setup.Configured() {
		return conf, err
	}
	s.notef("%s configures no agent yet, so this checks for a compute host.", setup.Dir)
	return setup.Preview(setup.Settings{Server: true, Client: true, Bind: "127.0.0.1"})
}

// writeChecks prints a line for each check, and the cure below each failure.
func writeChecks(w io.Writer, checks []driver.HostCheck) {
	for _, c := range checks {
		state, text := "ok", printable(c.Text)
		if blocks(c) {
			state, text = "FAILED", text+" (blocks "+printable(string(c.Blocks))+")"
		} else if !c.Passed {
			state = "warning"
		}
		_, _ = fmt.Fprintf(w, "%-7s  %-8s  %s\n", state, printable(c.Name), text)
		if !c.Passed && c.Cure != "" {
			margin := strings.Repeat(" ", 19)
			_, _ = fmt.Fprint(w, margin, "To cure it, run as ", pick(runtime.GOOS == "windows", "administrator", "root"),
				":\n", printableLines(margin+"  ", c.Cure))
		}
	}
}

// printableLines returns each line of a text as printable does, after a prefix.
func printableLines(prefix, text string) (out string) {
	for line := range strings.Lines(text) {
		out += prefix + printable(line) + "\n"
	}
	return out
}

package command

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/hashicorp/cli"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

func init() {
	register(func() *definition {
		own, flags := config.NewFlagSet()
		return &definition{
			group: groupAgent,
			name:  "agent", usage: "[options]", synopsis: "Run a server, a client or both", prose: agentProse(),
			flags: func(set *flag.FlagSet) {
				own.VisitAll(func(f *flag.Flag) { set.Var(f.Value, f.Name, f.Usage) })
			},
			run: func(ctx context.Context, s *session, _ []string) error {
				signals := make(chan os.Signal, 1)
				signal.Notify(signals, syscall.SIGHUP)
				defer signal.Stop(signals)
				conf, err := loadAgent(s, *flags)
				if err != nil {
					return err
				}
				return runAgent(ctx, s, *flags, conf, signals)
			},
		}
	})
}

func agentProse() string {
	var b strings.Builder
	b.WriteString(`Runs an agent until it is interrupted: a server (control plane), a client
(compute host), or both, depending on its configuration. -dev needs no
configuration.

The agent reads the files of -config, then the environment, then the other
flags; later values win. On SIGHUP it reads them again and applies changes of
the log level, TLS and policy files, rate limits, reserved resources, driver
settings, and the scheduler's settings. Other changes need a restart; the log
lists them. A second interrupt ends the agent at once.

Environment:

`)
	for _, v := range config.Variables {
		fmt.Fprintf(&b, "  %-20s %s\n", v.Name, v.Help)
	}
	return b.String()
}

// startAgent runs the agent and returns its exit code. Tests replace it.
var startAgent = agent.Run

func loadAgent(s *session, flags config.Flags) (*config.Config, error) {
	conf, err := config.Load(flags)
	if err != nil {
		s.notef("The configuration cannot be used:\n%s", indent(err.Error()))
		return nil, exitError(ExitUsage)
	}
	return conf, nil
}

func runAgent(ctx context.Context, s *session, flags config.Flags, conf *config.Config, hup <-chan os.Signal) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends reloads
	ui := &cli.BasicUi{Reader: s.In, Writer: s.Out, ErrorWriter: s.Err}
	if code := startAgent(ctx, conf, reloads(ctx, s, flags, conf, hup), ui); code != ExitDone {
		return exitError(code)
	}
	return nil
}

// reloads reads the configuration again at each SIGHUP and sends it to the returned channel. It
// prints the problems of an invalid one and does not send it. Its goroutine ends with ctx.
func reloads(ctx context.Context, s *session, flags config.Flags, conf *config.Config, signals <-chan os.Signal,
) <-chan *config.Config {
	out := make(chan *config.Config)
	go func() {
		for {
			select {
			case <-signals:
			case <-ctx.Done():
				return
			}
			next := reload(s, flags, conf)
			if next == nil {
				continue
			}
			select {
			case out <- next:
				conf = next
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}

func reload(s *session, flags config.Flags, conf *config.Config) *config.Config {
	next, err := config.Reload(flags, conf)
	if err != nil {
		s.notef("The changed configuration cannot be used, the agent keeps the old one:\n%s", indent(err.Error()))
		return nil
	}
	return next
}

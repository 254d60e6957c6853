package command

import (
	"context"
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

func init() {
	registerParent("config", "Check an agent's configuration", "Works with the configuration files of an agent.")
	register(func() *definition {
		return &definition{
			name: "config validate", usage: "PATH...", synopsis: "Check configuration files without starting an agent",
			min: 1, max: -1, run: runConfigValidate,
			prose: "Reads files and directories as `kilonova agent -config PATH` does, together with the " +
				"environment, and prints the problems. It also reads the certificates and the policy file, so " +
				"run it on the agent's machine and as its user. It changes nothing and starts no driver: the " +
				"settings in plugin blocks are not checked. The exit code is 1 if there is a problem.",
		}
	})
}

func runConfigValidate(_ context.Context, s *session, paths []string) error {
	conf, err := config.Load(config.Flags{Paths: paths, Getenv: os.Getenv, CheckOnly: true})
	if err == nil && conf.Server.Enabled {
		err = agent.CheckScheduler(conf.Server.Scheduler)
	}
	if err != nil {
		s.notef("The configuration cannot be used:\n%s", indent(err.Error()))
		return exitError(ExitFailed)
	}
	_, err = fmt.Fprintf(s.Out, "The configuration is valid: %s\n", joined(conf.Files))
	return err
}

package command

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/setup"
)

func init() {
	registerParent(groupAgent, "config", "Check an agent's configuration",
		"Works with the configuration files of an agent.")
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
	ofService := slices.ContainsFunc(paths, func(path string) bool { return filepath.Clean(path) == setup.Dir })
	conf, err := config.Load(config.Flags{Paths: paths, Getenv: os.Getenv, CheckOnly: true})
	if err == nil && conf.Server.Enabled {
		err = agent.CheckScheduler(conf.Server.Scheduler)
	}
	if err == nil && !conf.Insecure {
		err = conf.Unencrypted()
	}
	if err != nil {
		s.notef("The configuration cannot be used:\n%s", indent(err.Error()))
		if ofService && os.Geteuid() > 0 {
			s.notef("Before you change anything, repeat this with sudo: other users cannot see the agent's data.")
		} else if ofService && !setup.Configured() {
			s.notef("On a new machine, `kilonova init -dry-run` checks these files with those that it adds.")
		}
		return exitError(ExitFailed)
	}
	if conf.Client.Enabled {
		s.notef("Settings in plugin blocks were not checked: `kilonova driver check -config FILE DRIVER` does that.")
	}
	_, err = fmt.Fprintf(s.Out, "The configuration is valid: %s\n", joined(conf.Files))
	return err
}

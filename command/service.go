package command

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/setup"
)

func init() {
	registerParent(groupAgent, "service", "Manage the agent's service on Windows",
		"Works with the Windows service that `kilonova join` has made. Run these commands as an administrator.")
	register(func() *definition {
		f := &machineFlags{}
		return &definition{
			name: "service install", usage: "[options]", synopsis: "Install or upgrade the Windows service",
			flags: f.registerConsent, run: f.installService,
			prose: "Makes the service run this program, on a machine that has joined a cloud. It restarts the " +
				"agent if the program differs, and adds the service and firewall rules if they are missing. " +
				"Guests keep running. The command shows its changes and asks first.",
		}
	})
	register(func() *definition {
		f := &machineFlags{}
		return &definition{
			name: "service remove", usage: "[options]", synopsis: "Remove the Windows service",
			flags: f.registerConsent, run: f.removeService,
			prose: "Stops the agent, and deletes its service, firewall rules and program. Guests, configuration " +
				"and data stay, and `kilonova service install` continues with them. The command shows its " +
				"changes and asks first.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "service reload", synopsis: "Make the Windows service read its configuration",
			run:   func(context.Context, *session, []string) error { return setup.Reload() },
			prose: "Has the effect that SIGHUP has on Linux. The agent's log shows the result.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "service run", synopsis: "Run the agent as a Windows service", hidden: true,
			run:   func(ctx context.Context, _ *session, _ []string) error { return setup.Serve(ctx, serveAgent) },
			prose: "Runs the agent of this machine. Only the service manager of Windows calls it.",
		}
	})
	register(func() *definition {
		var running bool
		return &definition{
			name: "service hand-over", usage: "[options]", synopsis: "Give the server's user its files", hidden: true,
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&running, "running", false, "Only let it read the files that the configuration names")
			},
			run:   func(ctx context.Context, _ *session, _ []string) error { return setup.HandOver(ctx, running) },
			prose: "The unit kilonova-server calls it as root, before each start and reload.",
		}
	})
}

// needService fails unless this process may use the configuration of the service, and there is one.
func needService() error {
	if err := setup.Supported(); err != nil || setup.Configured() {
		return err
	}
	return fmt.Errorf("%s configures no agent (want `kilonova join` first; `kilonova driver check hyperv` tests "+
		"a new machine)", setup.Dir)
}

func (f *machineFlags) installService(ctx context.Context, s *session, _ []string) error {
	if runtime.GOOS != "windows" {
		return setup.ErrNeedsWindows
	}
	if err := needService(); err != nil {
		return err
	}
	m, steps, err := f.prepare(ctx, s)
	if err != nil {
		return err
	}
	return f.apply(ctx, s, m.Start(ctx, steps, m.Listens))
}

func (f *machineFlags) removeService(ctx context.Context, s *session, _ []string) error {
	steps, err := setup.Remove()
	if err != nil {
		return err
	}
	return f.apply(ctx, s, steps)
}

// serveAgent is a setup.Agent.
func serveAgent(ctx context.Context, reload <-chan os.Signal, bound func(pattern string)) error {
	s, flags := &session{Env: SystemEnv()}, config.Flags{Paths: []string{setup.Dir}, Getenv: os.Getenv}
	conf, err := loadAgent(s, flags)
	if err != nil {
		return err
	}
	bound(filepath.Join(conf.Client.StateDir, "plugins", "*.log"))
	return runAgent(ctx, s, flags, conf, reload)
}

package command

import (
	"context"
	"flag"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

func init() {
	register(func() *definition {
		own, flags := config.NewSimulatorFlagSet()
		var sim agent.Simulation
		own.IntVar(&sim.Hosts, "hosts", 0, "Number `N` of hosts")
		own.BoolVar(&sim.Peers, "peers", false, "Also receive the ports that other hosts have on the same networks")
		return &definition{
			name: "operator simulate", usage: "-hosts N [options]", synopsis: "Join simulated hosts to a cluster",
			prose: "Runs N hosts with the fake driver until it is interrupted, each with its own connection to the " +
				"servers. Without options they join `kilonova agent -dev -hosts 0` on this machine.\n\n" +
				"The scheduler places instances on these hosts, so use a cluster for tests only.",
			flags: func(set *flag.FlagSet) {
				own.VisitAll(func(f *flag.Flag) { set.Var(f.Value, f.Name, f.Usage) })
			},
			run: func(ctx context.Context, s *session, _ []string) error {
				if sim.Hosts < 1 || sim.Hosts > agent.MaxSimulatedHosts {
					return usagef("invalid -hosts %d (want 1 to %d)", sim.Hosts, agent.MaxSimulatedHosts)
				}
				conf, err := config.LoadSimulator(*flags)
				if err != nil {
					return usagef("The configuration cannot be used:\n%s", indent(err.Error()))
				}
				return sim.Run(ctx, conf, s.Out, s.Err)
			},
		}
	})
}

package command

import (
	"context"
	"flag"

	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

func init() {
	register(func() *definition {
		var server offlineServer
		return &definition{
			name: "operator raft recover", usage: "[options]",
			synopsis: "Make a stopped server a cluster of one",
			prose: "Use this only if the majority of the servers is lost for good. Stop all remaining servers, and " +
				"run it on one of them, with the options and as the user of its agent. At its next start that " +
				"server leads alone, and servers with empty data directories can join it. Changes that had not " +
				"reached it are lost. Never start another server with its old data afterwards. There is no " +
				"confirmation.",
			flags: server.register,
			run: func(ctx context.Context, s *session, _ []string) error {
				conf, err := server.load()
				if err != nil {
					return err
				}
				index, err := agent.RecoverRaft(ctx, conf)
				if err != nil {
					return err
				}
				s.notef("Recovered: %s (%s) is the only Raft peer, with the state of log index %d. Start its agent.",
					conf.Name, conf.RPC.Advertise, index)
				return nil
			},
		}
	})
}

// offlineServer has the flags of commands that work on the files of a stopped server.
type offlineServer struct{ flags *config.Flags }

func (o *offlineServer) register(set *flag.FlagSet) {
	var all *flag.FlagSet
	all, o.flags = config.NewFlagSet()
	for _, name := range []string{"config", "data-dir", "bind", "server", "bootstrap-expect"} {
		f := all.Lookup(name)
		set.Var(f.Value, f.Name, f.Usage)
	}
}

func (o *offlineServer) load() (*config.Config, error) {
	conf, err := config.Load(*o.flags)
	if err != nil {
		return nil, usagef("The configuration cannot be used:\n%s", indent(err.Error()))
	}
	return conf, nil
}

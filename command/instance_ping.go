package command

import (
	"context"
	"flag"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &instancePing{}
		return &definition{
			name: "instance ping", usage: "[options] [INSTANCE]", synopsis: "Show which guests answer on their ports",
			agent: true, output: true, max: 1, flags: c.flags, run: c.run,
			prose: "Has the hosts ask one guest, or all of the project, for their fixed IPs by ARP and NDP. Security " +
				"groups do not block that. A guest is alive if it answers on one port within a second.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "instance reset-network", usage: "[options] INSTANCE", synopsis: "Plug the ports of an instance anew",
			agent: true, min: 1, max: 1, run: resetNetwork,
			prose: "Has the host take the instance's ports off their bridges and connect them again. The guest keeps " +
				"running, and loses its links for 3 seconds, so that it asks DHCP again. For administrators.",
		}
	})
}

type instancePing struct{ allProjects bool }

func (c *instancePing) flags(set *flag.FlagSet) {
	set.BoolVar(&c.allProjects, "all-projects", false, "Ask the guests of all projects; for administrators")
}

func (c *instancePing) run(ctx context.Context, s *session, args []string) error {
	if c.allProjects && len(args) > 0 {
		return usagef("-all-projects conflicts with an instance")
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	all, id := make([]api.Liveness, 1), ""
	if len(args) == 0 {
		all, err = connection.native.PingAll(ctx, c.allProjects)
	} else if id, err = connection.idOf(ctx, instanceResource, args[0]); err == nil {
		all[0], err = connection.native.Ping(ctx, id)
	}
	if err != nil {
		return err
	}
	return s.print(all, func(w io.Writer) {
		rows := [][]string{{"ID", "Name", "Alive", "Project", "Problem"}}
		for _, v := range all {
			rows = append(rows, []string{v.ID, v.Name, pick(v.Alive, "yes", "no"), v.ProjectID, v.Problem})
		}
		for i := 0; i < len(rows) && !c.allProjects; i++ {
			rows[i] = slices.Delete(rows[i], 3, 4)
		}
		table(w, rows)
	})
}

func resetNetwork(ctx context.Context, s *session, args []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	id, err := connection.idOf(ctx, instanceResource, args[0])
	if err != nil {
		return err
	}
	if err = connection.native.ResetNetwork(ctx, id); err == nil {
		s.notef("Reset: the network of instance %s.", printable(args[0]))
	}
	return err
}

package command

import (
	"context"
	"flag"

	"github.com/gophercloud/gophercloud/v2"
)

func init() {
	register(func() *definition {
		c := &instanceEvacuate{}
		return &definition{
			name: "instance evacuate", usage: "[options] ID|NAME",
			synopsis: "Rebuild an instance of a lost host on another one", agent: true, output: true, min: 1,
			max:   1,
			flags: c.flags, run: c.run,
			prose: "Rebuilds an instance whose host is down on another host, with the same id and from its " +
				"image. Its old local disks stay on the lost host: see `kilonova kept-disk list`. Local disks in " +
				"Ceph keep their data. Unless the instance has the partition policy stop, run " +
				"`kilonova host fence` first, so that the guest cannot run twice. An interrupt ends only the " +
				"waiting, not the evacuation. For administrators.",
		}
	})
}

type instanceEvacuate struct {
	instanceMove
	host string
}

func (c *instanceEvacuate) flags(set *flag.FlagSet) {
	c.instanceMove.flags(set)
	set.StringVar(&c.host, "host", "", "Name of the new `HOST`. Default: the scheduler chooses")
}

func (c *instanceEvacuate) run(ctx context.Context, s *session, args []string) error {
	ask := func(ctx context.Context, compute *gophercloud.ServiceClient, id string) error {
		to := map[string]any{}
		if c.host != "" {
			to["host"] = c.host
		}
		return action(ctx, compute, id, "evacuate", to)
	}
	return c.do(ctx, s, args[0], func(context.Context, *gophercloud.ServiceClient) ([]move, error) {
		return []move{{kind: "evacuate", doing: "evacuation", ask: ask}}, nil
	})
}

package command

import (
	"context"
	"flag"
)

func init() {
	register(func() *definition {
		var force bool
		return &definition{
			name: "host delete", usage: "[options] ID|NAME", synopsis: "Remove the record of a lost host",
			agent: true, min: 1, max: 1,
			prose: "Removes the record of a compute host that does not come back, so that another host can have " +
				"its name. The host must be down or forced down, and have no instances. The beginning of an " +
				"id is enough. Certificates that name the host become invalid. There is no " +
				"confirmation. For administrators.",
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&force, "force", false, "Remove it even if its disks may still hold guests of deleted "+
					"instances")
			},
			run: func(ctx context.Context, s *session, args []string) error {
				if args[0] == "" {
					return usagef("empty id (want the id or name of a host)")
				}
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				hosts, err := client.Hosts(ctx)
				if err != nil {
					return err
				}
				host, err := chooseHost(hosts, args[0])
				if err != nil {
					return err
				}
				if err := client.DeleteHost(ctx, host.ID, force); err != nil {
					return err
				}
				s.notef("Deleted: host %s (%s).", host.Name, host.ID)
				return nil
			},
		}
	})
}

package command

import (
	"context"
	"flag"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		c := &floatingIPAttach{}
		return &definition{
			name: "floating-ip attach", usage: "[options] ADDRESS|ID INSTANCE",
			synopsis: "Lead a floating IP to an instance",
			agent:    true, output: true, min: 2, max: 2, flags: c.flags, run: c.run,
			prose: "Leads a floating IP to an instance, by name or id. If it leads to another one, it changes " +
				"over. The " +
				"instance needs an interface on a network with a router to the external network.",
		}
	})
}

type floatingIPAttach struct{ via string }

func (c *floatingIPAttach) flags(set *flag.FlagSet) {
	set.StringVar(&c.via, "interface", "", interfaceHelp)
}

func (c *floatingIPAttach) run(ctx context.Context, s *session, args []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	server, err := connection.instance(ctx, args[1])
	if err != nil {
		return err
	}
	n, err := connection.network()
	if err != nil {
		return err
	}
	floating, err := n.findFloatingIP(ctx, args[0])
	if err != nil {
		return err
	}
	port, err := n.choosePort(ctx, server.ID, c.via)
	if err != nil {
		return err
	}
	attached, err := floatingips.Update(ctx, n.ServiceClient, floating.text("id"),
		floatingips.UpdateOpts{PortID: &port}).Extract()
	if err != nil {
		return cloud.Explain(err)
	}
	return s.printFloatingIP(viewFloatingIP(attached, server.Name))
}

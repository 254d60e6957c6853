package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		c := &floatingIPCreate{}
		return &definition{
			name: "floating-ip create", usage: "[options]", synopsis: "Create a floating IP", agent: true, output: true,
			flags: c.flags, run: c.run,
			prose: "Takes a free address of an external network for the project. With -instance it leads to the " +
				"instance at once:\n\n" +
				"    ssh root@$(kilonova floating-ip create -instance web -t '{{.address}}')",
		}
	})
}

type floatingIPCreate struct{ network, instance, via string }

func (c *floatingIPCreate) flags(set *flag.FlagSet) {
	set.StringVar(&c.network, "network", "", "Name or id of the external `NETWORK`. Default: the only one")
	set.StringVar(&c.instance, "instance", "", "Attach it to this `INSTANCE`, by name or id")
	set.StringVar(&c.via, "interface", "", interfaceHelp)
}

func (c *floatingIPCreate) run(ctx context.Context, s *session, _ []string) error {
	if c.via != "" && c.instance == "" {
		return usagef("-interface needs -instance")
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	server := &servers.Server{}
	if c.instance != "" {
		if server, err = connection.instance(ctx, c.instance); err != nil {
			return err
		}
	}
	n, err := connection.network()
	if err != nil {
		return err
	}
	port := ""
	if c.instance != "" {
		if port, err = n.choosePort(ctx, server.ID, c.via); err != nil {
			return err
		}
	}
	external, err := n.externalNetwork(ctx, c.network)
	if err != nil {
		return err
	}
	made, err := floatingips.Create(ctx, n.ServiceClient, floatingips.CreateOpts{
		FloatingNetworkID: external.ID, PortID: port}).Extract()
	if port != "" && cloud.IsStatus(err, http.StatusConflict) {
		has, _ := n.floatingIPs(ctx, floatingips.ListOpts{FloatingNetworkID: external.ID, PortID: port})
		if len(has) > 0 {
			return fmt.Errorf("%s already has the floating IP %s", printable(server.Name), has[0].FloatingIP)
		}
	}
	if err != nil {
		return cloud.Explain(err)
	}
	return s.printFloatingIP(viewFloatingIP(made, server.Name))
}

func (s *session) printFloatingIP(v floatingIPView) error {
	return s.print(v, func(w io.Writer) {
		target := ""
		if v.Instance != "" {
			target = "  " + v.Instance + " (" + v.FixedAddress + ")"
		}
		_, _ = fmt.Fprintf(w, "%s  %s%s\n", v.ID, v.Address, target)
	})
}

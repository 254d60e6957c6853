package command

import (
	"context"
	"flag"
	"io"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/subnets"
)

func init() {
	registerParent(groupUse, "network", "Manage networks",
		"Manages the networks that connect instances with each other and with the outside.")
	register(func() *definition {
		var all bool
		return &definition{
			name: "network list", usage: "[options]", synopsis: "List networks", agent: true, output: true,
			flags: func(set *flag.FlagSet) { allProjectsFlag(set, networkResource, &all) },
			run: networkCommand(func(ctx context.Context, s *session, n *networkClient, _ []string) error {
				n.project = pick(all, "", n.project)
				return runNetworkList(ctx, s, n)
			}),
			prose: "Lists the networks that the project can use: its own, shared and external ones. Floating IPs " +
				"come from external networks.",
		}
	})
}

func runNetworkList(ctx context.Context, s *session, n *networkClient) error {
	all, err := n.networks(ctx, networks.ListOpts{})
	if err != nil {
		return err
	}
	subnets, err := n.subnets(ctx, subnets.ListOpts{})
	if err != nil {
		return err
	}
	views := make([]networkView, len(all))
	rows := [][]string{{"ID", "Name", "Subnets", "External", "Shared"}}
	for i := range all {
		v := all[i].view(subnets)
		views[i] = v
		rows = append(rows, []string{v.ID, v.Name, joined(v.prefixes()), yesNo(v.External), yesNo(v.Shared)})
	}
	return s.print(views, func(w io.Writer) { table(w, rows) })
}

func (v *networkView) prefixes() []string {
	var list []string
	for _, s := range v.Subnets {
		list = append(list, s.CIDR)
	}
	return list
}

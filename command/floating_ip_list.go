package command

import (
	"cmp"
	"context"
	"flag"
	"io"
	"net/url"
	"slices"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
)

func init() {
	registerParent(groupUse, "floating-ip", "Make instances reachable from outside",
		"Manages floating IPs: addresses of an external network that lead to an instance.")
	register(func() *definition {
		c := &floatingIPList{}
		return &definition{
			name: "floating-ip list", usage: "[options]", synopsis: "List floating IPs", agent: true, output: true,
			flags: c.flags, run: c.run,
			prose: "Lists the floating IPs of the project, with their port forwardings.",
		}
	})
}

type floatingIPList struct{ allProjects bool }

func (c *floatingIPList) flags(set *flag.FlagSet) {
	set.BoolVar(&c.allProjects, "all-projects", false, "List floating IPs of all projects; for administrators")
}

func (c *floatingIPList) run(ctx context.Context, s *session, _ []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	n, err := connection.network()
	if err != nil {
		return err
	}
	if c.allProjects {
		n.project = ""
	}
	all, err := floatingIPResource.list(ctx, n.service, pick(n.project == "", nil,
		url.Values{"project_id": {n.project}}), true)
	if err != nil {
		return err
	}
	used, err := connection.viewPorts(ctx, n, ports.ListOpts{ProjectID: n.project}, c.allProjects)
	if err != nil {
		return err
	}
	instances := map[string]string{}
	for _, p := range used {
		instances[p.ID] = p.Instance
	}
	views := make([]floatingIPView, len(all))
	rows := [][]string{{"ID", "Address", "Status", "Instance", "Fixed address", "Port forwardings"}}
	for i, item := range all {
		var f floatingips.FloatingIP
		forwardings, err := forwardingsOf(item)
		if err := cmp.Or(err, item.into(&f)); err != nil {
			return err
		}
		v := viewFloatingIP(&f, instances[f.PortID])
		v.Forwardings = append(v.Forwardings, forwardings...)
		var names []string
		for _, one := range forwardings {
			if name := instances[one.PortID]; name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		views[i] = v
		rows = append(rows, []string{v.ID, v.Address, v.Status, cmp.Or(v.Instance, joined(names)), v.FixedAddress,
			cellText(forwardings)})
	}
	return s.print(views, func(w io.Writer) { table(w, rows) })
}

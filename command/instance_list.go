package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		c := &instanceList{}
		return &definition{
			name: "instance list", usage: "[options]", synopsis: "List instances", agent: true, output: true,
			flags: c.flags, run: c.run,
			prose: "Lists the instances of the project, newest first. With -stale it shows the stored states " +
				"instead of the status, and -json has the fields of /v1/instances.",
		}
	})
}

var errHostFilter = errors.New("-host is only for administrators")

type instanceList struct{ options servers.ListOpts }

func (c *instanceList) flags(set *flag.FlagSet) {
	set.BoolVar(&c.options.AllTenants, "all-projects", false, "List instances of all projects; for administrators")
	set.StringVar(&c.options.Status, "status", "",
		"List only instances with this `STATUS`: ACTIVE, SHUTOFF, ERROR, ...")
	set.StringVar(&c.options.Name, "name", "", "List only instances whose names match this regular `EXPRESSION`")
	set.StringVar(&c.options.Host, "host", "", "List only instances on this `HOST`; for administrators")
}

func (c *instanceList) run(ctx context.Context, s *session, _ []string) error {
	if s.general.stale {
		return c.runStale(ctx, s)
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	compute, err := connection.compute()
	if err != nil {
		return err
	}
	pages, err := servers.List(compute, c.options).AllPages(ctx)
	if err != nil {
		return cloud.Explain(err)
	}
	all, err := servers.ExtractServers(pages)
	if err != nil {
		return err
	}
	down := c.onDownHosts(ctx, connection.native)
	views := make([]instanceView, len(all))
	rows := [][]string{{"ID", "Name", "Status", "Power", "Flavor", "Host", "Created", "Addresses"}}
	for i := range all {
		v := viewInstance(&all[i])
		if c.options.Host != "" && v.Host == "" { // the Compute API has ignored the filter
			return errHostFilter
		}
		v.Region = connection.regionOf(compute, all[i].Links)
		v.HostDown = down[v.ID]
		views[i] = v
		rows = append(rows, []string{v.ID, v.Name, v.state(), pick(v.HostDown, "UNKNOWN", v.Power), v.Flavor,
			v.Host, moment(v.Created), joined(v.markedAddresses())})
	}
	if slices.ContainsFunc(views, func(v instanceView) bool { return v.Region != "" }) {
		rows[0] = append(rows[0], "Region")
		for i, v := range views {
			rows[i+1] = append(rows[i+1], v.Region)
		}
	}
	return s.print(views, func(w io.Writer) { table(w, rows) })
}

// onDownHosts returns the ids of the instances whose hosts are down, which the Compute API hides from users.
func (c *instanceList) onDownHosts(ctx context.Context, client *api.Client) map[string]bool {
	// The list must also work with credentials that are limited to the Compute API.
	found, _ := client.Instances(ctx, api.InstanceFilter{HostDown: true, AllProjects: c.options.AllTenants})
	ids := map[string]bool{}
	for _, i := range found {
		ids[i.ID] = true
	}
	return ids
}

// runStale uses the native API, because the Compute API needs a leader.
func (c *instanceList) runStale(ctx context.Context, s *session) error {
	if c.options.Status != "" || c.options.Name != "" {
		return usagef("-stale conflicts with -status and -name (want only -host or -all-projects with it)")
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.Instances(ctx, api.InstanceFilter{Host: c.options.Host, AllProjects: c.options.AllTenants})
	if err == nil && len(all) == 0 && c.options.Host != "" { // no host matches for those who cannot see hosts
		_, err = client.Instances(ctx, api.InstanceFilter{Host: c.options.Host, AllProjects: true})
		if err != nil {
			return fmt.Errorf("%w: %w", errHostFilter, err)
		}
	}
	if err != nil {
		return err
	}
	rows := [][]string{{"ID", "Name", "State", "Task", "On partition", "Flavor", "Host"}}
	for _, i := range all {
		state := pick(i.HostDown, "unknown (host down)", i.VMState)
		rows = append(rows, []string{i.ID, i.Name, state, i.TaskState, i.OnPartition, i.Flavor.Name, i.Host})
	}
	return s.print(all, func(w io.Writer) { table(w, rows) })
}

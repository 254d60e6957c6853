package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &topCommand{}
		return &definition{
			name: "instance top", usage: "[options]", synopsis: "List the instances that use the most",
			agent: true, output: true, flags: c.instanceFlags, run: c.instances,
			prose: "Shows the last sample of CPU, memory, disk and network, which hosts take every 15 seconds. CPUs " +
				"is the number of busy processors. A dash is a value that was not measured in the last 30 seconds. On " +
				"a host with many guests, they take turns for memory, disk and network.\n\n" +
				"To find the guest that slows a host: kilonova instance top -host HOST",
		}
	})
	register(func() *definition {
		c := &topCommand{}
		return &definition{
			name: "host top", usage: "[options]", synopsis: "List the hosts that are busiest",
			agent: true, output: true, flags: c.flags, run: c.hosts,
			prose: "Shows the last sample of CPU, memory, disk and network, which hosts take every 15 seconds. CPU " +
				"and memory are sorted by the used share. For administrators.",
		}
	})
}

type topCommand struct {
	project string
	filter  api.UsageFilter
	order   api.UsageOrder
}

var topOrders = []string{"cpu", "memory", "disk", "iops", "network"}

func (c *topCommand) flags(set *flag.FlagSet) {
	set.StringVar(&c.order.Sort, "sort", "cpu", "Sort by `KEY`: "+joined(topOrders))
	set.IntVar(&c.order.Limit, "limit", 20, "Show the first `N`; 0 is all")
}

func (c *topCommand) instanceFlags(set *flag.FlagSet) {
	c.flags(set)
	set.StringVar(&c.filter.Host, "host", "", "Only instances on `HOST`, of all projects; for administrators")
	set.StringVar(&c.filter.Job, "job", "", "Only instances of `JOB`")
	set.StringVar(&c.project, "project", "", "Instances of `PROJECT`; for administrators")
	set.BoolVar(&c.filter.AllProjects, "all-projects", false, "Instances of all projects; for administrators")
}

func (c *topCommand) instances(ctx context.Context, s *session, _ []string) error {
	if c.filter.AllProjects && (c.filter.Job != "" || c.project != "") {
		return usagef("-job and -project conflict with -all-projects")
	}
	if c.filter.Host != "" && c.filter.Job == "" && c.project == "" {
		c.filter.AllProjects = true
	}
	return c.show(ctx, s, func(client *api.Client) (api.UsageList, error) {
		return client.TopInstances(ctx, c.filter, c.order)
	})
}

func (c *topCommand) hosts(ctx context.Context, s *session, _ []string) error {
	return c.show(ctx, s, func(client *api.Client) (api.UsageList, error) { return client.TopHosts(ctx, c.order) })
}

func (c *topCommand) show(ctx context.Context, s *session, read func(*api.Client) (api.UsageList, error)) error {
	if !slices.Contains(topOrders, c.order.Sort) {
		return usagef("invalid -sort %q (want one of %s)", c.order.Sort, joined(topOrders))
	}
	if c.order.Limit < 0 {
		return usagef("invalid -limit %d (want 0 or more)", c.order.Limit)
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	c.filter.ProjectID, err = connection.idOf(ctx, projectResource, c.project)
	if err != nil {
		return err
	}
	list, err := read(connection.native)
	if err != nil {
		return err
	}
	err = s.print(list.Rows, func(w io.Writer) { table(w, c.table(list.Rows)) })
	if len(list.Rows) < list.Total {
		s.notef("These are the first %d of %d. -limit 0 shows all.", len(list.Rows), list.Total)
	}
	for _, warning := range list.Warnings {
		s.notef("Warning: %s", warning)
	}
	return err
}

func (c *topCommand) table(all []api.UsageRow) [][]string {
	rows := [][]string{{"Name", "CPUs", "Memory", "Read/s", "Written/s", "IOPS", "Received/s", "Sent/s"}}
	for _, r := range all {
		cpus, iops := "-", "-"
		if r.CPUsUsed != nil {
			cpus = fmt.Sprintf("%.2f", *r.CPUsUsed)
		}
		if r.DiskReads != nil && r.DiskWrites != nil {
			iops = fmt.Sprintf("%.0f", *r.DiskReads+*r.DiskWrites)
		}
		rows = append(rows, []string{r.Name, fmt.Sprint(cpus, " of ", r.CPUs),
			measuredBytes(r.MemoryUsedBytes) + " of " + byteSize(r.MemoryBytes), measuredBytes(r.DiskReadBytes),
			measuredBytes(r.DiskWriteBytes), iops, measuredBytes(r.ReceivedBytes), measuredBytes(r.SentBytes)})
	}
	addIfAny := func(heading string, cell func(api.UsageRow) string) {
		if !slices.ContainsFunc(all, func(r api.UsageRow) bool { return cell(r) != "" }) {
			return
		}
		rows[0] = append(rows[0], heading)
		for i, r := range all {
			rows[i+1] = append(rows[i+1], cmp.Or(cell(r), "-"))
		}
	}
	addIfAny("Job", func(r api.UsageRow) string { return r.Job })
	addIfAny("Host", func(r api.UsageRow) string { return pick(c.filter.Host == "", r.Host, "") })
	// Other commands find the instance of another project only by its id.
	addIfAny("ID", func(r api.UsageRow) string { return pick(c.filter.AllProjects || c.project != "", r.ID, "") })
	addIfAny("Counts", func(r api.UsageRow) string { return pick(r.GuestsOnly, "guests only", "") })
	return rows
}

func measuredBytes(n *float64) string {
	if n == nil {
		return "-"
	}
	return byteSize(int64(*n))
}

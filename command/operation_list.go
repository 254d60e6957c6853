package command

import (
	"context"
	"flag"
	"io"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupUse, "operation", "Show and cancel operations on instances",
		"Shows and cancels operations: the durable records of changes to instances, step by step.")
	register(func() *definition {
		c := &operationList{}
		return &definition{
			name: "operation list", usage: "[options]", synopsis: "List operations", agent: true, output: true,
			flags: c.flags, run: c.run,
			prose: "Lists operations, newest first: the running ones, and those that finished recently.",
		}
	})
}

type operationList struct{ filter api.OperationFilter }

func (c *operationList) flags(set *flag.FlagSet) {
	set.StringVar(&c.filter.InstanceID, "instance", "", "List only operations of the `INSTANCE` with this id or name")
	set.StringVar(&c.filter.Kind, "kind", "", "List only operations of this `KIND`, for example create")
	set.StringVar(&c.filter.Host, "host", "", "List only operations with a step on this `HOST`, of all projects; "+
		"for administrators")
	set.IntVar(&c.filter.Limit, "limit", 50, "List at most `N` operations; 0 lists all")
	set.BoolVar(&c.filter.Failed, "failed", false, "List only failed operations")
	set.BoolVar(&c.filter.Active, "running", false, "List only running operations")
	set.BoolVar(&c.filter.AllProjects, "all-projects", false, "List operations of all projects; for administrators")
}

func (c *operationList) run(ctx context.Context, s *session, _ []string) error {
	switch {
	case c.filter.Limit < 0:
		return usagef("invalid -limit %d (want 0 or more)", c.filter.Limit)
	case c.filter.Failed && c.filter.Active:
		return usagef("-failed conflicts with -running (want only one of them)")
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	filter, err := c.resolve(ctx, connection)
	if err != nil {
		return err
	}
	operations, err := connection.native.Operations(ctx, filter)
	if err != nil {
		return err
	}
	if limit := c.filter.Limit; limit > 0 && len(operations) > limit {
		operations = operations[:limit]
		defer s.notef("These are the newest %d; -limit=0 lists all.", limit)
	}
	return s.print(operations, func(w io.Writer) {
		rows := [][]string{{"ID", "Instance", "Kind", "Status", "Step", "Attempt", "Created", "Took", "Error"}}
		name := instanceNames(ctx, connection.native)
		for _, o := range operations {
			o.InstanceID = name(o.InstanceID)
			rows = append(rows, operationRow(&o, time.Now()))
		}
		table(w, rows)
	})
}

// resolve returns the filter with ids instead of names. It asks for one operation more than the
// limit, which shows whether the list is complete.
func (c *operationList) resolve(ctx context.Context, connection *connection) (api.OperationFilter, error) {
	f := c.filter
	if f.Limit > 0 {
		f.Limit++
	}
	if f.Host != "" {
		host, err := connection.findHost(ctx, f.Host)
		if err != nil {
			return f, err
		}
		f.Host, f.AllProjects = host.ID, true
	}
	if f.InstanceID == "" || len(f.InstanceID) == uuidLength { // an id also finds a deleted instance
		return f, connection.enterRegionOf(ctx, f.InstanceID)
	}
	server, err := connection.instance(ctx, f.InstanceID)
	if err == nil {
		f.InstanceID = server.ID
	}
	return f, err
}

func operationRow(o *api.Operation, now time.Time) []string {
	end := now
	if !o.FinishedAt.IsZero() {
		end = o.FinishedAt.Time
	}
	return []string{shortID(o.ID), o.InstanceID, o.Kind, o.Status, o.Step, number(o.Attempt), moment(o.CreatedAt.Time),
		span(end.Sub(o.CreatedAt.Time)), o.Error}
}

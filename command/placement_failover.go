package command

import (
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		var by string
		return &definition{
			name: "placement failover", usage: "[options]", agent: true, output: true,
			synopsis: "Check that the instances of each host or zone could be evacuated",
			flags: func(set *flag.FlagSet) {
				set.StringVar(&by, "by", "host", "`DOMAIN` that fails: host or zone")
			},
			run: func(ctx context.Context, s *session, _ []string) error { return runFailover(ctx, s, by) },
			prose: "Simulates the loss of each host or zone in turn, the fullest first, and evacuates its " +
				"instances. The exit code is 1 unless all are movable. For administrators.",
		}
	})
}

func runFailover(ctx context.Context, s *session, by string) error {
	if by != "host" && by != "zone" {
		return usagef("invalid -by %q (want host or zone)", by)
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	report, err := client.Failover(ctx, by)
	if err != nil {
		return err
	}
	s.notePartial(report.Partial, "the emptier "+by+"s are missing")
	return failUnless(report.Survives, s.print(report, func(w io.Writer) { printFailover(w, &report) }))
}

// listedInstances is the number of instances that the text of a report names.
const listedInstances = 30

func printFailover(w io.Writer, report *api.Failover) {
	heading := pick(report.By == "zone", "Zone", "Host")
	rows := [][]string{{heading, "Movable", "No room", "Data unreachable", "Blocked", "Need fencing", "Lose disks"}}
	stuck := [][]string{{heading, "Instance", "Name", "Verdict", "Filter", "Reason"}}
	for _, d := range report.Domains {
		rows = append(rows, []string{d.Name, fmt.Sprint(d.Movable), fmt.Sprint(d.NoRoom), fmt.Sprint(d.DataUnreachable),
			fmt.Sprint(d.Blocked), fmt.Sprint(d.NeedFencing), fmt.Sprint(d.LoseDisks)})
		for _, i := range d.Instances {
			if i.Verdict != "movable" || i.Reason != "" {
				stuck = append(stuck, []string{d.Name, shortID(i.ID), i.Name, i.Verdict, i.Filter, i.Reason})
			}
		}
	}
	if table(w, rows); len(stuck) > 1 {
		_, _ = fmt.Fprintln(w)
		table(w, stuck[:min(len(stuck), 1+listedInstances)])
	}
	if more := len(stuck) - 1 - listedInstances; more > 0 {
		_, _ = fmt.Fprintf(w, "and %d more; -json lists all\n", more)
	}
}

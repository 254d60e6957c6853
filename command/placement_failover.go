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
				"instances. It also says which of them the cluster would start elsewhere by itself once the host is " +
				"fenced. The exit code is 1 unless all are movable. For administrators.",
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
	rows := [][]string{{heading, "Movable", "No room", "Data unreachable", "Blocked", "Need fencing", "Lose disks",
		"Come back"}}
	waiting := [][]string{{heading, "Instance", "Name", "Does not come back, because"}}
	stuck := [][]string{{heading, "Instance", "Name", "Verdict", "Filter", "Reason"}}
	for _, d := range report.Domains {
		restarts := 0
		for _, i := range d.Instances {
			if i.Verdict != "movable" || i.Reason != "" {
				stuck = append(stuck, []string{d.Name, shortID(i.ID), i.Name, i.Verdict, i.Filter, i.Reason})
			} else if i.Restart.Reason != "" {
				waiting = append(waiting, []string{d.Name, shortID(i.ID), i.Name, i.Restart.Reason})
			}
			restarts += pick(i.Restart.Restarts, 1, 0)
		}
		rows = append(rows, []string{d.Name, fmt.Sprint(d.Movable), fmt.Sprint(d.NoRoom), fmt.Sprint(d.DataUnreachable),
			fmt.Sprint(d.Blocked), fmt.Sprint(d.NeedFencing), fmt.Sprint(d.LoseDisks), fmt.Sprint(restarts)})
	}
	table(w, rows)
	printInstances(w, stuck)
	printInstances(w, waiting)
}

// printInstances prints the first rows of a table, unless it has only its heading.
func printInstances(w io.Writer, rows [][]string) {
	if len(rows) > 1 {
		_, _ = fmt.Fprintln(w)
		table(w, rows[:min(len(rows), 1+listedInstances)])
	}
	if more := len(rows) - 1 - listedInstances; more > 0 {
		_, _ = fmt.Fprintf(w, "and %d more; -json lists all\n", more)
	}
}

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
		var filter api.CapacityFilter
		return &definition{
			name: "placement capacity", usage: "[options]", synopsis: "Count the instances that still fit",
			agent: true, output: true,
			flags: func(set *flag.FlagSet) {
				set.StringVar(&filter.Zone, "zone", "", "Count only in the availability zone `NAME`")
				set.StringVar(&filter.Project, "project", "", "Count with the flavors, quota and hosts of `PROJECT`")
			},
			run: func(ctx context.Context, s *session, _ []string) error { return runCapacity(ctx, s, filter) },
			prose: "Shows for each flavor and zone how many more instances fit, and what ends first. Each row " +
				"assumes that nothing else is created. For administrators.",
		}
	})
}

func runCapacity(ctx context.Context, s *session, filter api.CapacityFilter) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	capacity, err := client.Capacity(ctx, filter)
	if err != nil {
		return err
	}
	s.notePartial(capacity.Partial, "some counts are too low")
	rows := [][]string{{"Flavor", "Zone", "Fit", "Ends first"}}
	for _, f := range capacity.Flavors {
		rows = append(rows, []string{f.Flavor, f.Zone, fmt.Sprint(pick(f.Partial, "at least ", ""), f.Count), f.Limit})
	}
	return s.print(capacity, func(w io.Writer) { table(w, rows) })
}

package command

import (
	"context"
	"flag"
	"fmt"
	"io"
)

func init() {
	register(func() *definition {
		c := &jobList{}
		return &definition{
			name: "job list", usage: "[options]", synopsis: "List jobs", agent: true, output: true, flags: c.flags,
			run: c.run, prose: "Lists the jobs of the project, with the states of their slots.",
		}
	})
}

type jobList struct{ allProjects bool }

func (c *jobList) flags(set *flag.FlagSet) {
	set.BoolVar(&c.allProjects, "all-projects", false, "List jobs of all projects; for administrators")
}

func (c *jobList) run(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.Jobs(ctx, c.allProjects)
	if err != nil {
		return err
	}
	rows := [][]string{{"Name", "Type", "Version", "Status", "Slots", "Project"}}
	for i := range all {
		j := &all[i]
		rows = append(rows, []string{j.Name, j.Type, fmt.Sprint(j.Version), j.Status, slotCounts(j), j.ProjectID})
	}
	for i := 0; i < len(rows) && !c.allProjects; i++ {
		rows[i] = rows[i][:5]
	}
	return s.print(all, func(w io.Writer) { table(w, rows) })
}

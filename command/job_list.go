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
		c := &jobList{}
		return &definition{
			name: "job list", usage: "[options]", synopsis: "List jobs", agent: true, output: true, flags: c.flags,
			run: c.run, prose: "Lists the jobs of the project, with the states of their slots and their last results.",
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
	rows := [][]string{{"Name", "Type", "Version", "Status", "Slots", "Last result", "Project"}}
	for i := range all {
		j := &all[i]
		rows = append(rows, []string{j.Name, j.Type, fmt.Sprint(j.Version), jobState(j), slotCounts(j), lastResult(j),
			j.ProjectID})
	}
	for i := 0; i < len(rows) && !c.allProjects; i++ {
		rows[i] = rows[i][:6]
	}
	return s.print(all, func(w io.Writer) { table(w, rows) })
}

// lastResult says how the newest run or deployment of a job has ended.
func lastResult(j *api.Job) string {
	switch d := j.Deployment; {
	case j.Run != nil:
		return fmt.Sprint("run ", j.Run.Number, " ", j.Run.Status)
	case d == nil:
		return ""
	case d.Reverts:
		return fmt.Sprint("version ", d.Version-1, " failed, revert ", d.Status)
	}
	return "deployment " + j.Deployment.Status
}

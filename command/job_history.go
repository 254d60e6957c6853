package command

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "job history", usage: "[options] JOB", synopsis: "List the versions and runs of a job", agent: true,
			anyJob: true, output: true, min: 1, max: 1, run: runJobHistory,
			prose: "Lists the versions that a job keeps, with their deployments and changes, and the runs of a " +
				"batch job.",
		}
	})
}

// jobHistory is the result of job history.
type jobHistory struct {
	Versions    []api.JobVersion `json:"versions"`
	Deployments []api.Deployment `json:"deployments"`
	Runs        []api.Run        `json:"runs"`
}

func runJobHistory(ctx context.Context, s *session, args []string) error {
	client, err := s.jobClient(ctx, args[0])
	if err != nil {
		return err
	}
	var h jobHistory
	if h.Versions, err = client.JobVersions(ctx, args[0]); err != nil {
		return err
	}
	if h.Deployments, err = client.JobDeployments(ctx, args[0]); err != nil {
		return err
	}
	if h.Runs, err = client.JobRuns(ctx, args[0]); err != nil {
		return err
	}
	return s.print(h, h.write)
}

func (h jobHistory) write(w io.Writer) {
	for _, v := range slices.Backward(h.Versions) {
		line := fmt.Sprintf("Version %d  %s", v.Version, moment(v.CreatedAt.Time))
		if v.CopyOf > 0 {
			line += fmt.Sprint("  copy of ", v.CopyOf)
		}
		for _, d := range h.Deployments {
			if d.Version == v.Version {
				line += "  " + deploymentText(&d)
			}
		}
		_, _ = fmt.Fprintln(w, printable(line))
		for _, c := range v.Changes {
			writeChange(w, "  ", c)
		}
	}
	rows := [][]string{{"Run", "Version", "Status", "Started", "Ended"}}
	for _, r := range slices.Backward(h.Runs) {
		rows = append(rows, []string{fmt.Sprint(r.Number), fmt.Sprint(r.Version), r.Status, moment(r.CreatedAt.Time),
			moment(r.EndedAt.Time)})
	}
	if len(h.Runs) > 0 {
		_, _ = fmt.Fprintln(w)
		table(w, rows)
	}
}

func deploymentText(d *api.Deployment) string {
	return d.Status + pick(d.Reason == "", "", ": "+d.Reason)
}

package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &cloudStatus{}
		return &definition{
			name: "status", usage: "[options]", synopsis: "List the problems of the cloud, or of your project",
			group: groupUse, agent: true, output: true, duringOutage: true, flags: c.flags, run: c.run,
			prose: "Lists what is wrong, since when, and the command to run next. The exit code is 0 if all is " +
				"well, and 1 if there is a problem or the cloud does not answer. Administrators see the whole " +
				"region, also while it has no leader. Other users see their project. The manual's page Problems " +
				"has the cure for each kind.",
		}
	})
}

type cloudStatus struct {
	project string
}

func (c *cloudStatus) flags(set *flag.FlagSet) {
	set.StringVar(&c.project, "project", "", "List only the problems of this `PROJECT`; for administrators")
}

func (c *cloudStatus) run(ctx context.Context, s *session, _ []string) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	project, err := conn.idOf(ctx, projectResource, c.project)
	if err != nil {
		return err
	}
	list, err := conn.native.Problems(ctx, project)
	if err != nil {
		return err
	}
	if err := s.print(list, func(w io.Writer) { printProblems(w, list) }); err != nil {
		return err
	}
	if len(list.Problems) > 0 {
		return exitError(1)
	}
	return nil
}

func printProblems(w io.Writer, list *api.ProblemList) {
	if len(list.Problems) == 0 {
		_, _ = fmt.Fprintln(w, "All is well.")
		return
	}
	var paragraphs []string
	listed := map[string]int{}
	for i, p := range list.Problems {
		head := strings.ToUpper(p.Severity) + " " + p.Kind
		if p.ProjectID != "" {
			head += " in project " + cmp.Or(p.ProjectName, p.ProjectID)
		}
		paragraphs = append(paragraphs, fmt.Sprintf("%s, since %s\n  %s\n  Next: %s", printable(head),
			moment(p.Since.Time), printable(p.What), printable(p.Next)))
		listed[p.Kind]++
		lastOfKind := i+1 == len(list.Problems) || list.Problems[i+1].Kind != p.Kind
		if rest := list.Counts[p.Kind] - listed[p.Kind]; lastOfKind && rest > 0 {
			paragraphs = append(paragraphs, fmt.Sprintf("... and %d more of the kind %s", rest, printable(p.Kind)))
		}
	}
	_, _ = fmt.Fprintln(w, strings.Join(paragraphs, "\n\n"))
}

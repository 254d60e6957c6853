package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/posener/complete"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/termtext"
)

func init() {
	register(func() *definition {
		c := &jobPlan{}
		return &definition{
			name: "job plan", usage: "[options] FILE", synopsis: "Show what a job file would change", agent: true,
			output: true, min: 1, max: 1, flags: c.flags, run: c.run, complete: complete.PredictFiles("*"),
			prose: "Shows what `kilonova job run` would do, and whether that fits on the hosts and in the quotas; " +
				"- is stdin. It changes and reserves nothing. The exit code is 1 if it does not fit. " +
				"A job with a block multiregion is planned in all its regions, or in that of -region.",
		}
	})
}

type jobPlan struct {
	file     jobFile
	exitCode bool
}

func (c *jobPlan) flags(set *flag.FlagSet) {
	c.file.flags(set)
	set.BoolVar(&c.exitCode, "exit-code", false, "Exit with 3 if something would change")
}

func (c *jobPlan) run(ctx context.Context, s *session, args []string) error {
	f, err := c.file.readChecked(s, args[0], false)
	if err != nil {
		return err
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if f.Rollout != nil {
		return c.planRegions(ctx, s, client, f)
	}
	p, err := client.PlanJob(ctx, &f.Spec)
	if err != nil {
		return s.refusal(f, err)
	}
	switch err := s.print(p, func(w io.Writer) { writeJobPlan(w, &p) }); {
	case err != nil:
		return err
	case !p.Fits:
		return exitError(ExitFailed)
	case p.Changed && c.exitCode:
		return exitError(ExitWaiting)
	}
	return nil
}

func writeJobPlan(w io.Writer, p *api.JobPlan) {
	say := func(format string, args ...any) { _, _ = fmt.Fprintln(w, printable(fmt.Sprintf(format, args...))) }
	for _, c := range p.Changes {
		writeChange(w, "", c)
	}
	for _, id := range p.Copies {
		say("+ image %s, as a copy", id)
	}
	var sum api.GroupPlan
	for _, g := range p.Groups {
		sum = api.GroupPlan{Create: sum.Create + g.Create, InPlace: sum.InPlace + g.InPlace,
			Resize:  sum.Resize + g.Resize,
			Rebuild: sum.Rebuild + g.Rebuild, Replace: sum.Replace + g.Replace, Remove: sum.Remove + g.Remove,
			Extra: sum.Extra + g.Extra}
		if g.Drifted > 0 {
			say("~ %s  %s drifted", g.Name, count(g.Drifted, "slot"))
		}
		for _, gain := range g.Gains {
			say("+ %s  %s", g.Name, gain)
		}
		for _, loss := range g.Losses {
			say("- %s  %s", g.Name, loss)
		}
		if g.Unplaced > 0 {
			say("! %s  no room for %d: %s", g.Name, g.Unplaced, g.Reason)
		}
		var hosts []string
		for _, name := range slices.Sorted(maps.Keys(g.Hosts)) {
			hosts = append(hosts, fmt.Sprint(name, " ", g.Hosts[name]))
		}
		if len(hosts) > 10 {
			hosts = append(hosts[:10], fmt.Sprint("and ", len(hosts)-10, " more"))
		}
		if hosts != nil {
			say("  %s  on %s", g.Name, joined(hosts))
		}
	}
	if p.QuotaError != "" {
		say("! %s", p.QuotaError)
	}
	var work []string
	for i, n := range []int{sum.Create, sum.InPlace, sum.Resize, sum.Rebuild, sum.Replace, sum.Remove, sum.Extra} {
		if n > 0 {
			work = append(work, fmt.Sprint(n, " ",
				[]string{"to create", "to change in place", "to resize", "to rebuild",
					"to replace", "to remove", "extra"}[i]))
		}
	}
	fit := pick(p.Fits, "All fit", pick(p.Partial, "The time ran out before all had a host", "It does not fit"))
	if work == nil && p.Fits {
		say("%s", pick(p.Changed, "No instance changes.", "Nothing changes."))
	} else {
		say("%s. %s. Peak: %d%s instances.", cmp.Or(joined(work), "No instance changes"), fit, p.PeakInstances,
			pick(p.InstanceQuota < 0, "", fmt.Sprint(" of ", p.InstanceQuota)))
	}
	say("Check index: %s", p.CheckIndex)
}

// writeChange prints a difference between two job files, with its changed lines.
func writeChange(w io.Writer, indent string, c api.JobChange) {
	_, _ = fmt.Fprintln(w, indent+printable(changeLine(c)))
	for line := range strings.Lines(c.Diff) {
		_, _ = fmt.Fprintf(w, "%s    %c %s", indent, line[0], termtext.Clean(line[1:]))
	}
}

// changeLine describes a difference between two job files.
func changeLine(c api.JobChange) string {
	effect := map[string]string{"in-place": " (in place)", "resize": " (resize, or else replace)",
		"rebuild": " (rebuild; local disks are lost)", "replace": " (replace; local disks are lost)"}[c.Class]
	sign, name := pick(c.Old == "", "+", pick(c.New == "", "-", "~")), cmp.Or(c.Group, "job")
	switch {
	case c.Attribute == "":
		return sign + " " + name
	case sign == "~" && c.Diff == "":
		return fmt.Sprintf("~ %s  %s: %s => %s%s", name, c.Attribute, c.Old, c.New, effect)
	case strings.HasSuffix(c.Attribute, `"`) || c.Diff != "": // a whole block, or lines follow
		return fmt.Sprintf("%s %s  %s%s", sign, name, c.Attribute, effect)
	}
	return fmt.Sprintf("%s %s  %s: %s%s", sign, name, c.Attribute, c.Old+c.New, effect)
}

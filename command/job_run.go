package command

import (
	"context"
	"flag"
	"regexp"
	"strings"

	"github.com/posener/complete"
)

func init() {
	register(func() *definition {
		c := &jobRun{}
		return &definition{
			name: "job run", usage: "[options] FILE", synopsis: "Submit a job file", agent: true, output: true,
			min: 1, max: 1, flags: c.flags, run: c.run, complete: complete.PredictFiles("*"),
			prose: "Creates or changes a job, or continues a stopped one; - is stdin. The job then acts as you. " +
				"It also corrects slots that have drifted, and tries a failed deployment again. " +
				"A job with a block multiregion goes to all its regions; -region chooses only the one that leads " +
				"the rollout. " + followProse,
		}
	})
}

type jobRun struct {
	file       jobFile
	follower   follower
	output     bool
	checkIndex string
}

func (c *jobRun) flags(set *flag.FlagSet) {
	c.file.flags(set)
	c.follower.flags(set)
	set.BoolVar(&c.output, "output", false, "Submit nothing: print the JSON that would be sent")
	set.StringVar(&c.checkIndex, "check-index", "",
		"Submit only if a plan would still have this `INDEX`; 0 wants a new job")
}

func (c *jobRun) run(ctx context.Context, s *session, args []string) error {
	if !regexp.MustCompile(`^(0|\d+:[0-9a-f]{8}(,\d+:[0-9a-f]{8})*)?$`).MatchString(c.checkIndex) {
		return usagef("invalid check index %q (want that of `kilonova job plan`, or 0)", c.checkIndex)
	}
	f, err := c.file.readChecked(s, args[0], c.output)
	if err != nil {
		return err
	}
	if f.Rollout != nil {
		return c.runRegions(ctx, s, f)
	} else if strings.Contains(c.checkIndex, ",") {
		return usagef("the check index is that of several regions (want that of `kilonova job plan` for this file)")
	}
	if c.output {
		s.output.json = s.output.parsed == nil
		return s.print(f.Spec, nil)
	}
	if err := c.follower.open(ctx, s, f.Spec.Name); err != nil {
		return err
	}
	j, err := c.follower.client.RunPlannedJob(ctx, &f.Spec, c.checkIndex)
	if err == nil && j.Run != nil {
		return c.follower.followRun(ctx, *j.Run)
	}
	c.follower.detach = c.follower.detach || j.Type == "batch"
	return c.follower.follow(ctx, j, s.refusal(f, err))
}

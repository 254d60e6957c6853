package command

import (
	"context"
	"flag"
	"io"
	"strconv"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &jobRevert{}
		return &definition{
			name: "job revert", usage: "[options] JOB [VERSION]", synopsis: "Go back to an earlier version",
			agent:  true,
			output: true, min: 1, max: 2, flags: c.flags, run: c.run,
			prose: "Submits a copy of a version, by default of the newest stable one before the present one. The job " +
				"then acts as you. It can rebuild instances, which erases their local disks: see the plan with " +
				"-dry-run. " + followProse,
		}
	})
}

type jobRevert struct {
	follower
	dryRun     bool
	checkIndex string
}

func (c *jobRevert) flags(set *flag.FlagSet) {
	c.follower.flags(set)
	set.BoolVar(&c.dryRun, "dry-run", false, "Only show the plan")
	set.StringVar(&c.checkIndex, "check-index", "", "Revert only if the plan still has this check `INDEX`")
}

// versionArgument returns the version that follows the name of a job, or 0.
func versionArgument(args []string) (uint64, error) {
	if len(args) < 2 {
		return 0, nil
	}
	n, err := strconv.ParseUint(args[1], 10, 63)
	if err != nil || n == 0 {
		return 0, usagef("invalid version %q (want one of `kilonova job history`)", args[1])
	}
	return n, nil
}

func (c *jobRevert) run(ctx context.Context, s *session, args []string) error {
	version, err := versionArgument(args)
	if err != nil {
		return err
	}
	if c.dryRun && c.checkIndex != "" {
		return usagef("give either -dry-run or -check-index")
	}
	if err := c.open(ctx, s, args[0]); err != nil {
		return err
	}
	if c.dryRun {
		p, err := c.client.PlanJobRevert(ctx, args[0], version)
		if err != nil {
			return err
		}
		return s.print(p, func(w io.Writer) { writeJobPlan(w, &p) })
	}
	j, err := c.client.RevertJob(ctx, args[0], api.RevertRequest{Version: version, CheckIndex: c.checkIndex})
	return c.follow(ctx, j, err)
}

package command

import (
	"context"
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
				"then acts as you. " + followProse,
		}
	})
}

type jobRevert struct{ follower }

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
	if err := c.open(ctx, s, args[0]); err != nil {
		return err
	}
	j, err := c.client.RevertJob(ctx, args[0], api.RevertRequest{Version: version})
	return c.follow(ctx, j, err)
}

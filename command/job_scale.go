package command

import (
	"context"
	"strconv"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &jobScale{}
		return &definition{
			name: "job scale", usage: "[options] JOB [GROUP] COUNT", synopsis: "Set the count of a group", agent: true,
			output: true, min: 2, max: 3, flags: c.flags, run: c.run,
			prose: "Adds slots, or removes those with the highest indexes with their instances and ports; their " +
				"volumes stay for later. A job with one group needs no GROUP. The count stays until that in the " +
				"job's " +
				"file changes. " + followProse,
		}
	})
}

type jobScale struct{ follower }

func (c *jobScale) run(ctx context.Context, s *session, args []string) error {
	count, err := strconv.Atoi(args[len(args)-1])
	if err != nil || count < 0 {
		return usagef("invalid count %q (want a number from 0)", args[len(args)-1])
	}
	request := api.ScaleRequest{Count: count}
	if len(args) == 3 {
		request.Group = args[1]
	}
	if err := c.open(ctx, s, args[0]); err != nil {
		return err
	}
	j, err := c.client.ScaleJob(ctx, args[0], request)
	return c.follow(ctx, j, err)
}

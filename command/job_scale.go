package command

import (
	"context"
	"flag"
	"strconv"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &jobScale{}
		return &definition{
			name: "job scale", usage: "[options] JOB [GROUP] COUNT", synopsis: "Set the count of a group", agent: true,
			output: true, min: 2, max: 3, flags: c.flags, run: c.run,
			prose: "Adds slots, or removes those with the highest indexes with their instances and ports. A job with " +
				"one group needs no GROUP. The count stays until that in the job's file changes. " + followProse,
		}
	})
}

type jobScale struct{ detach bool }

func (c *jobScale) flags(set *flag.FlagSet) {
	set.BoolVar(&c.detach, "detach", false, "Do not wait for the slots")
}

func (c *jobScale) run(ctx context.Context, s *session, args []string) error {
	count, err := strconv.Atoi(args[len(args)-1])
	if err != nil || count < 0 {
		return usagef("invalid count %q (want a number from 0)", args[len(args)-1])
	}
	request := api.ScaleRequest{Count: count}
	if len(args) == 3 {
		request.Group = args[1]
	}
	client, err := s.jobClient(ctx, args[0])
	if err != nil {
		return err
	}
	j, err := client.ScaleJob(ctx, args[0], request)
	if err != nil {
		return err
	}
	return s.followJob(ctx, client, j, c.detach)
}

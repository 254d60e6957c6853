package command

import (
	"context"
	"flag"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &jobRestart{}
		return &definition{
			name: "job restart", usage: "[options] JOB [SLOT]", synopsis: "Reboot or replace the instances of a job",
			agent: true, output: true, min: 1, max: 2, flags: c.flags, run: c.run,
			prose: "Reboots the guest of one slot or of all, within the budgets of their groups. " + followProse,
		}
	})
}

type jobRestart struct {
	follower
	request api.RestartRequest
}

func (c *jobRestart) flags(set *flag.FlagSet) {
	c.follower.flags(set)
	set.BoolVar(&c.request.Replace, "replace", false, "Give the slots new instances, which loses their local disks")
	set.BoolVar(&c.request.NewVolumes, "new-volumes", false,
		"Restart only slots whose volumes are missing, with new instances and empty volumes")
}

func (c *jobRestart) run(ctx context.Context, s *session, args []string) error {
	if err := c.open(ctx, s, args[0]); err != nil {
		return err
	}
	c.request.Slot = append(args, "")[1]
	j, err := c.client.RestartJob(ctx, args[0], c.request)
	return c.follow(ctx, j, err)
}

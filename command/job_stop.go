package command

import (
	"context"
	"flag"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &jobStop{}
		return &definition{
			name: "job stop", usage: "[options] JOB", synopsis: "Delete the instances of a job", agent: true,
			output: true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Deletes the instances of a job with their disks. The slots keep their addresses for the next " +
				"`kilonova job run`. " + followProse,
		}
	})
}

type jobStop struct {
	api.StopOptions
	detach bool
}

func (c *jobStop) flags(set *flag.FlagSet) {
	set.BoolVar(&c.Purge, "purge", false, "Also delete the ports and the job itself")
	set.BoolVar(&c.detach, "detach", false, "Do not wait for the slots")
}

func (c *jobStop) run(ctx context.Context, s *session, args []string) error {
	client, err := s.jobClient(ctx, args[0])
	if err != nil {
		return err
	}
	if err := client.StopJob(ctx, args[0], c.StopOptions); err != nil {
		return err
	}
	j, err := client.Job(ctx, args[0])
	if api.IsStatus(err, http.StatusNotFound) {
		s.notef("The job %s is gone.", args[0])
		return nil
	}
	if err != nil {
		return err
	}
	return s.followJob(ctx, client, j, c.detach)
}

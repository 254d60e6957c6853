package command

import (
	"context"
	"flag"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &jobStop{}
		return &definition{
			name: "job stop", usage: "[options] JOB", synopsis: "Delete the instances of a job", agent: true,
			anyJob: true, output: true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Shuts the guests of a job down, deletes its instances with their local disks, and cancels its " +
				"runs. The slots keep their addresses and volumes for the next `kilonova job run`. Root volumes stay " +
				"in `kilonova kept-disk list`. " + regionsProse + " " + followProse,
		}
	})
}

type jobStop struct {
	follower
	options api.StopOptions
}

func (c *jobStop) flags(set *flag.FlagSet) {
	c.follower.flags(set)
	set.BoolVar(&c.options.Purge, "purge", false,
		"Also delete the ports, floating IPs and balancers, and the job itself")
	set.BoolVar(&c.options.Volumes, "volumes", false, "With -purge, also delete the volumes of the slots, and root volumes")
}

func (c *jobStop) run(ctx context.Context, s *session, args []string) error {
	if c.options.Volumes && !c.options.Purge {
		return usagef("-volumes needs -purge")
	}
	if err := c.open(ctx, s, args[0]); err != nil {
		return err
	}
	if all, err := s.findRegionalJobs(ctx, c.client, args[0]); err != nil {
		return err
	} else if all != nil {
		return all.stop(ctx, c.options, c.detach)
	}
	slots, err := c.client.JobSlots(ctx, args[0])
	if err == nil {
		err = c.client.StopJob(ctx, args[0], c.options)
	}
	if err != nil {
		return err
	}
	if c.options.Purge && !c.options.Volumes &&
		slices.ContainsFunc(slots, func(x api.Slot) bool { return len(x.Volumes) > 0 }) {
		s.notef("The volumes of the slots stay in `kilonova volume list`. No job uses them again.")
	}
	defer c.noteKeptDisks(ctx, s, args[0])
	j, err := c.client.Job(ctx, args[0])
	if api.IsStatus(err, http.StatusNotFound) {
		s.notef("The job %s is gone.", args[0])
		return nil
	}
	return c.follow(ctx, j, err)
}

// noteKeptDisks says what a stop has left. A purge, too, leaves root volumes that have snapshots.
func (c *jobStop) noteKeptDisks(ctx context.Context, s *session, job string) {
	all, _ := c.client.KeptDisks(ctx, false) // the stop has succeeded or failed without this
	left := slices.DeleteFunc(all, func(d api.KeptDisk) bool { return d.Job != job || d.Status == "deleting" })
	if len(left) > 0 && !c.detach {
		s.notef("Disks of the job stay in `kilonova kept-disk list`.")
	}
}

package command

import (
	"context"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	for _, c := range []struct {
		order           api.DeploymentOrder
		synopsis, prose string
	}{
		{api.Promote, "Continue a deployment after its canaries",
			"Lets a deployment change the other slots of the groups whose canaries are available. " +
				regionsProse + " " + followProse},
		{api.Pause, "Pause a deployment",
			"Lets a deployment change no further slot, and stops its deadlines. Changes that have begun go on."},
		{api.Resume, "Continue a paused deployment", "Continues a paused deployment. " + followProse},
		{api.Fail, "End a deployment as failed",
			"Ends a deployment, and reverts it unless auto_revert is false in all groups. " + followProse},
	} {
		register(func() *definition {
			f := &follower{detach: c.order == api.Pause}
			d := &definition{name: "job " + string(c.order), usage: "[options] JOB [VERSION]", synopsis: c.synopsis,
				prose: c.prose + " With VERSION it acts in one region, and fails if the job has another version.",
				agent: true, output: true, min: 1, max: 2,
				run: func(ctx context.Context, s *session, args []string) error {
					version, err := versionArgument(args)
					if err != nil {
						return err
					}
					if err := f.open(ctx, s, args[0]); err != nil {
						return err
					}
					if c.order == api.Promote && version == 0 { // each region has its own numbers
						if all, err := s.findRegionalJobs(ctx, f.client, args[0]); err != nil {
							return err
						} else if all != nil {
							return all.promote(ctx, f.detach)
						}
					}
					j, err := f.client.OrderDeploymentOf(ctx, args[0], version, c.order)
					return f.follow(ctx, j, err)
				}}
			if !f.detach {
				d.flags = f.flags
			}
			return d
		})
	}
}

package agent

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

// keepJobs adds the duties for jobs. They wait for newJobs, because a server can lead before it has its services.
func (a *agent) keepJobs(cfg *cluster.Config) {
	a.hasJobs = make(chan struct{})
	cfg.Duties = append(cfg.Duties, backgroundDuty("jobs", func(ctx context.Context, l cluster.Lead) {
		select {
		case <-a.hasJobs:
			a.jobs.Keep(ctx, l, a.logger.Named("jobs"))
		case <-ctx.Done():
		}
	}), backgroundDuty("rollouts", func(ctx context.Context, l cluster.Lead) {
		select {
		case <-a.hasJobs:
			a.jobs.KeepRollouts(ctx, l, a.logger.Named("jobs"))
		case <-ctx.Done():
		}
	}))
}

func (a *agent) newJobs(o job.Options, auth httpapi.Authenticator) *job.Service {
	o.Policy, o.Neutron, o.Cinder = a.policy.live, a.neutron, a.cinder
	o.Output, o.Objects = a.server.CommandOutput, a.objects.Load()
	o.Tokens, _ = auth.(revocation.Rechecker)
	o.Trusts, _ = auth.(job.Trusts)
	if a.glance != nil || a.neutron != nil || a.cinder != nil {
		o.Issuer, _ = auth.(job.Issuer)
	}
	o.Signer, _ = auth.(job.Issuer)
	if o.Transport = a.link.Transport; a.glance == nil {
		o.Images = image.New(a.server, a.images)
	}
	a.jobs = job.New(a.server, o)
	close(a.hasJobs)
	return a.jobs
}

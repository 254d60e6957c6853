package agent

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/revocation"
)

// keepJobs adds the duty for jobs. It waits for newJobs, because a server can lead before it has its services.
func (a *agent) keepJobs(cfg *cluster.Config) {
	a.hasJobs = make(chan struct{})
	cfg.Duties = append(cfg.Duties, backgroundDuty("jobs", func(ctx context.Context, l cluster.Lead) {
		select {
		case <-a.hasJobs:
			a.jobs.Keep(ctx, l, a.logger.Named("jobs"))
		case <-ctx.Done():
		}
	}))
}

func (a *agent) newJobs(o job.Options, auth httpapi.Authenticator) *job.Service {
	o.Policy = a.policy.live
	o.Tokens, _ = auth.(revocation.Rechecker)
	switch {
	case a.config.Server.Identity.Keystone.AuthURL != "":
		o.External = "Keystone"
	case a.glance != nil:
		o.External = "Glance"
	case a.neutron != nil:
		o.External = "Neutron"
	case a.cinder != nil:
		o.External = "Cinder"
	}
	a.jobs = job.New(a.server, o)
	close(a.hasJobs)
	return a.jobs
}

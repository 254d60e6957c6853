package agent

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
)

// keepHosts adds the duties for drains and the rebalancer. They wait for newMaintenance, because a server can
// lead before it has its services.
func (a *agent) keepHosts(cfg *cluster.Config) {
	a.hasMaintenance = make(chan struct{})
	add := func(name string, keep func(*maintenance.Service, context.Context, duty.Lead, hclog.Logger)) {
		cfg.Duties = append(cfg.Duties, backgroundDuty(name, func(ctx context.Context, l cluster.Lead) {
			select {
			case <-a.hasMaintenance:
				keep(a.maintenance, ctx, l, a.logger.Named(name))
			case <-ctx.Done():
			}
		}))
	}
	add("drains", (*maintenance.Service).KeepDrains)
	add("rebalancer", (*maintenance.Service).KeepBalance)
}

func (a *agent) newMaintenance(computing *compute.Service) *maintenance.Service {
	a.maintenance = maintenance.New(a.server, computing, maintenance.Settings(a.config.Server.Rebalance))
	close(a.hasMaintenance)
	return a.maintenance
}

func (a *agent) reloadRebalance(_ context.Context, next *config.Config) error {
	a.maintenance.Configure(maintenance.Settings(next.Server.Rebalance))
	return nil
}

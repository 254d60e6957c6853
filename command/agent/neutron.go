package agent

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
)

// portPeriod is how often the leader checks for ports in Neutron to delete.
const portPeriod = 2 * time.Second

// useNeutron uses the networks of an external Network service, if the configuration names one.
func (a *agent) useNeutron(cfg *cluster.Config) (err error) {
	n := &a.config.Server.Network
	if n.Endpoint == "" {
		return nil
	}
	if a.neutron, err = n.Client(a.logger.Named("neutron")); err != nil {
		return err
	}
	cfg.BindPorts = a.neutron.Bind
	cfg.Duties = append(cfg.Duties, backgroundDuty("external-ports", a.keepPorts))
	return nil
}

// keepPorts settles the ports regularly, and less often while that fails.
func (a *agent) keepPorts(ctx context.Context, l cluster.Lead) {
	k := a.neutron.NewKeeper()
	duty.Loop{Every: portPeriod, Retry: 2 * portPeriod, MaxRetry: time.Minute}.Run(ctx,
		func(*duty.Round) error { return k.Round(ctx, l) })
}

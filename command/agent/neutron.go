package agent

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
)

// useNeutron uses the networks of an external Network service, if the configuration names one.
func (a *agent) useNeutron(cfg *cluster.Config) (err error) {
	n := &a.config.Server.Network
	if n.Endpoint == "" {
		return nil
	}
	if a.neutron, err = n.Client(a.currentState, a.logger.Named("neutron")); err != nil {
		return err
	}
	cfg.BindPorts = a.neutron.Bind
	cfg.Duties = append(cfg.Duties, backgroundDuty("external-ports", func(ctx context.Context, l cluster.Lead) {
		a.neutron.NewKeeper().Run(ctx, l)
	}))
	return nil
}

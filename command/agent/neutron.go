package agent

import (
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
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

// backgroundDuty returns a duty that calls run, which must return when its context ends.
func backgroundDuty(name string, run func(context.Context, cluster.Lead)) cluster.Duty {
	return cluster.Duty{Name: name, Start: func(ctx context.Context, l cluster.Lead) (func(), error) {
		var wg sync.WaitGroup
		wg.Go(func() { run(ctx, l) })
		return wg.Wait, nil
	}}
}

// keepPorts settles the ports regularly, and less often while that fails.
func (a *agent) keepPorts(ctx context.Context, l cluster.Lead) {
	k, pause := a.neutron.NewKeeper(), portPeriod
	for {
		err := k.Round(ctx, l)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			pause = portPeriod
		default:
			pause = min(2*pause, time.Minute)
			a.logger.Warn("cannot settle the ports in Neutron, retrying", "in", pause, "error", err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

package agent

import (
	"context"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/server/network/names"
)

// pushNames has the leader copy the published names to the operator's servers.
func (a *agent) pushNames(cfg *cluster.Config) error {
	d := &a.config.Server.DNS
	pushers, err := d.Pushers(a.logger.Named("dns"))
	if a.neutron != nil && (len(pushers) > 0 || d.Address != "") {
		a.logger.Warn("server.dns publishes no names of an external Neutron")
	}
	for i, p := range pushers {
		push := func(ctx context.Context, l cluster.Lead) { p.Run(ctx, l.Stale) }
		cfg.Duties = append(cfg.Duties, backgroundDuty(fmt.Sprint("dns-", i), push))
	}
	return err
}

// serveNames answers DNS queries until the context ends, if the configuration has an address for that.
func (a *agent) serveNames(ctx context.Context) error {
	d := &a.config.Server.DNS
	if a.server == nil || d.Address == "" {
		return nil
	}
	s, err := names.Listen(d.Address, d.Seconds(), a.server.Stale)
	if err == nil {
		a.logger.Info("answering DNS queries", "address", s.Addr())
		a.goRun(func() { s.Run(ctx) })
	}
	return err
}

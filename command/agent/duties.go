package agent

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
)

// backgroundDuty returns a duty that calls run, which must return when its context ends.
func backgroundDuty(name string, run func(context.Context, cluster.Lead)) cluster.Duty {
	return cluster.Duty{Name: name, Start: func(ctx context.Context, l cluster.Lead) (func(), error) {
		return duty.Go(ctx, func(ctx context.Context) { run(ctx, l) }), nil
	}}
}

// goDuty starts work that every server does, whether it leads or not.
func (a *agent) goDuty(ctx context.Context, name string, run func(context.Context)) {
	a.goRun(func() { duty.Supervise(a.server.Duties().ForServer(ctx, name), run) })
}

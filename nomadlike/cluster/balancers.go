package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// balancerDuty is the name of the duty placeBalancers.
const balancerDuty = "load-balancers"

// placeBalancers moves the load balancers whose hosts are down or unfit. One stays if no other host fits: perhaps only
// the agent is down, and the balancer still works.
func (s *Server) placeBalancers(ctx context.Context) error {
	var errs []error
	r := s.store.Snapshot()
	for b := range networks.Balancers(r) {
		h := instances.GetHost(r, b.HostID(r))
		if h.CanBalance(r, b.Networks(r)) && h.Status != instances.HostDown {
			continue
		}
		if instances.NextBalancerHost(r, b) == nil {
			errs = append(errs,
				fmt.Errorf("the host of load balancer %s is down or unfit, and no other can take it", b.ID))
			continue
		}
		move := &instances.BalancerMoveRequest{ID: b.ID, PlacedAt: b.PlacedAt, Now: now()}
		_, err := instances.BalancerMove.Propose(ctx, asLeader{s}, move)
		if err == nil {
			s.logger.Info("moved a load balancer", "balancer_id", b.ID, "from_host_id", b.HostID(r))
		}
		if !structs.IsChanged(err) && !structs.IsKind(err, structs.KindNotFound) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

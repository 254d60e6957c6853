package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// gatewayDuty is the name of the duty placeGateways.
const gatewayDuty = "router-gateways"

// gatewaysCommitted wakes placeGateways and placeBalancers after a change that can concern them.
func (s *Server) gatewaysCommitted(_ uint64, changes []state.Change) {
	for _, c := range changes {
		switch after := c.After.(type) {
		case *networks.Agent, *networks.Router:
		case *instances.Host:
			if before, known := c.Before.(*instances.Host); known && before.Status == after.Status &&
				slices.Equal(before.FailedChecks, after.FailedChecks) {
				continue
			}
		default:
			continue
		}
		s.signals.wake(gatewayDuty)
		s.signals.wake(balancerDuty)
		return
	}
}

// placeGateways gives each router with an external network a host that translates the addresses of
// ports without a floating IP.
func (s *Server) placeGateways(ctx context.Context) error {
	var errs []error
	for _, move := range gatewayMoves(s.store.Snapshot()) {
		_, err := networks.RouterGatewayHost.Propose(ctx, asLeader{s}, &move)
		if err == nil {
			s.logger.Info("moved the gateway of a router", "router_id", move.ID, "host_id", move.HostID)
		}
		if !structs.IsChanged(err) && !structs.IsKind(err, structs.KindNotFound) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// gatewayMoves returns the routers that need another gateway host, each with the fitting host that
// has the fewest routers. A router stays on a host that is down if no other one fits: perhaps only
// the agent is down, and the gateway still works.
func gatewayMoves(r state.Reader) (moves []networks.RouterGatewayHostRequest) {
	load := map[structs.HostID]int{}
	var misplaced []*networks.Router
	for v := range networks.Routers(r) {
		if v.ExternalID == "" {
			continue
		}
		load[v.GatewayHostID]++
		h, needed := instances.GetHost(r, v.GatewayHostID), routerNetworks(r, v)
		if h == nil || h.Status == instances.HostDown || !networks.GetAgent(r, h.ID).CanRoute(needed) ||
			h.BlockingNetworks(needed) != nil {
			misplaced = append(misplaced, v)
		}
	}
	candidates := sync.OnceValue(func() []*networks.Agent {
		return slices.DeleteFunc(slices.Collect(networks.Agents(r)), func(a *networks.Agent) bool {
			h := instances.GetHost(r, a.HostID)
			return h == nil || h.Status != instances.HostUp
		})
	})
	for _, v := range misplaced {
		best, needed := structs.HostID(""), routerNetworks(r, v)
		for _, a := range candidates() {
			if a.CanRoute(needed) && (best == "" || load[a.HostID] < load[best]) &&
				instances.GetHost(r, a.HostID).BlockingNetworks(needed) == nil {
				best = a.HostID
			}
		}
		if best == v.GatewayHostID || best == "" && networks.GetAgent(r, v.GatewayHostID).CanRoute(needed[:1]) {
			continue
		}
		load[best]++
		moves = append(moves, networks.RouterGatewayHostRequest{ID: v.ID, HostID: best,
			Generation: v.GatewayGeneration})
	}
	return moves
}

// routerNetworks returns the networks of a router, the external one first.
func routerNetworks(r state.Reader, v *networks.Router) []*networks.Network {
	all := []*networks.Network{networks.GetNetwork(r, v.ExternalID)}
	for _, p := range networks.RouterInterfaces(r, v.ID) {
		all = append(all, networks.GetNetwork(r, p.NetworkID))
	}
	return all
}

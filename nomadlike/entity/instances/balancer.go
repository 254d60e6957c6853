package instances

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// CanBalance reports whether a host, which may be nil, has what a balancer needs. all are the balancer's networks.
func (h *Host) CanBalance(r state.Reader, all []*networks.Network) bool {
	if h == nil || h.Format < fsm.FormatOwners || h.BareMetal() || h.BlockingNetworks(all) != nil {
		return false
	}
	lacksHAProxy := slices.ContainsFunc(h.FailedChecks, func(c FailedCheck) bool { return c.Name == CheckHAProxy })
	return !lacksHAProxy && networks.GetAgent(r, h.ID).CanRoute(all)
}

// NextBalancerHost returns the host that a balancer would move to, or nil. It prefers enabled hosts, then those that
// reach the outside themselves, and then those with few balancers.
func NextBalancerHost(r state.Reader, b *networks.Balancer) (best *Host) {
	load := map[structs.HostID]int{}
	for other := range networks.Balancers(r) {
		load[other.HostID(r)]++
	}
	needed, port := b.Networks(r), networks.GetPort(r, b.PortID)
	external := networks.GetNetwork(r, networks.ExternalNetworkOf(r, port))
	var least []int
	for h := range Hosts(r) {
		if h.Status != HostUp || h.ForcedDown || h.ID == port.Binding.HostID || !h.CanBalance(r, needed) {
			continue
		}
		cost := []int{0, 0, load[h.ID]}
		if h.Disabled {
			cost[0] = 1
		}
		if external != nil && !networks.GetAgent(r, h.ID).Carries(external) {
			cost[1] = 1
		}
		if best == nil || slices.Compare(cost, least) < 0 {
			best, least = h, cost
		}
	}
	return best
}

// PlaceBalancer binds a balancer to its NextBalancerHost, as a part of a command. Without one it fails with
// networks.ReasonNoBalancerHost.
func PlaceBalancer(tx *state.Txn, b *networks.Balancer, now structs.Time) error {
	h := NextBalancerHost(tx, b)
	if h == nil {
		return networks.Errorf(networks.ReasonNoBalancerHost,
			"No host can take the load balancer: it needs one that is up, has HAProxy, and is connected to the "+
				"networks of its address and its members.")
	}
	networks.BindBalancer(tx, b, h.ID, now)
	return nil
}

// BalancerCreateRequest creates a balancer.
type BalancerCreateRequest struct {
	Spec networks.BalancerSpec `codec:"s"`
	Now  structs.Time          `codec:"now"`
}

// BalancerCreate creates a balancer on a host, and returns it.
var BalancerCreate = fsm.RegisterOnce(1000, "balancer-create",
	func(tx *state.Txn, r *BalancerCreateRequest) (*networks.Balancer, error) {
		b, err := networks.CreateBalancer(tx, &r.Spec, r.Now)
		if err == nil {
			err = PlaceBalancer(tx, b, r.Now)
		}
		if err != nil {
			return nil, err
		}
		return networks.GetBalancer(tx, b.ID), nil
	})

// BalancerMoveRequest moves a balancer to another host. It fails with structs.IsChanged if the balancer has moved
// since PlacedAt.
type BalancerMoveRequest struct {
	ID       structs.BalancerID `codec:"id"`
	PlacedAt uint64             `codec:"at"`
	Now      structs.Time       `codec:"now"`
}

// BalancerMove moves a balancer. Its connections end.
var BalancerMove = fsm.RegisterOnce(1003, "balancer-move",
	func(tx *state.Txn, r *BalancerMoveRequest) (fsm.None, error) {
		b := networks.GetBalancer(tx, r.ID)
		switch {
		case b == nil:
			return fsm.None{}, networks.BalancerNotFound(r.ID)
		case b.PlacedAt != r.PlacedAt:
			return fsm.None{}, structs.Changedf("load balancer %s has moved meanwhile", r.ID)
		}
		return fsm.None{}, PlaceBalancer(tx, b, r.Now)
	})

// BalancersOn returns the balancers of a host.
func BalancersOn(r state.Reader, id structs.HostID) []*networks.Balancer {
	return slices.Collect(state.Where(networks.Balancers(r), func(b *networks.Balancer) bool {
		return b.HostID(r) == id
	}))
}

// DrainBalancers moves the balancers of a disabled host, as a part of a command. One stays if no enabled host can
// take it.
func DrainBalancers(tx *state.Txn, id structs.HostID, now structs.Time) {
	for _, b := range BalancersOn(tx, id) {
		if h := NextBalancerHost(tx, b); h != nil && !h.Disabled {
			networks.BindBalancer(tx, b, h.ID, now)
		}
	}
}

package network

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// fallbackCIDRs are for topologies that get no IPv4 subnet from a pool. The first one that does not overlap with
// the external network is used.
var fallbackCIDRs = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/20"), netip.MustParsePrefix("172.16.0.0/20"),
	netip.MustParsePrefix("192.168.0.0/20")}

// checkDefaultNetwork lets only an external network be the default one.
func checkDefaultNetwork(n *networks.Network, given Given) error {
	switch {
	case !n.IsDefault || !given.Has("is_default"):
		n.IsDefault = n.IsDefault && n.External
	case !n.External:
		return invalidInput("is_default needs router:external")
	}
	return nil
}

// topologyParts returns the default external network and the default subnet pools, as far as a project may use them.
func topologyParts(rd state.Reader, p structs.ProjectID) (external *networks.Network, pools []*networks.SubnetPool) {
	if n := networks.DefaultExternalNetwork(rd); networks.ExternalFor(rd, n, p) {
		external = n
	}
	for _, version := range []int{4, 6} {
		if pool := networks.DefaultSubnetPool(rd, version); networks.PoolSharing.Allows(rd, pool, p) {
			pools = append(pools, pool)
		}
	}
	return external, pools
}

// CheckTopology returns an error unless a project has a topology, or the cloud has what Neutron needs for one: a
// default external network and a default subnet pool.
func (s *Service) CheckTopology(ctx context.Context, caller policy.Caller, p structs.ProjectID) error {
	if err := caller.Authorize(rules["get_auto_allocated_topology"], policy.Target{ProjectID: p}); err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil || networks.GetTopology(rd, p) != nil {
		return err
	}
	switch external, pools := topologyParts(rd, p); {
	case external == nil:
		return conflict("AutoAllocationFailure", "Deployment error: No default router:external network.")
	case len(pools) == 0:
		return conflict("AutoAllocationFailure", "Deployment error: No default subnetpools defined.")
	}
	return nil
}

// EnsureTopology returns the network of a project's topology. If there is none, it creates a network with an IPv4
// subnet, and with a router if the cloud has a default external network. Concurrent calls return the same network.
// Only a caller who may create networks can cause the creation.
func (s *Service) EnsureTopology(ctx context.Context, caller policy.Caller,
	p structs.ProjectID) (structs.NetworkID, error) {
	if err := caller.Authorize(rules["get_auto_allocated_topology"], policy.Target{ProjectID: p}); err != nil {
		return "", err
	}
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (structs.NetworkID, error) {
		if v := networks.GetTopology(rd, p); v != nil {
			return v.NetworkID, nil
		}
		if err := s.Networks.authorize(rd, caller, "create",
			&networks.Network{Resource: networks.Resource{ProjectID: p}}, nil); err != nil {
			return "", err
		}
		inBatch, batch := fsm.Begin(ctx, rd)
		v, err := s.createTopology(inBatch, rd, caller, p)
		if err != nil {
			return "", err
		}
		batch.LastFirst()
		return v.NetworkID, batch.Commit(ctx, s.core)
	})
}

// createTopology proposes the parts of a topology, and last its record.
func (s *Service) createTopology(ctx context.Context, rd state.Reader, caller policy.Caller,
	p structs.ProjectID) (*networks.Topology, error) {
	named := func(name string) networks.Resource {
		return networks.Resource{ProjectID: p, Name: "auto_allocated_" + name}
	}
	n, err := s.Networks.createImplied(ctx, caller, networks.Network{Resource: named("network")})
	if err != nil {
		return nil, err
	}
	v := &networks.Topology{ProjectID: p, NetworkID: n.ID}
	external, pools := topologyParts(rd, p)
	var subnets []*networks.Subnet
	addSubnet := func(version int, subnet networks.Subnet) error {
		subnet.Resource, subnet.NetworkID = named(fmt.Sprint("subnet_v", version)), n.ID
		made, err := s.Subnets.createImplied(ctx, caller, SubnetSpec{Subnet: subnet, IPVersion: version,
			AutoGateway: true, AutoPools: true})
		if err == nil {
			subnets = append(subnets, made)
		}
		return err
	}
	for _, pool := range pools {
		mode := ipv6ModeFor(pool)
		err := addSubnet(pool.IPVersion(), networks.Subnet{PoolID: pool.ID, RAMode: mode, AddressMode: mode})
		if why := ReasonOf(err); err != nil && why != networks.ReasonPoolExhausted && why != networks.ReasonPoolQuota {
			return nil, err
		}
	}
	if len(subnets) == 0 || subnets[0].IPVersion() != 4 {
		if err := addSubnet(4, networks.Subnet{CIDR: fallbackCIDR(rd, external)}); err != nil {
			return nil, err
		}
	}
	if external != nil {
		router, err := s.Routers.createImplied(ctx, caller, networks.RouterSpec{
			Router: networks.Router{Resource: named("router"), ExternalID: external.ID}})
		if err != nil {
			return nil, err
		}
		v.RouterID = router.ID
		for _, subnet := range subnets {
			if _, err := networks.RouterInterfaceAdd.Propose(ctx, s.core, &networks.RouterInterfaceRequest{
				RouterID: router.ID, SubnetID: subnet.ID, Now: now()}); err != nil {
				return nil, err
			}
		}
	}
	_, err = networks.TopologyClaim.Propose(ctx, s.core, v)
	return v, err
}

// ipv6ModeFor returns the mode in which instances get addresses in the default subnets of a pool.
func ipv6ModeFor(pool *networks.SubnetPool) networks.IPv6Mode {
	switch {
	case pool.IPVersion() == 4:
		return ""
	case pool.DefaultBits == 64:
		return networks.ModeSLAAC
	}
	return networks.ModeStateful
}

// fallbackCIDR chooses one of fallbackCIDRs. external may be nil.
func fallbackCIDR(rd state.Reader, external *networks.Network) netip.Prefix {
	outside := networks.SubnetsOf(rd, cmp.Or(external, &networks.Network{}).ID)
	return fallbackCIDRs[max(0, slices.IndexFunc(fallbackCIDRs, func(cidr netip.Prefix) bool {
		return !slices.ContainsFunc(outside, func(s *networks.Subnet) bool { return s.CIDR.Overlaps(cidr) })
	}))]
}

// createImplied creates a resource as a part of a request that another rule has authorized.
func (c *collection[ID, T, S]) createImplied(ctx context.Context, caller policy.Caller, spec S) (*T, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	*c.kind.id(c.kind.record(&spec)) = ID(nomadlike.NewUUID())
	if err := c.kind.check(rd, caller, nil, &spec, nil); err != nil {
		return nil, err
	}
	made, err := c.kind.create(c.borrowing(ctx, rd, spec), []S{spec}, now())
	if err != nil {
		return nil, err
	}
	return made[0], nil
}

// DeleteTopology deletes the router and the network of a project's topology, or neither if one is in use.
func (s *Service) DeleteTopology(ctx context.Context, caller policy.Caller, p structs.ProjectID) error {
	if err := caller.Authorize(rules["delete_auto_allocated_topology"], policy.Target{ProjectID: p}); err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil || networks.GetTopology(rd, p) == nil {
		return err
	}
	v := networks.GetTopology(rd, p)
	inBatch, batch := fsm.Begin(ctx, rd)
	if networks.GetRouter(rd, v.RouterID) != nil {
		for _, port := range networks.RouterInterfaces(rd, v.RouterID) {
			if port.NetworkID != v.NetworkID {
				continue
			}
			if _, err := networks.RouterInterfaceRemove.Propose(inBatch, s.core, &networks.RouterInterfaceRequest{
				RouterID: v.RouterID, PortID: port.ID, Now: now()}); err != nil {
				return err
			}
		}
		if err := s.Routers.details().remove(inBatch, caller, v.RouterID, 0); err != nil {
			return err
		}
	}
	if err := s.Networks.details().remove(inBatch, caller, v.NetworkID, 0); err != nil {
		return err
	}
	return batch.Commit(ctx, s.core)
}

package network

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) subnetPoolKind() kind[structs.SubnetPoolID, networks.SubnetPool, networks.SubnetPool] {
	type pool = networks.SubnetPool
	put := func(ctx context.Context, list []pool, at structs.Time) ([]*pool, error) {
		return networks.SubnetPoolPut.Propose(ctx, s.core, &networks.SubnetPoolPutRequest{Pools: list,
			Borrowed: borrowedIn(ctx), Now: at})
	}
	return kind[structs.SubnetPoolID, pool, pool]{
		name: "subnetpool", quota: networks.QuotaSubnetPool,
		get: networks.GetSubnetPool, all: networks.SubnetPools, owned: networks.ProjectSubnetPools,
		foreign: networks.PoolSharing.To, object: sharedObject("subnetpools:shared", networks.PoolSharing),
		missing: networks.SubnetPoolNotFound,
		id:      func(p *pool) *structs.SubnetPoolID { return &p.ID },
		record:  func(p *pool) *pool { return p },
		spec:    func(p *pool) *pool { return new(*p) },
		check:   s.checkSubnetPool,
		borrows: func(rd state.Reader, p *pool) networks.Borrowed {
			return networks.ScopeSharing.Borrow(rd, string(p.ScopeID), p.ProjectID)
		},
		create: put, update: putOne(put),
		remove: removeBy(s, networks.SubnetPoolDelete),
	}
}

// checkSubnetPool validates a pool, and chooses the prefix lengths that are 0.
func (s *Service) checkSubnetPool(rd state.Reader, caller policy.Caller, old, p *networks.SubnetPool, _ Given) error {
	if len(p.Prefixes) == 0 {
		return invalid("EmptySubnetPoolPrefixList", "Empty subnet pool prefix list.")
	}
	if err := checkPoolPrefixes(cmp.Or(old, p), p.Prefixes); err != nil {
		return err
	}
	if old != nil && len(networks.PrefixSet(old.Prefixes, p.Prefixes).Ranges()) > 0 {
		return invalid(networks.ReasonPoolPrefixUpdate, "Illegal update to prefixes: Existing prefixes must be a "+
			"subset of the new prefixes. Use remove_prefixes to remove some.")
	}
	longest := p.Prefixes[0].Addr().BitLen()
	p.MinBits, p.MaxBits = cmp.Or(p.MinBits, map[int]int{4: 8, 6: 64}[p.IPVersion()]), cmp.Or(p.MaxBits, longest)
	p.DefaultBits = cmp.Or(p.DefaultBits, p.MinBits)
	if !slices.IsSorted([]int{p.MinBits, p.DefaultBits, p.MaxBits, longest}) {
		return invalid("IllegalSubnetPoolPrefixBounds", "Illegal prefix bounds: min_prefixlen=%d, "+
			"default_prefixlen=%d, max_prefixlen=%d (want them in this order, up to %d).", p.MinBits, p.DefaultBits,
			p.MaxBits, longest)
	}
	if old != nil {
		if err := mayChangePool(rd, caller, old); err != nil {
			return err
		}
	}
	if old != nil && old.ScopeID == p.ScopeID && len(networks.PrefixSet(p.Prefixes, old.Prefixes).Ranges()) == 0 {
		return nil
	}
	if err := s.mayAddToScope(rd, caller, p); err != nil {
		return err
	}
	if old == nil || old.ScopeID == p.ScopeID || anyProject(caller) {
		return nil
	}
	for share := range networks.ProjectShares(rd, p.ProjectID) {
		if share.ObjectID != string(p.ID) {
			continue
		}
		if err := checkScopeReach(rd, p, share); err != nil {
			return err
		}
	}
	return nil
}

// mayChangePool leaves the pools in an address scope to the scope's owner.
func mayChangePool(rd state.Reader, caller policy.Caller, p *networks.SubnetPool) error {
	scope := networks.GetAddressScope(rd, p.ScopeID)
	if scope == nil || scope.ProjectID == caller.ProjectID || anyProject(caller) {
		return nil
	}
	return invalid("IllegalSubnetPoolUpdate", "Illegal subnetpool update : subnetpool %s cannot be updated when "+
		"associated with shared address scope %s.", p.ID, scope.ID)
}

// mayAddToScope refuses further addresses for a pool whose address scope the caller may not use. Routers would
// send from them without translation.
func (s *Service) mayAddToScope(rd state.Reader, caller policy.Caller, p *networks.SubnetPool) error {
	if p.ScopeID == "" {
		return nil
	}
	_, err := s.AddressScopes.find(rd, caller, p.ScopeID)
	return err
}

// checkPoolPrefixes refuses prefixes of another IP version than the pool's, and those that no subnet may have.
func checkPoolPrefixes(p *networks.SubnetPool, prefixes []netip.Prefix) error {
	for _, prefix := range prefixes {
		if prefix.Addr().Is4() != (p.IPVersion() == 4) {
			return invalid("PrefixVersionMismatch", "Cannot mix IPv4 and IPv6 prefixes in a subnet pool.")
		}
		if slices.ContainsFunc(reserved, prefix.Overlaps) {
			return invalidInput("%s is not a valid prefix for a pool (want none of the addresses %v)", prefix, reserved)
		}
	}
	return nil
}

// ChangePrefixes adds addresses to a pool if action is add_prefixes, and removes them if it is remove_prefixes.
func (s *Service) ChangePrefixes(ctx context.Context, caller policy.Caller, action string, id structs.SubnetPoolID,
	prefixes []netip.Prefix) (*networks.SubnetPool, error) {
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (*networks.SubnetPool, error) {
		old, err := s.authorizePool(rd, caller, action, id)
		if err != nil {
			return nil, err
		}
		if err := cmp.Or(mayChangePool(rd, caller, old), checkPoolPrefixes(old, prefixes)); err != nil {
			return nil, err
		}
		p := *old
		if p.Prefixes = slices.Concat(old.Prefixes, prefixes); action == "remove_prefixes" {
			p.Prefixes = networks.PrefixSet(old.Prefixes, prefixes).Prefixes()
		}
		return s.SubnetPools.details().update(ctx, &p, now())
	})
}

func (s *Service) authorizePool(rd state.Reader, caller policy.Caller, action string,
	id structs.SubnetPoolID) (*networks.SubnetPool, error) {
	p, err := s.SubnetPools.find(rd, caller, id)
	if err != nil {
		return nil, err
	}
	if err := caller.Authorize(rules[action], s.SubnetPools.Target(rd, p)); err != nil || action == "remove_prefixes" {
		return p, err
	}
	return p, s.mayAddToScope(rd, caller, p)
}

// OnboardSubnets moves the subnets of a network that have a pool's IP version into the pool, and returns them.
func (s *Service) OnboardSubnets(ctx context.Context, caller policy.Caller, id structs.SubnetPoolID,
	network structs.NetworkID) ([]*networks.Subnet, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := s.authorizePool(rd, caller, "onboard_network_subnets", id); err != nil {
		return nil, err
	}
	n, err := s.Networks.find(rd, caller, network)
	if err != nil {
		return nil, err
	}
	if err := s.Networks.authorize(rd, caller, "update", n, nil); err != nil {
		return nil, err
	}
	return networks.SubnetOnboard.Propose(ctx, s.core, &networks.SubnetOnboardRequest{ID: id, NetworkID: network,
		Now: now()})
}

// choosePool finds the pool of a new subnet. A subnet without a CIDR gets a provisional one, which the state
// machine replaces, so that concurrent requests get different ones.
func (s *Service) choosePool(rd state.Reader, caller policy.Caller, spec *SubnetSpec) error {
	v := &spec.Subnet
	switch p := networks.DefaultSubnetPool(rd, spec.IPVersion); {
	case v.CIDR.IsValid() && spec.Bits != 0:
		return invalid(networks.ReasonBadRequest, "Bad subnets request: cidr and prefixlen must not be supplied "+
			"together.")
	case spec.DefaultPool && v.PoolID != "":
		return invalid(networks.ReasonBadRequest, "Bad subnets request: subnetpool_id and use_default_subnetpool "+
			"cannot both be specified.")
	case spec.DefaultPool && !s.SubnetPools.Shows(rd, caller, p):
		return invalid(networks.ReasonBadRequest, "Bad subnets request: No default subnetpool found for IPv%d.",
			spec.IPVersion)
	case spec.DefaultPool:
		v.PoolID = p.ID
	case v.PoolID == "":
		return nil
	}
	p, err := s.SubnetPools.find(rd, caller, v.PoolID)
	if err != nil {
		return err
	}
	return takeFromPool(p, spec)
}

// takeFromPool checks the IP version and the prefix length of a new subnet against its pool.
func takeFromPool(p *networks.SubnetPool, spec *SubnetSpec) error {
	v, bits := &spec.Subnet, cmp.Or(spec.Bits, p.DefaultBits)
	if spec.anyPrefix = !v.CIDR.IsValid(); !spec.anyPrefix {
		bits = v.CIDR.Bits()
	}
	switch {
	case spec.IPVersion != p.IPVersion():
		return invalid(networks.ReasonBadRequest, "Bad subnets request: Cannot allocate IPv%d subnet from IPv%d "+
			"subnet pool.", spec.IPVersion, p.IPVersion())
	case bits < p.MinBits:
		return invalid("MinPrefixSubnetAllocationError", "Unable to allocate subnet with prefix length %d, minimum "+
			"allowed prefix is %d.", bits, p.MinBits)
	case bits > p.MaxBits:
		return invalid("MaxPrefixSubnetAllocationError", "Unable to allocate subnet with prefix length %d, maximum "+
			"allowed prefix is %d.", bits, p.MaxBits)
	case !spec.anyPrefix:
		return nil
	case v.Gateway.IsValid() || len(v.Pools) > 0:
		return invalid(networks.ReasonBadRequest, "Bad subnets request: gateway_ip and allocation_pools need a cidr.")
	}
	i := slices.IndexFunc(p.Prefixes, func(prefix netip.Prefix) bool { return prefix.Bits() <= bits })
	if i < 0 {
		return conflict(networks.ReasonPoolExhausted, "Failed to allocate subnet: no prefix of the pool has room "+
			"for a /%d.", bits)
	}
	v.CIDR = netip.PrefixFrom(p.Prefixes[i].Addr(), bits)
	return nil
}

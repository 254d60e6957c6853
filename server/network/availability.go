package network

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// CountableNetworks returns the networks whose use of addresses the caller may see: all of them, or those with the ids.
func (s *Service) CountableNetworks(ctx context.Context, caller policy.Caller, ids []string) (state.Reader,
	[]*networks.Network, error) {
	rule := rules["get_network_ip_availability"]
	_ = caller.Authorize(rule, caller.Own()) // the rule applies to each network; this marks it as checked
	q := Query[networks.Network]{Match: func(rd state.Reader, n *networks.Network) bool {
		return caller.Can(rule, s.Networks.Target(rd, n))
	}}
	if len(ids) > 0 {
		q.Equal = map[string][]string{"id": ids}
	}
	return s.Networks.List(ctx, caller, q)
}

// FloatingIPPools returns the subnets from which the caller's project gets floating IPs.
func (s *Service) FloatingIPPools(ctx context.Context, caller policy.Caller) (all []*networks.Subnet, _ error) {
	if err := caller.Authorize(rules["get_floatingip_pool"], caller.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	for n := range networks.PublicNetworks(rd) {
		if ExternalFor(rd, caller, n) {
			all = append(all, floatingSubnets(rd, n.ID)...)
		}
	}
	return all, nil
}

func floatingSubnets(rd state.Reader, id structs.NetworkID) []*networks.Subnet {
	return slices.DeleteFunc(networks.SubnetsOf(rd, id), func(v *networks.Subnet) bool {
		return v.IPVersion() != 4 || !v.Serves(networks.OwnerFloatingIP)
	})
}

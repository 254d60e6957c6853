package network

import (
	"context"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The functions of this file do what nova-network's API did, by the Network API's own operations and rules.

// OwnerReserved is the device owner of a port that only keeps its address from being given out.
const OwnerReserved = "kilonova:reserved"

// FixedIP returns the only visible subnet with an address, and the port that has the address, or nil.
func (s *Service) FixedIP(ctx context.Context, caller policy.Caller, a netip.Addr) (*networks.Subnet, *networks.Port,
	error) {
	rd, found, err := s.Subnets.List(ctx, caller, Query[networks.Subnet]{
		Match: func(_ state.Reader, v *networks.Subnet) bool { return networks.HostAddresses(v.CIDR).Contains(a) }})
	own := slices.DeleteFunc(slices.Clone(found),
		func(v *networks.Subnet) bool { return v.ProjectID != caller.ProjectID })
	if len(own) > 0 {
		found = own
	}
	switch {
	case err != nil:
		return nil, nil, err
	case len(found) == 0:
		return nil, nil, notFound("", "Fixed IP %s not found", a)
	case len(found) > 1:
		return nil, nil, conflict("", "%d subnets have the address %s: use the Network API.", len(found), a)
	}
	p := networks.AddressOwner(rd, found[0].ID, a)
	if p != nil && !s.Ports.Shows(rd, caller, p) {
		return nil, nil, notFound("", "Fixed IP %s not found", a)
	}
	return found[0], p, nil
}

// ReserveFixedIP creates or deletes the port that reserves an address.
func (s *Service) ReserveFixedIP(ctx context.Context, caller policy.Caller, a netip.Addr, reserve bool) error {
	subnet, p, err := s.FixedIP(ctx, caller, a)
	if err != nil || reserve == (p != nil && p.DeviceOwner == OwnerReserved) {
		return err
	}
	if !reserve {
		return s.Ports.Delete(ctx, caller, p.ID, nil)
	}
	_, err = s.Ports.Create(ctx, caller, []Creation[networks.PortSpec]{{Given: Given{"fixed_ips:ip_address"},
		Spec: networks.PortSpec{Port: networks.Port{NetworkID: subnet.NetworkID, DeviceOwner: OwnerReserved,
			AdminDown: true, FixedIPs: []networks.FixedIP{{SubnetID: subnet.ID, Address: a}}}}}})
	return err
}

// CreateWithSubnets creates a network with its subnets, or nothing.
func (s *Service) CreateWithSubnets(ctx context.Context, caller policy.Caller, n Creation[networks.Network],
	subnets []Creation[SubnetSpec]) (*networks.Network, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	inBatch, batch := fsm.Begin(ctx, rd)
	made, err := s.Networks.Create(inBatch, caller, []Creation[networks.Network]{n})
	if err != nil {
		return nil, err
	}
	for i := range subnets {
		v := &subnets[i].Spec.Subnet
		v.NetworkID, v.ProjectID = made[0].ID, made[0].ProjectID
	}
	if _, err := s.Subnets.Create(inBatch, caller, subnets); err != nil {
		return nil, err
	}
	return made[0], batch.Commit(ctx, s.core)
}

// Associate shares a network with the caller's project.
func (s *Service) Associate(ctx context.Context, caller policy.Caller, id structs.NetworkID) error {
	_, err := s.Shares.Create(ctx, caller, []Creation[networks.Share]{{Spec: networks.Share{Type: "network",
		ObjectID: string(id), Action: networks.AccessShared, Target: caller.ProjectID}}})
	if ReasonOf(err) == networks.ReasonShareExists {
		return nil
	}
	return err
}

// Disassociate deletes the shares of a network with single projects, all or none.
func (s *Service) Disassociate(ctx context.Context, caller policy.Caller, id structs.NetworkID) error {
	if _, _, err := s.Networks.Find(ctx, caller, id); err != nil {
		return err
	}
	rd, found, err := s.Shares.List(ctx, caller, Query[networks.Share]{
		Match: func(_ state.Reader, v *networks.Share) bool {
			return v.ObjectID == string(id) && v.Action == networks.AccessShared && v.Target != networks.Everyone
		}})
	if err != nil {
		return err
	}
	inBatch, batch := fsm.Begin(ctx, rd)
	for _, v := range found {
		if err := s.Shares.Delete(inBatch, caller, v.ID, nil); err != nil {
			return err
		}
	}
	return batch.Commit(ctx, s.core)
}

// ChangeFloatingRange adds addresses to the allocation pools of an external subnet, or removes them. The subnet
// must contain the range, and be on the network with the name or id pool unless that is "". It returns the network.
func (s *Service) ChangeFloatingRange(ctx context.Context, caller policy.Caller, pool string, cidr netip.Prefix,
	add bool) (*networks.Network, error) {
	cidr = cidr.Masked()
	rd, found, err := s.Subnets.List(ctx, caller, Query[networks.Subnet]{
		Match: func(rd state.Reader, v *networks.Subnet) bool {
			n := networks.GetNetwork(rd, v.NetworkID)
			return n.External && slices.Contains([]string{"", n.Name, string(n.ID)}, pool) && v.IPVersion() == 4 &&
				v.CIDR.Contains(cidr.Addr()) && v.CIDR.Bits() <= cidr.Bits()
		}})
	if err != nil {
		return nil, err
	}
	if len(found) != 1 {
		return nil, invalidInput("%d IPv4 subnets of such external networks contain %s (want one)", len(found), cidr)
	}
	hosts := networks.HostAddresses(cidr)
	for p := range networks.SubnetPorts(rd, found[0].ID) {
		if !add && p.DeviceOwner == networks.OwnerFloatingIP && hosts.Contains(p.FixedIPs[0].Address) {
			return nil, conflict("", "Floating IP %s is allocated: release it first.", p.FixedIPs[0].Address)
		}
	}
	_, err = s.Subnets.Update(ctx, caller, found[0].ID, Change[SubnetSpec]{Given: Given{"allocation_pools"},
		Apply: func(v *SubnetSpec) { v.Subnet.Pools = changedPools(&v.Subnet, hosts, add) }})
	return networks.GetNetwork(rd, found[0].NetworkID), err
}

// changedPools returns the allocation pools of a subnet with or without a range. They never have the gateway.
func changedPools(v *networks.Subnet, r networks.AddressRange, add bool) (pools []networks.AddressRange) {
	var b netipx.IPSetBuilder
	for _, p := range append(slices.Clip(v.Pools), r) {
		b.AddRange(netipx.IPRangeFrom(p.First, p.Last))
	}
	if !add {
		b.RemoveRange(netipx.IPRangeFrom(r.First, r.Last))
	}
	b.Remove(v.Gateway)
	set, _ := b.IPSet() // it only reports that there is no gateway
	for _, p := range set.Ranges() {
		pools = append(pools, networks.AddressRange{First: p.From(), Last: p.To()})
	}
	return pools
}

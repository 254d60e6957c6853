package networks

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// reachableSubnets returns the subnet of the VIP, and those of the router that is its gateway.
func (b *Balancer) reachableSubnets(r state.Reader) []structs.SubnetID {
	own := GetSubnet(r, b.VIP.SubnetID)
	if own == nil {
		return nil
	}
	all := []structs.SubnetID{own.ID}
	if !own.Gateway.IsValid() {
		return all
	}
	if v := routerOf(r, AddressOwner(r, own.ID, own.Gateway)); v != nil {
		for _, p := range RouterInterfaces(r, v.ID) {
			for _, ip := range p.FixedIPs {
				all = append(all, ip.SubnetID)
			}
		}
	}
	return all
}

// subnetWith returns the reachable subnet that has an address, or "".
func (b *Balancer) subnetWith(r state.Reader, a netip.Addr) structs.SubnetID {
	for _, id := range b.reachableSubnets(r) {
		if GetSubnet(r, id).CIDR.Contains(a) {
			return id
		}
	}
	return ""
}

// Refuses returns why the balancer must not connect to a member, or "". Hosts get only the members that pass, because
// an address can get another owner, and a subnet can leave its router.
func (b *Balancer) Refuses(r state.Reader, m *PoolMember) string {
	a := m.Address
	switch {
	case !a.IsGlobalUnicast() || a.Is4In6() || a.Zone() != "":
		return "it is no address of an instance"
	case a.Is4() != b.VIP.Address.Is4():
		return "the VIP has another IP version"
	case !slices.Contains(b.reachableSubnets(r), m.SubnetID) || !GetSubnet(r, m.SubnetID).CIDR.Contains(a):
		return "it is neither in the subnet of the VIP nor in another one of that subnet's router"
	case a == b.VIP.Address:
		return "it is the VIP"
	}
	const foreign = "no instance or port of the project has it"
	if p := AddressOwner(r, m.SubnetID, a); p != nil {
		switch {
		case p.ServesDevice() || p.ownService():
			return "it belongs to a router or to a service of the network"
		case p.ProjectID != b.ProjectID:
			return foreign
		}
		return ""
	}
	// Without a port, a machine outside of the cloud may have the address, such as a host.
	n := GetNetwork(r, GetSubnet(r, m.SubnetID).NetworkID)
	if n.ProjectID != b.ProjectID || n.Type == TypeFlat || n.Type == TypeVLAN {
		return foreign
	}
	return ""
}

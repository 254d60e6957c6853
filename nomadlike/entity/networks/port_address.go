package networks

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// chooseMAC gives the port a free MAC address, or checks that its own is free in the network.
func chooseMAC(r state.Reader, p *Port) error {
	taken := func(mac string) bool {
		other := portTable.First(r, "network", string(p.NetworkID), mac)
		return other != nil && other.ID != p.ID
	}
	if p.MAC != "" {
		if p.MAC = strings.ToLower(p.MAC); taken(p.MAC) {
			return errorf(ReasonMACInUse, "Unable to complete operation for network %s. The mac address %s is in use.",
				p.NetworkID, p.MAC)
		}
		return nil
	}
	for attempt := 0; p.MAC == "" || taken(p.MAC); attempt++ {
		p.MAC = derivedMAC(p.ID, attempt)
	}
	return nil
}

// autoAddresses returns the wish for one IPv4 and one IPv6 address from the pools of the network.
func autoAddresses(r state.Reader, p *Port, router bool) []FixedIP {
	var v4, v6 *Subnet
	for _, s := range subnetsFor(r, p) {
		best := &v4
		if s.IPVersion() == 6 {
			best = &v6
		}
		if s.Automatic() && !router {
			continue // chooseAddresses adds it
		}
		if *best == nil || !hasFree(r, *best) && hasFree(r, s) {
			*best = s
		}
	}
	wishes := []FixedIP{}
	for _, s := range []*Subnet{v4, v6} {
		if s != nil {
			wishes = append(wishes, FixedIP{SubnetID: s.ID})
		}
	}
	if len(wishes) == 0 && !router {
		for s := range NetworkSubnets(r, p.NetworkID) {
			if s.Automatic() {
				return []FixedIP{{SubnetID: s.ID}}
			}
		}
	}
	return wishes
}

func hasFree(r state.Reader, s *Subnet) bool {
	return freeRangeTable.First(r, "id", string(s.ID)) != nil
}

// chooseAddresses turns the wishes of the port into addresses and marks them as used. old has the
// addresses of the port so far: it keeps those that it still wants, and releases the others.
func chooseAddresses(tx *state.Txn, p *Port, old []FixedIP) error {
	chosen := slices.Clone(p.FixedIPs)
	// Wishes with an address come first, so that no wish for any address takes theirs.
	for _, exact := range []bool{true, false} {
		for i, wish := range p.FixedIPs {
			if wish.Address.IsValid() != exact {
				continue
			}
			var err error
			if chosen[i], err = chooseAddress(tx, p, wish, old, chosen); err != nil {
				return err
			}
		}
	}
	for s := range NetworkSubnets(tx, p.NetworkID) {
		if len(chosen) > 0 && p.derivesAddress(s) {
			ip, err := claimAddress(tx, p, s, EUI64(s.CIDR, p.MAC))
			if err != nil {
				return err
			}
			chosen = append(chosen, ip)
		}
	}
	p.FixedIPs = nil
	for _, ip := range chosen {
		if !slices.Contains(p.FixedIPs, ip) {
			p.FixedIPs = append(p.FixedIPs, ip)
		}
	}
	for _, ip := range old {
		if s := GetSubnet(tx, ip.SubnetID); s != nil && !slices.Contains(p.FixedIPs, ip) {
			release(tx, s, ip.Address)
		}
	}
	return nil
}

// derivesAddress reports whether the port's address in a subnet follows from its MAC address.
func (p *Port) derivesAddress(s *Subnet) bool {
	return s.Automatic() && !p.ServesDevice() && !p.ownService()
}

// claimAddress marks an address as used, unless another port has it.
func claimAddress(tx *state.Txn, p *Port, s *Subnet, a netip.Addr) (FixedIP, error) {
	if other := AddressOwner(tx, s.ID, a); other != nil && other.ID != p.ID {
		return FixedIP{}, errorf(ReasonAddressAllocated, "IP address %s already allocated in subnet %s", a, s.ID)
	} else if other == nil && AddressHolder(tx, s.ID, a) != "" {
		return FixedIP{}, errorf(ReasonAddressAllocated, "IP address %s already allocated in subnet %s. %s", a, s.ID,
			whyHeld)
	}
	occupy(tx, s.ID, a)
	return FixedIP{s.ID, a}, nil
}

// chooseAddress returns the address for one wish. chosen has the addresses for the other wishes.
func chooseAddress(tx *state.Txn, p *Port, wish FixedIP, old, chosen []FixedIP) (FixedIP, error) {
	s, err := wishedSubnet(tx, p.NetworkID, wish)
	if err != nil {
		return FixedIP{}, err
	}
	if p.derivesAddress(s) {
		own := EUI64(s.CIDR, p.MAC) // replaces the address of an earlier MAC address
		if wish.Address.IsValid() && wish.Address != own && !slices.Contains(old, wish) {
			return FixedIP{}, errorf(ReasonAddressIsAutomatic,
				"IPv6 address %s cannot be directly assigned to a port on subnet %s as the subnet is configured "+
					"for automatic addresses", wish.Address, s.ID)
		}
		return claimAddress(tx, p, s, own)
	}
	if wish.Address.IsValid() {
		return claimAddress(tx, p, s, wish.Address)
	}
	for _, ip := range old {
		if ip.SubnetID == s.ID && !slices.Contains(chosen, ip) {
			return ip, nil
		}
	}
	if s.ProjectAddresses {
		own := FixedIP{s.ID, ProjectAddress(s.CIDR, p.ProjectID, p.MAC)}
		inPool := slices.ContainsFunc(s.Pools, func(r AddressRange) bool { return r.Contains(own.Address) })
		if inPool && !slices.Contains(chosen, own) {
			if ip, err := claimAddress(tx, p, s, own.Address); err == nil {
				return ip, nil
			}
		}
	}
	a, ok := takeAddress(tx, s, derivedNumber(string(p.ID)))
	if !ok {
		return FixedIP{}, errorf(ReasonNoAddress, "No more IP addresses available on network %s.", p.NetworkID)
	}
	return FixedIP{s.ID, a}, nil
}

// wishedSubnet returns the subnet of a wish: the one that it names, or the one with the address.
func wishedSubnet(r state.Reader, network structs.NetworkID, wish FixedIP) (*Subnet, error) {
	if wish.SubnetID == "" {
		for s := range NetworkSubnets(r, network) {
			if s.usable(wish.Address) {
				return s, nil
			}
		}
		return nil, errorf(ReasonAddressNotInNetwork, "IP address %s is not a valid IP for any of the subnets on "+
			"the specified network.", wish.Address)
	}
	s := GetSubnet(r, wish.SubnetID)
	switch {
	case s == nil:
		return nil, subnetNotFound(wish.SubnetID)
	case s.NetworkID != network:
		return nil, errorf(ReasonInvalidInput, "Invalid input for operation: Failed to create port on network %s, "+
			"because fixed_ips included invalid subnet %s.", network, s.ID)
	case wish.Address.IsValid() && !s.usable(wish.Address):
		return nil, errorf(ReasonAddressNotInSubnet, "IP address %s is not a valid IP for the specified subnet.",
			wish.Address)
	}
	return s, nil
}

// checkFloatingTargets refuses to take an address from a port while a floating IP or port forwarding leads to it.
func checkFloatingTargets(r state.Reader, p *Port) error {
	if !settings.Reached(r, fsm.FormatOwners) {
		return nil
	}
	kept := func(a netip.Addr) bool {
		return slices.ContainsFunc(p.FixedIPs, func(ip FixedIP) bool { return ip.Address == a })
	}
	for f := range PortFloatingIPs(r, p.ID) {
		if !kept(f.FixedIP) {
			return errorf(ReasonBadRequest, "Bad port request: floating IP %s leads to the fixed IP %s. Keep that "+
				"address, or disassociate the floating IP first.", f.Address, f.FixedIP)
		}
	}
	for f := range PortForwardings(r, p.ID) {
		if !kept(f.FixedIP) {
			return errorf(ReasonBadRequest, "Bad port request: port forwarding %s of floating IP %s leads to the "+
				"fixed IP %s. Keep that address, or delete the port forwarding first.", f.ID, f.FloatingIPID, f.FixedIP)
		}
	}
	return nil
}

// checkServiceAddresses refuses changes of addresses that other records depend on. The ports of
// routers and of the DHCP service stay in their subnets, and that of a floating IP keeps its address.
func checkServiceAddresses(old, p *Port) error {
	same := func(a, b FixedIP) bool {
		return a == b || a.SubnetID == b.SubnetID && old.DeviceOwner != OwnerFloatingIP
	}
	if old.Managed() && !slices.EqualFunc(old.FixedIPs, p.FixedIPs, same) {
		return errorf(ReasonServicePortInUse, "Port %s cannot get these addresses via the port API: has device "+
			"owner %s.", p.ID, old.DeviceOwner)
	}
	return nil
}

func releaseAddresses(tx *state.Txn, p *Port) {
	for _, ip := range p.FixedIPs {
		if s := GetSubnet(tx, ip.SubnetID); s != nil {
			release(tx, s, ip.Address)
		}
	}
}

package neutron

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// surroundings has the objects that ports refer to, by id.
type surroundings struct {
	networks map[string]*Network
	subnets  map[string]*Subnet
	groups   map[string]*SecurityGroup
	floating map[string][]FloatingIP // by port
}

// byID returns the objects with the ids as a map.
func byID[T resource](ctx context.Context, a *API, ids []string, id func(*T) string) (map[string]*T, error) {
	slices.Sort(ids)
	list, err := ListBy[T](ctx, a, "id", slices.Compact(ids))
	found := map[string]*T{}
	for i := range list {
		found[id(&list[i])] = &list[i]
	}
	return found, err
}

// around reads what the ports refer to, with few requests for many ports.
func around(ctx context.Context, a *API, ports []Port) (s surroundings, err error) {
	var ids, nets, subnets, groups []string
	for i := range ports {
		p := &ports[i]
		ids, nets, groups = append(ids, p.ID), append(nets, p.NetworkID), append(groups, p.Groups...)
		for _, ip := range p.FixedIPs {
			subnets = append(subnets, ip.SubnetID)
		}
	}
	if s.networks, err = byID(ctx, a, nets, func(n *Network) string { return n.ID }); err != nil {
		return s, err
	}
	if s.subnets, err = byID(ctx, a, subnets, func(n *Subnet) string { return n.ID }); err != nil {
		return s, err
	}
	if s.groups, err = byID(ctx, a, groups, func(g *SecurityGroup) string { return g.ID }); err != nil {
		return s, err
	}
	floating, err := ListBy[FloatingIP](ctx, a, "port_id", ids)
	s.floating = map[string][]FloatingIP{}
	for _, f := range floating {
		if f.PortID != nil {
			s.floating[*f.PortID] = append(s.floating[*f.PortID], f)
		}
	}
	return s, err
}

// Describe returns ports as the state keeps them, in the same order.
func (c *Client) Describe(ctx context.Context, ports []Port) ([]networks.ExternalPort, error) {
	a, err := c.Own(ctx)
	if err != nil {
		return nil, err
	}
	s, err := around(ctx, a, ports)
	if err != nil {
		return nil, err
	}
	all := make([]networks.ExternalPort, len(ports))
	for i := range ports {
		all[i] = s.describe(&ports[i])
	}
	return all, nil
}

func (s *surroundings) describe(p *Port) networks.ExternalPort {
	e := networks.ExternalPort{ID: structs.PortID(p.ID), NetworkID: structs.NetworkID(p.NetworkID), MAC: p.MAC,
		Status: networks.PortStatus(p.Status),
		VIF:    networks.VIF{Type: p.VIFType, Bridge: p.VIFDetails.Bridge, Hybrid: value(p.VIFDetails.Hybrid)}}
	if d := p.VIFDetails; p.VIFType == networks.VIFVhostUser {
		e.VIF.Socket, e.VIF.Server, e.VIF.PlugOVS = d.Socket, d.Mode != "client", d.PlugOVS
	}
	if e.VIF.Bridge == "" { // Neutron leaves out the usual names
		e.VIF.Bridge = usualBridge(p)
	}
	if n := s.networks[p.NetworkID]; n != nil {
		e.Network, e.MTU = n.Name, n.MTU
	}
	for _, ip := range p.FixedIPs {
		e.FixedIPs = append(e.FixedIPs, networks.FixedIP{SubnetID: structs.SubnetID(ip.SubnetID),
			Address: address(ip.Address)})
		if subnet := s.subnets[ip.SubnetID]; subnet != nil {
			e.Subnets = append(e.Subnets, subnet.describe())
		}
	}
	for _, f := range s.floating[p.ID] {
		e.FloatingIPs = append(e.FloatingIPs, networks.ExternalAddress{Floating: address(f.Address),
			Fixed: address(value(f.FixedIP))})
	}
	slices.SortFunc(e.FloatingIPs, func(a, b networks.ExternalAddress) int { return a.Floating.Compare(b.Floating) })
	for _, id := range p.Groups {
		if g := s.groups[id]; g != nil {
			e.Groups = append(e.Groups, networks.ExternalGroup{ID: structs.SecurityGroupID(id), Name: g.Name})
		}
	}
	slices.SortFunc(e.Groups, func(a, b networks.ExternalGroup) int {
		return strings.Compare(string(a.ID), string(b.ID))
	})
	return e
}

// usualBridge returns the name that Neutron's agents give the bridge of a port, or "".
func usualBridge(p *Port) string {
	switch {
	case p.VIFType == "ovs" || p.VIFDetails.PlugOVS:
		return "br-int"
	case p.VIFType == "bridge" && len(p.NetworkID) >= 11:
		return "brq" + p.NetworkID[:11]
	}
	return ""
}

func (s *Subnet) describe() networks.Subnet {
	cidr, _ := netip.ParsePrefix(s.CIDR)
	n := networks.Subnet{ID: structs.SubnetID(s.ID), NetworkID: structs.NetworkID(s.NetworkID), CIDR: cidr,
		Gateway: address(value(s.Gateway)), NoDHCP: !s.DHCP, RAMode: networks.IPv6Mode(value(s.RAMode)),
		AddressMode: networks.IPv6Mode(value(s.AddressMode))}
	for _, text := range s.NameServers {
		if a := address(text); a.IsValid() {
			n.NameServers = append(n.NameServers, a)
		}
	}
	for _, r := range s.HostRoutes {
		to, err := netip.ParsePrefix(r.Destination)
		if via := address(r.NextHop); err == nil && via.IsValid() {
			n.HostRoutes = append(n.HostRoutes, networks.Route{Destination: to, NextHop: via})
		}
	}
	return n
}

// value returns *p, or the zero value if p is nil.
func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// address parses an address; the zero value is for none.
func address(text string) netip.Addr {
	a, _ := netip.ParseAddr(text)
	return a
}

package networks

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// EgressMode says which packets pass between a subnet and the external network of its router.
type EgressMode string

// Egress modes. Floating IPs work only with EgressOpen and EgressFloating.
const (
	EgressOpen     EgressMode = ""         // all, translated as the router does it
	EgressNone     EgressMode = "none"     // none
	EgressFloating EgressMode = "floating" // those of addresses with a floating IP
	EgressNAT      EgressMode = "nat"      // those of connections from inside, with one floating IP as their source
)

// Egress restricts an IPv4 subnet of a router, and the IPv6 subnets of its network.
type Egress struct {
	SubnetID structs.SubnetID `codec:"s,omitempty"` // "" for the subnets without an Egress of their own
	Mode     EgressMode       `codec:"m,omitempty"`
	// NATPort has the floating IP of EgressNAT. While it has none that works, the mode is EgressNone.
	NATPort structs.PortID `codec:"nat,omitempty"`
	NoIPv6  bool           `codec:"no6,omitempty"` // IPv6 has EgressNone instead of EgressOpen
	// Routes are the extra routes that the subnet relies on. While the router lacks one, the subnet's packets for
	// that destination are dropped. A route whose target is gone has no next hop.
	Routes []Route `codec:"rt,omitempty"`
	// Closed has the IP versions of which the router forwards no packet of the subnet, not even to its other subnets.
	Closed []int `codec:"closed,omitempty"`
}

// Restricts reports whether any packets are kept from the external network.
func (e Egress) Restricts() bool { return e.Mode != EgressOpen || e.NoIPv6 || len(e.Closed) > 0 }

func (e Egress) equal(o Egress) bool {
	return e.SubnetID == o.SubnetID && e.Mode == o.Mode && e.NATPort == o.NATPort && e.NoIPv6 == o.NoIPv6 &&
		slices.Equal(e.Routes, o.Routes) && slices.Equal(e.Closed, o.Closed)
}

// Blackhole drops the packets that enter a router by an interface, unless a route with a longer prefix matches.
type Blackhole struct {
	PortID      structs.PortID `codec:"p"`
	Destination netip.Prefix   `codec:"d"`
}

// HostEgress is the mode of a subnet, unless that is EgressOpen.
type HostEgress struct {
	Subnet  netip.Prefix `codec:"s"`
	Mode    EgressMode   `codec:"m"`
	Address netip.Addr   `codec:"a,omitempty"` // of EgressNAT: a floating IP on the gateway host
}

// egressOf returns the restriction of one of the router's subnets.
func (v *Router) egressOf(r state.Reader, s *Subnet) Egress {
	i := slices.IndexFunc(v.Egress, func(e Egress) bool {
		if s.IPVersion() == 4 {
			return e.SubnetID == s.ID
		}
		other := GetSubnet(r, e.SubnetID)
		return other != nil && other.NetworkID == s.NetworkID
	})
	if i < 0 {
		i = slices.IndexFunc(v.Egress, func(e Egress) bool { return e.SubnetID == "" })
	}
	switch {
	case i < 0:
		return Egress{}
	case slices.Contains(v.Egress[i].Closed, s.IPVersion()):
		return Egress{Mode: EgressNone, Routes: v.deadEnds(r, s)}
	case s.IPVersion() == 4:
		return v.Egress[i]
	case v.Egress[i].NoIPv6:
		return Egress{Mode: EgressNone, Routes: v.Egress[i].Routes}
	}
	return Egress{Routes: v.Egress[i].Routes}
}

// deadEnds returns a route without a next hop for each destination that the router has outside a subnet. The default
// routes alone would lose against the longer prefixes.
func (v *Router) deadEnds(r state.Reader, s *Subnet) []Route {
	all := []Route{{Destination: netip.PrefixFrom(s.CIDR.Addr(), 0).Masked()}}
	for _, other := range interfaceSubnets(r, v.ID) {
		if other.ID != s.ID {
			all = append(all, Route{Destination: other.CIDR})
		}
	}
	for _, extra := range v.Routes {
		all = append(all, Route{Destination: extra.Destination})
	}
	return all
}

// Blackholes returns the routes that the subnets of the router rely on and that it lacks.
func (v *Router) Blackholes(r state.Reader) (all []Blackhole) {
	if len(v.Egress) == 0 {
		return nil
	}
	for _, p := range RouterInterfaces(r, v.ID) {
		for _, ip := range p.FixedIPs {
			for _, route := range v.egressOf(r, GetSubnet(r, ip.SubnetID)).Routes {
				if route.Destination.Addr().Is4() == ip.Address.Is4() && !slices.Contains(v.Routes, route) {
					all = append(all, Blackhole{p.ID, route.Destination})
				}
			}
		}
	}
	return all
}

// hostEgress returns the restricted subnets of a router.
func hostEgress(r state.Reader, v *Router) (all []HostEgress) {
	if len(v.Egress) == 0 {
		return nil
	}
	var natPorts []structs.PortID
	for _, s := range interfaceSubnets(r, v.ID) {
		if e := v.egressOf(r, s); e.Mode != EgressOpen {
			all, natPorts = append(all, HostEgress{Subnet: s.CIDR, Mode: e.Mode}), append(natPorts, e.NATPort)
		}
	}
	for i := range all {
		e := &all[i]
		if e.Mode != EgressNAT {
			continue
		}
		for f := range PortFloatingIPs(r, natPorts[i]) {
			if f.RouterID == v.ID && floats(all, f.FixedIP) {
				e.Address = f.Address
			}
		}
		if !e.Address.IsValid() {
			e.Mode = EgressNone
		}
	}
	return all
}

// floats reports whether a floating IP that leads to an address works.
func floats(egress []HostEgress, a netip.Addr) bool {
	return !slices.ContainsFunc(egress, func(e HostEgress) bool {
		return e.Subnet.Contains(a) && e.Mode != EgressFloating
	})
}

// SetRouting replaces the restrictions and the extra routes of a router, as a part of a command. It writes
// nothing if they are the same.
func SetRouting(tx *state.Txn, old *Router, egress []Egress, routes []Route, now structs.Time) error {
	if slices.EqualFunc(old.Egress, egress, Egress.equal) && slices.Equal(old.Routes, routes) {
		return nil
	}
	v := *old
	v.Egress, v.Routes = egress, routes
	if err := checkRoutes(tx, &v); err != nil {
		return err
	}
	touchRouter(tx, &v, now)
	return nil
}

// SetDHCP replaces what DHCP tells the instances of a subnet, as a part of a command.
func SetDHCP(tx *state.Txn, old *Subnet, nameServers []netip.Addr, options []DHCPOption, now structs.Time) {
	s := *old
	s.NameServers, s.DHCPOptions = nameServers, options
	s.changed(now)
	subnetTable.Put(tx, &s)
}

var exitChecks []func(state.Reader, structs.NetworkID) error

// OnNewExit registers a function that can refuse a further way out of a network: a router's interface, a subnet's
// gateway, or that it becomes external. The state has the change already. Call it from init.
func OnNewExit(check func(state.Reader, structs.NetworkID) error) {
	exitChecks = append(exitChecks, check)
}

func checkExits(r state.Reader, id structs.NetworkID) error {
	for _, check := range exitChecks {
		if err := check(r, id); err != nil {
			return err
		}
	}
	return nil
}

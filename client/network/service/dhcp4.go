package service

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// UDP ports of DHCPv4.
const (
	portDHCPv4       = 67
	clientPortDHCPv4 = 68
)

// leaseTime is the time after which instances must have asked for their address again. Servers give
// an address to another port only after the port with the address is gone.
const leaseTime = 24 * time.Hour

// classlessRouteMicrosoft is option 121 for old versions of Windows.
const classlessRouteMicrosoft = dhcpv4.GenericOptionCode(249)

var (
	everyIPv4     = netip.MustParsePrefix("0.0.0.0/0")
	broadcastIPv4 = netip.AddrFrom4([4]byte{255, 255, 255, 255})
)

// answerDHCPv4 returns the reply to a frame with a DHCPv4 message, or nil. The reply goes to the
// instance alone, even if it asks for a broadcast.
func (n *network) answerDHCPv4(f *frame) *frame {
	request, err := dhcpv4.FromBytes(f.payload)
	if err != nil {
		return nil
	}
	reply := n.dhcpv4(f.source.String(), request)
	if reply == nil {
		return nil
	}
	to := broadcastIPv4
	if reply.MessageType() != dhcpv4.MessageTypeNak {
		if client := ipv4(request.ClientIPAddr); !client.IsUnspecified() {
			to = client
		} else if !request.IsBroadcast() {
			to = ipv4(reply.YourIPAddr)
		}
	}
	return &frame{source: n.mac, target: f.source, protocol: protoUDP,
		from:    netip.AddrPortFrom(ipv4(reply.ServerIdentifier()), portDHCPv4),
		to:      netip.AddrPortFrom(to, clientPortDHCPv4),
		payload: reply.ToBytes()}
}

// ipv4 returns an address of a message. Messages that leave it out mean 0.0.0.0.
func ipv4(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip.To4())
	if !a.IsValid() {
		return netip.IPv4Unspecified()
	}
	return a
}

// dhcpv4 returns the reply to a message from an instance, or nil. The network stores nothing: a
// port always has the same address, so releasing and declining an address changes nothing.
func (n *network) dhcpv4(mac string, m *dhcpv4.DHCPv4) *dhcpv4.DHCPv4 {
	port := n.port(mac)
	if m.OpCode != dhcpv4.OpcodeBootRequest || port == nil || m.ClientHWAddr.String() != mac ||
		!ipv4(m.GatewayIPAddr).IsUnspecified() {
		return nil
	}
	wanted := ipv4(m.RequestedIPAddress())
	if client := ipv4(m.ClientIPAddr); !client.IsUnspecified() {
		wanted = client
	}
	lease, subnet := n.leaseIPv4(port, wanted)
	if subnet == nil {
		return nil
	}
	server := n.serverIPv4(subnet)
	if id := m.ServerIdentifier(); id != nil && ipv4(id) != server {
		return nil // for another server, on a physical network
	}
	reply := &dhcpv4.DHCPv4{OpCode: dhcpv4.OpcodeBootReply, HWType: m.HWType, TransactionID: m.TransactionID,
		Flags: m.Flags, ClientHWAddr: m.ClientHWAddr, Options: dhcpv4.Options{}}
	reply.UpdateOption(dhcpv4.OptServerIdentifier(server.AsSlice()))
	if id := m.Options.Get(dhcpv4.OptionClientIdentifier); id != nil { // RFC 6842
		reply.Options[dhcpv4.OptionClientIdentifier.Code()] = id
	}
	switch m.MessageType() {
	case dhcpv4.MessageTypeDiscover:
		reply.UpdateOption(dhcpv4.OptMessageType(dhcpv4.MessageTypeOffer))
	case dhcpv4.MessageTypeRequest:
		if wanted != lease {
			reply.UpdateOption(dhcpv4.OptMessageType(dhcpv4.MessageTypeNak))
			reply.UpdateOption(dhcpv4.OptMessage("the port does not have this address"))
			return reply
		}
		reply.UpdateOption(dhcpv4.OptMessageType(dhcpv4.MessageTypeAck))
	case dhcpv4.MessageTypeInform:
		if wanted != lease {
			return nil
		}
		reply.UpdateOption(dhcpv4.OptMessageType(dhcpv4.MessageTypeAck))
		n.addOptionsIPv4(reply, m, port, lease, subnet)
		return reply
	default:
		return nil
	}
	reply.ClientIPAddr, reply.YourIPAddr = m.ClientIPAddr, lease.AsSlice()
	reply.UpdateOption(dhcpv4.OptIPAddressLeaseTime(leaseTime))
	reply.UpdateOption(dhcpv4.OptRenewTimeValue(leaseTime / 2))
	reply.UpdateOption(dhcpv4.OptRebindingTimeValue(leaseTime * 7 / 8))
	n.addOptionsIPv4(reply, m, port, lease, subnet)
	return reply
}

// leaseIPv4 returns the address for a port: the one that the instance names if the port has it,
// otherwise the first. Instances keep their address when the port gets another.
func (n *network) leaseIPv4(p *networks.HostPort, wanted netip.Addr) (lease netip.Addr, subnet *networks.Subnet) {
	for _, ip := range p.FixedIPs {
		s := n.subnet(ip)
		if s == nil || s.NoDHCP || !ip.Address.Is4() {
			continue
		}
		if subnet == nil || ip.Address == wanted {
			lease, subnet = ip.Address, s
		}
	}
	return lease, subnet
}

// serverIPv4 returns the address at which instances in a subnet renew their leases.
func (n *network) serverIPv4(s *networks.Subnet) netip.Addr {
	if a := n.serviceIP(s); a.IsValid() {
		return a
	}
	return metadataIPv4
}

// addOptionsIPv4 adds the options that a client asks for, and those of the subnet and the port.
// The MTU is not optional.
func (n *network) addOptionsIPv4(reply, request *dhcpv4.DHCPv4, p *networks.HostPort, lease netip.Addr,
	s *networks.Subnet) {
	add := func(o dhcpv4.Option) {
		if request.IsOptionRequested(o.Code) {
			reply.UpdateOption(o)
		}
	}
	mask := net.CIDRMask(s.CIDR.Bits(), 32)
	reply.UpdateOption(dhcpv4.OptSubnetMask(mask))
	if n.MTU > 0 {
		reply.UpdateOption(dhcpv4.Option{Code: dhcpv4.OptionInterfaceMTU, Value: dhcpv4.Uint16(n.MTU)})
	}
	routes, gateway := n.routesIPv4(s)
	if gateway.IsValid() {
		add(dhcpv4.OptRouter(gateway.AsSlice()))
	}
	add(dhcpv4.OptClasslessStaticRoute(routes...))
	add(dhcpv4.Option{Code: classlessRouteMicrosoft, Value: dhcpv4.Routes(routes)})
	if servers := n.nameServers(s); len(servers) > 0 {
		add(dhcpv4.OptDNS(netIPs(servers)...))
	}
	add(dhcpv4.OptDomainName(n.searchList()[0]))
	add(dhcpv4.OptHostName(networks.AddressName(p.Hostname, lease)))
	for _, o := range slices.Concat(s.DHCPOptions, p.DHCPOptions) {
		if o.IPVersion != 6 {
			addPortOptionIPv4(reply, o)
		}
	}
}

// addPortOptionIPv4 sets an option that a user chose, or removes it if the value is empty. Boot
// programs of network cards read some of them from the header.
func addPortOptionIPv4(reply *dhcpv4.DHCPv4, o networks.DHCPOption) {
	code, value, err := encodeOption(o)
	switch {
	case err != nil: // Update has logged it
	case len(value) == 0:
		delete(reply.Options, uint8(code))
	case code == serverAddressOption:
		reply.ServerIPAddr = value[:4]
	default:
		reply.Options[uint8(code)] = value
		switch uint8(code) {
		case dhcpv4.OptionTFTPServerName.Code():
			reply.ServerHostName = string(value)
		case dhcpv4.OptionBootfileName.Code():
			reply.BootFileName = string(value)
		}
	}
}

// routesIPv4 returns the routes for instances in a subnet, and their gateway. Clients ignore the
// gateway if they receive routes, so the routes contain it.
func (n *network) routesIPv4(s *networks.Subnet) (routes []*dhcpv4.Route, gateway netip.Addr) {
	gateway = s.Gateway
	add := func(destination netip.Prefix, via netip.Addr) {
		destination = destination.Masked()
		routes = append(routes, &dhcpv4.Route{Router: via.AsSlice(), Dest: &net.IPNet{
			IP: destination.Addr().AsSlice(), Mask: net.CIDRMask(destination.Bits(), 32)}})
	}
	for i := range n.Subnets {
		if other := &n.Subnets[i]; other.IPVersion() == 4 && other.ID != s.ID {
			add(other.CIDR, netip.IPv4Unspecified())
		}
	}
	metadata := netip.PrefixFrom(metadataIPv4, 32)
	for _, r := range s.HostRoutes {
		switch {
		case !r.Destination.Addr().Is4() || !r.NextHop.Is4(): // the library would panic
		case r.Destination != everyIPv4:
			add(r.Destination, r.NextHop)
		case !gateway.IsValid():
			gateway = r.NextHop
		}
	}
	if !slices.ContainsFunc(s.HostRoutes, func(r networks.Route) bool { return r.Destination == metadata }) {
		// The service address is on every host of the network, so no router is needed.
		via := n.serviceIP(s)
		if !via.IsValid() {
			via = netip.IPv4Unspecified()
		}
		add(metadata, via)
	}
	if gateway.IsValid() {
		add(everyIPv4, gateway)
	}
	return routes, gateway
}

// netIPs converts addresses for the DHCP library.
func netIPs(addresses []netip.Addr) []net.IP {
	var all []net.IP
	for _, a := range addresses {
		all = append(all, a.AsSlice())
	}
	return all
}

package service

import (
	"bytes"
	"io"
	"net/netip"
	"slices"

	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/insomniacslk/dhcp/iana"
	"github.com/insomniacslk/dhcp/rfc1035label"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// UDP ports of DHCPv6.
const (
	portDHCPv6       = 547
	clientPortDHCPv6 = 546
)

// dhcpv6Servers is the multicast address to which clients send their messages.
var dhcpv6Servers = netip.MustParseAddr("ff02::1:2")

// answerDHCPv6 returns the reply to a frame with a DHCPv6 message, or nil.
func (n *network) answerDHCPv6(f *frame) *frame {
	request, err := parseDHCPv6(f.payload)
	if err != nil {
		return nil
	}
	reply := n.dhcpv6(f.source.String(), request)
	if reply == nil {
		return nil
	}
	return &frame{source: n.mac, target: f.source, protocol: protoUDP,
		from:    netip.AddrPortFrom(linkLocal(n.ServiceMAC), portDHCPv6),
		to:      netip.AddrPortFrom(f.from.Addr(), clientPortDHCPv6),
		payload: reply.ToBytes()}
}

// parseDHCPv6 decodes a message of a client as far as the answers depend on it. The library would
// decode everything, and takes seconds for names that are made for it.
func parseDHCPv6(b []byte) (*dhcpv6.Message, error) {
	if len(b) < 4 {
		return nil, io.ErrUnexpectedEOF
	}
	m := &dhcpv6.Message{MessageType: dhcpv6.MessageType(b[0]), TransactionID: [3]byte(b[1:4])}
	return m, m.Options.FromBytesWithParser(b[4:], parseOptionIPv6)
}

func parseOptionIPv6(code dhcpv6.OptionCode, b []byte) (dhcpv6.Option, error) {
	const identityLength, addressLength = 12, 24 // before their own options
	switch {
	case code == dhcpv6.OptionServerID:
		return dhcpv6.ParseOption(code, b)
	case code == dhcpv6.OptionIANA && len(b) >= identityLength:
		ia := &dhcpv6.OptIANA{IaId: [4]byte(b)}
		return ia, ia.Options.FromBytesWithParser(b[identityLength:], parseOptionIPv6)
	case code == dhcpv6.OptionIAAddr && len(b) >= addressLength:
		return &dhcpv6.OptIAAddress{IPv6Addr: bytes.Clone(b[:16])}, nil
	case code == dhcpv6.OptionIANA, code == dhcpv6.OptionIAAddr:
		return nil, io.ErrUnexpectedEOF
	}
	return &dhcpv6.OptionGeneric{OptionCode: code, OptionData: bytes.Clone(b)}, nil
}

// leasesIPv6 returns the addresses that a port gets by DHCPv6, one in each subnet, and all subnets
// of the port that use DHCPv6. In stateless subnets it gives the DNS servers and no address.
func (n *network) leasesIPv6(p *networks.HostPort) (leases []netip.Addr, subnets []*networks.Subnet) {
	for _, ip := range p.FixedIPs {
		s := n.subnet(ip)
		if s == nil || s.NoDHCP || s.IPVersion() == 4 || slices.Contains(subnets, s) {
			continue
		}
		switch {
		case s.AddressMode == networks.ModeStateful, s.AddressMode == "" && s.RAMode == "":
			leases = append(leases, ip.Address)
			subnets = append(subnets, s)
		case s.AddressMode == networks.ModeStateless:
			subnets = append(subnets, s)
		}
	}
	return leases, subnets
}

// dhcpv6 returns the reply to a message from an instance, or nil. As with DHCPv4, nothing is
// stored.
func (n *network) dhcpv6(mac string, m *dhcpv6.Message) *dhcpv6.Message {
	port := n.port(mac)
	if port == nil {
		return nil
	}
	leases, subnets := n.leasesIPv6(port)
	client := m.GetOneOption(dhcpv6.OptionClientID)
	if len(subnets) == 0 || client == nil && m.MessageType != dhcpv6.MessageTypeInformationRequest {
		return nil
	}
	// All hosts of the network are the same server.
	own := &dhcpv6.DUIDLL{HWType: iana.HWTypeEthernet, LinkLayerAddr: n.mac}
	server := m.Options.ServerID()
	if server != nil && !server.Equal(own) {
		return nil
	}
	reply := &dhcpv6.Message{MessageType: dhcpv6.MessageTypeReply, TransactionID: m.TransactionID}
	reply.AddOption(dhcpv6.OptServerID(own))
	if client != nil {
		reply.AddOption(client)
	}
	switch m.MessageType {
	case dhcpv6.MessageTypeSolicit:
		if m.GetOneOption(dhcpv6.OptionRapidCommit) != nil {
			reply.AddOption(&dhcpv6.OptionGeneric{OptionCode: dhcpv6.OptionRapidCommit})
		} else {
			reply.MessageType = dhcpv6.MessageTypeAdvertise
			reply.AddOption(dhcpv6.OptPreference(255)) // the client need not wait for other servers
		}
		addLeasesIPv6(reply, m, leases)
	case dhcpv6.MessageTypeRequest, dhcpv6.MessageTypeRenew:
		if server == nil {
			return nil
		}
		addLeasesIPv6(reply, m, leases)
	case dhcpv6.MessageTypeRebind:
		addLeasesIPv6(reply, m, leases)
	case dhcpv6.MessageTypeConfirm:
		return confirmIPv6(reply, m, subnets)
	case dhcpv6.MessageTypeRelease, dhcpv6.MessageTypeDecline:
		if server == nil {
			return nil
		}
		reply.AddOption(&dhcpv6.OptStatusCode{StatusCode: iana.StatusSuccess})
		return reply
	case dhcpv6.MessageTypeInformationRequest:
	default:
		return nil
	}
	n.addOptionsIPv6(reply, port, subnets)
	return reply
}

// addLeasesIPv6 answers the address requests of a message. A client with several gets all addresses
// for the first. Addresses that the port no longer has expire at once.
func addLeasesIPv6(reply, m *dhcpv6.Message, leases []netip.Addr) {
	for _, asked := range m.Options.IANA() {
		given := &dhcpv6.OptIANA{IaId: asked.IaId}
		for _, a := range leases {
			given.T1, given.T2 = leaseTime/2, leaseTime*4/5
			given.Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: a.AsSlice(), PreferredLifetime: leaseTime,
				ValidLifetime: leaseTime})
		}
		if m.MessageType != dhcpv6.MessageTypeSolicit {
			for _, old := range asked.Options.Addresses() {
				if a, _ := netip.AddrFromSlice(old.IPv6Addr); !slices.Contains(leases, a) {
					given.Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: old.IPv6Addr})
				}
			}
		}
		if len(leases) == 0 {
			given.Options.Add(&dhcpv6.OptStatusCode{StatusCode: iana.StatusNoAddrsAvail,
				StatusMessage: "the port has no address for this request"})
		}
		reply.AddOption(given)
		leases = nil
	}
}

// confirmIPv6 says whether the addresses of a client fit the network that it is connected to now.
func confirmIPv6(reply, m *dhcpv6.Message, subnets []*networks.Subnet) *dhcpv6.Message {
	status, asked := iana.StatusSuccess, false
	for _, ia := range m.Options.IANA() {
		for _, old := range ia.Options.Addresses() {
			a, _ := netip.AddrFromSlice(old.IPv6Addr)
			asked = true
			if !slices.ContainsFunc(subnets, func(s *networks.Subnet) bool { return s.CIDR.Contains(a) }) {
				status = iana.StatusNotOnLink
			}
		}
	}
	if !asked {
		return nil
	}
	reply.AddOption(&dhcpv6.OptStatusCode{StatusCode: status})
	return reply
}

// addOptionsIPv6 adds the DNS servers and the options of the port.
func (n *network) addOptionsIPv6(reply *dhcpv6.Message, p *networks.HostPort, subnets []*networks.Subnet) {
	var servers []netip.Addr
	for _, s := range subnets {
		for _, a := range n.nameServers(s) {
			if !slices.Contains(servers, a) {
				servers = append(servers, a)
			}
		}
	}
	if len(servers) > 0 {
		reply.AddOption(dhcpv6.OptDNS(netIPs(servers)...))
	}
	reply.AddOption(dhcpv6.OptDomainSearchList(&rfc1035label.Labels{Labels: n.searchList()}))
	for _, o := range p.DHCPOptions {
		if o.IPVersion != 6 {
			continue
		}
		code, value, err := encodeOption(o)
		if err != nil {
			continue // Update has logged it
		}
		reply.Options.Del(dhcpv6.OptionCode(code))
		if len(value) > 0 {
			reply.AddOption(&dhcpv6.OptionGeneric{OptionCode: dhcpv6.OptionCode(code), OptionData: value})
		}
	}
}

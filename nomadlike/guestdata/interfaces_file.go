package guestdata

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// InterfacesFile returns Debian's /etc/network/interfaces for the devices eth0, eth1 and so on, or nil if
// the guest gets all its addresses from the network. It has only numbers and addresses of the user's.
func (g *Guest) InterfacesFile() []byte {
	text, needed := []byte("auto lo\niface lo inet loopback\n"), false
	routed := map[string]bool{} // ifupdown fails at a second gateway of a family
	for n, i := range g.Interfaces {
		for k, ip := range i.firstAddresses() {
			if k == 0 {
				text = fmt.Appendf(text, "\nauto eth%d\n", n)
			}
			s, family := i.subnet(ip), "inet"
			if ip.Address.Is6() {
				family = "inet6"
			}
			text = fmt.Appendf(text, "iface eth%d %s %s\n", n, family, methodOf(s))
			if methodOf(s) == "dhcp" && ip.Address.Is4() && s.Gateway.IsValid() {
				routed[family] = true // the lease names the gateway
			}
			if methodOf(s) != "static" {
				continue
			}
			needed = true
			mask := strconv.Itoa(s.CIDR.Bits()) // BusyBox's ifup takes no length in the address
			if ip.Address.Is4() {
				mask = netmask(s.CIDR)
			}
			text = fmt.Appendf(text, "    address %s\n    netmask %s\n", bare(ip.Address), mask)
			if s.Gateway.IsValid() && !routed[family] {
				text, routed[family] = fmt.Appendf(text, "    gateway %s\n", bare(s.Gateway)), true
			}
			if mtu := i.staticMTU(); mtu != nil {
				text = fmt.Appendf(text, "    mtu %d\n", *mtu)
			}
			if servers := dnsServices(s); len(servers) > 0 {
				text = append(text, "    dns-nameservers"...)
				for _, server := range servers {
					text = fmt.Appendf(text, " %s", bare(server.Address))
				}
				text = append(text, '\n')
			}
			for _, r := range s.HostRoutes {
				text = fmt.Appendf(text, "    up ip route replace %s via %s dev eth%d\n", r.Destination.Masked(),
					bare(r.NextHop), n)
			}
		}
	}
	if !needed {
		return nil
	}
	return text
}

// bare removes the zone of an IPv6 address, which can be any text: ifupdown would run it as root.
func bare(a netip.Addr) netip.Addr { return a.WithZone("") }

func methodOf(s *networks.Subnet) string {
	switch {
	case slices.Contains([]string{"slaac", "dhcpv6-stateless"}, string(s.AddressMode)):
		return "auto"
	case s.NoDHCP:
		return "static"
	}
	return "dhcp"
}

package guestdata

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestInterfacesFile(t *testing.T) {
	t.Parallel()
	nic := func(address string) Interface {
		p := netip.MustParsePrefix(address)
		return Interface{MTU: 1450, FixedIPs: []networks.FixedIP{{Address: p.Addr()}}, Subnets: []networks.Subnet{{
			CIDR: p.Masked(), Gateway: p.Masked().Addr().Next(), NameServers: []netip.Addr{p.Addr().Next()}}}}
	}
	g := &Guest{Interfaces: []Interface{nic("10.0.0.5/24")}}
	require.Nil(t, g.InterfacesFile())
	g.Interfaces = append(g.Interfaces, WithoutDHCP([]Interface{nic("10.1.0.5/16"), nic("fd00::5/64")})...)
	require.Equal(t, `auto lo
iface lo inet loopback

auto eth0
iface eth0 inet dhcp

auto eth1
iface eth1 inet static
    address 10.1.0.5
    netmask 255.255.0.0
    mtu 1450
    dns-nameservers 10.1.0.6

auto eth2
iface eth2 inet6 static
    address fd00::5
    netmask 64
    gateway fd00::1
    mtu 1450
    dns-nameservers fd00::6
`, string(g.InterfacesFile()))
	g.Interfaces[0].Subnets[0].Gateway = netip.Addr{}
	require.Contains(t, string(g.InterfacesFile()), "    gateway 10.1.0.1\n")
}

// The addresses of an external Neutron have not passed our API, which refuses zones.
func TestInterfacesFileHasNoTextOfUsers(t *testing.T) {
	t.Parallel()
	const text = "$(reboot)\n    up reboot"
	a := netip.MustParseAddr("fd00::1%" + text)
	cidr := netip.MustParsePrefix("fd00::/64")
	g := &Guest{Name: text, Hostname: text, Interfaces: []Interface{{Device: text, MAC: text, Tag: text,
		FixedIPs: []networks.FixedIP{{Address: a}},
		Subnets: []networks.Subnet{{Resource: networks.Resource{Name: text}, CIDR: cidr, NoDHCP: true, Gateway: a,
			NameServers: []netip.Addr{a}, HostRoutes: []networks.Route{{Destination: cidr, NextHop: a}}}}}}}
	file := string(g.InterfacesFile())
	require.Contains(t, file, "    up ip route replace fd00::/64 via fd00::1 dev eth0\n")
	require.NotContains(t, file, "reboot")
}

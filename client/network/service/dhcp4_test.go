package service

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func hw(mac string) net.HardwareAddr {
	a, err := net.ParseMAC(mac)
	if err != nil {
		panic(err)
	}
	return a
}

// ask returns the reply to a DHCPv4 message of an instance.
func ask(t *testing.T, n *network, mac string, kind dhcpv4.MessageType, change ...dhcpv4.Modifier) *dhcpv4.DHCPv4 {
	t.Helper()
	m, err := dhcpv4.New(append([]dhcpv4.Modifier{dhcpv4.WithHwAddr(hw(mac)), dhcpv4.WithMessageType(kind)},
		change...)...)
	require.NoError(t, err)
	return n.dhcpv4(mac, m)
}

func requested(a string) dhcpv4.Modifier {
	return dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(net.ParseIP(a)))
}

func chosen(a string) dhcpv4.Modifier {
	return dhcpv4.WithOption(dhcpv4.OptServerIdentifier(net.ParseIP(a)))
}

func TestDHCPv4Messages(t *testing.T) {
	t.Parallel()
	const (
		discover, offer, request = dhcpv4.MessageTypeDiscover, dhcpv4.MessageTypeOffer, dhcpv4.MessageTypeRequest
		ack, nak                 = dhcpv4.MessageTypeAck, dhcpv4.MessageTypeNak
	)
	client := func(a string) dhcpv4.Modifier { return dhcpv4.WithClientIP(net.ParseIP(a)) }
	for name, c := range map[string]struct {
		mac     string
		kind    dhcpv4.MessageType
		change  []dhcpv4.Modifier
		want    dhcpv4.MessageType // none: no reply
		address string
	}{
		"discover":                 {webMAC, discover, nil, offer, "10.0.0.11"},
		"discover another address": {webMAC, discover, []dhcpv4.Modifier{requested("10.0.0.99")}, offer, "10.0.0.11"},
		"discover the second":      {webMAC, discover, []dhcpv4.Modifier{requested("10.0.0.12")}, offer, "10.0.0.12"},
		"unknown MAC address":      {"fa:16:3e:00:00:99", discover, nil, 0, ""},
		"port on another host":     {"fa:16:3e:00:00:13", discover, nil, 0, ""},
		"select": {webMAC, request, []dhcpv4.Modifier{chosen("10.0.0.2"), requested("10.0.0.11")},
			ack, "10.0.0.11"},
		"select another server": {webMAC, request, []dhcpv4.Modifier{chosen("10.0.0.3"), requested("10.0.0.11")},
			0, ""},
		"start with the old address": {webMAC, request, []dhcpv4.Modifier{requested("10.0.0.11")}, ack, "10.0.0.11"},
		"start with a wrong address": {webMAC, request, []dhcpv4.Modifier{requested("192.168.0.7")}, nak, ""},
		"renew or rebind":            {webMAC, request, []dhcpv4.Modifier{client("10.0.0.11")}, ack, "10.0.0.11"},
		"renew a lost address":       {webMAC, request, []dhcpv4.Modifier{client("10.0.0.13")}, nak, ""},
		"request without an address": {webMAC, request, nil, nak, ""},
		"inform": {webMAC, dhcpv4.MessageTypeInform, []dhcpv4.Modifier{client("10.0.0.11")}, ack,
			"0.0.0.0"},
		"inform of another's": {webMAC, dhcpv4.MessageTypeInform, []dhcpv4.Modifier{client("10.0.0.21")}, 0, ""},
		"release": {webMAC, dhcpv4.MessageTypeRelease, []dhcpv4.Modifier{client("10.0.0.11")}, 0,
			""},
		"decline": {webMAC, dhcpv4.MessageTypeDecline, []dhcpv4.Modifier{requested("10.0.0.11")}, 0,
			""},
		"by a relay": {webMAC, discover, []dhcpv4.Modifier{dhcpv4.WithGatewayIP(net.IP{10, 0, 0, 9})},
			0, ""},
		"no message type": {webMAC, 0, []dhcpv4.Modifier{func(d *dhcpv4.DHCPv4) {
			d.DeleteOption(dhcpv4.OptionDHCPMessageType)
		}}, 0, ""},
	} {
		reply := ask(t, newSample(t, nil), c.mac, c.kind, c.change...)
		if c.want == dhcpv4.MessageTypeNone {
			require.Nil(t, reply, name)
			continue
		}
		require.NotNil(t, reply, name)
		require.Equal(t, c.want, reply.MessageType(), name)
		require.Equal(t, "10.0.0.2", reply.ServerIdentifier().String(), name)
		if c.want == nak {
			require.Nil(t, reply.YourIPAddr, name)
			continue
		}
		require.Equal(t, c.address, ipv4(reply.YourIPAddr).String(), name)
		require.Equal(t, c.kind != dhcpv4.MessageTypeInform, reply.Options.Has(dhcpv4.OptionIPAddressLeaseTime), name)
	}
}

func TestDHCPv4IgnoresForeignHardwareAddress(t *testing.T) {
	t.Parallel()
	m, err := dhcpv4.NewDiscovery(hw(webMAC))
	require.NoError(t, err)
	require.NotNil(t, newSample(t, nil).dhcpv4(webMAC, m))
	require.Nil(t, newSample(t, nil).dhcpv4(bareMAC, m))
}

func TestDHCPv4Options(t *testing.T) {
	t.Parallel()
	reply := ask(t, newSample(t, nil), webMAC, dhcpv4.MessageTypeDiscover)
	require.Equal(t, "ffffff00", reply.SubnetMask().String())
	require.Equal(t, []net.IP{{10, 0, 0, 1}}, reply.Router())
	require.Equal(t, []net.IP{{10, 0, 0, 2}}, reply.DNS())
	require.Equal(t, "Web-1", reply.HostName())
	require.Equal(t, "openstacklocal", reply.DomainName())
	require.Equal(t, []byte{1450 >> 8, 1450 & 255}, reply.Options.Get(dhcpv4.OptionInterfaceMTU))
	require.Equal(t, 86400*time.Second, reply.IPAddressLeaseTime(0))
	require.Equal(t, 43200*time.Second, reply.IPAddressRenewalTime(0))
	require.Equal(t, 75600*time.Second, reply.IPAddressRebindingTime(0))
	require.Equal(t, reply.Options.Get(dhcpv4.OptionClasslessStaticRoute), reply.Options.Get(classlessRouteMicrosoft))

	reply = ask(t, newSample(t, nil), bareMAC, dhcpv4.MessageTypeDiscover)
	require.Equal(t, "host-10-0-1-11", reply.HostName())
	require.Equal(t, "169.254.169.254", reply.ServerIdentifier().String(), "the subnet has no service address")
	require.Equal(t, []net.IP{{169, 254, 169, 254}}, reply.DNS())

	reply = ask(t, newSample(t, nil), webMAC, dhcpv4.MessageTypeDiscover,
		dhcpv4.WithRequestedOptions(dhcpv4.OptionRouter), dhcpv4.WithOption(dhcpv4.OptClientIdentifier([]byte("me"))))
	require.Equal(t, []net.IP{{10, 0, 0, 1}}, reply.Router())
	require.False(t, reply.Options.Has(dhcpv4.OptionClasslessStaticRoute), "the client did not ask for it")
	require.True(t, reply.Options.Has(dhcpv4.OptionInterfaceMTU), "the MTU is not optional")
	require.Equal(t, []byte("me"), reply.Options.Get(dhcpv4.OptionClientIdentifier))
}

func TestDHCPv4Routes(t *testing.T) {
	t.Parallel()
	other, metadata := "10.0.1.0/24 0.0.0.0", "169.254.169.254/32 10.0.0.2"
	for name, c := range map[string]struct {
		change func(*networks.Subnet)
		want   []string
		router bool
	}{
		"gateway":    {func(*networks.Subnet) {}, []string{other, metadata, "0.0.0.0/0 10.0.0.1"}, true},
		"no gateway": {func(s *networks.Subnet) { s.Gateway = netip.Addr{} }, []string{other, metadata}, false},
		"host routes": {func(s *networks.Subnet) {
			s.HostRoutes = []networks.Route{{Destination: prefix("10.9.0.0/16"), NextHop: addr("10.0.0.9")},
				{Destination: prefix("fd00:9::/64"), NextHop: addr("fd00::9")}}
		}, []string{other, "10.9.0.0/16 10.0.0.9", metadata, "0.0.0.0/0 10.0.0.1"}, true},
		"default route without gateway": {func(s *networks.Subnet) {
			s.Gateway = netip.Addr{}
			s.HostRoutes = []networks.Route{{Destination: everyIPv4, NextHop: addr("10.0.0.9")}}
		}, []string{other, metadata, "0.0.0.0/0 10.0.0.9"}, true},
		"own metadata route": {func(s *networks.Subnet) {
			s.HostRoutes = []networks.Route{{Destination: prefix("169.254.169.254/32"), NextHop: addr("10.0.0.9")}}
		}, []string{other, "169.254.169.254/32 10.0.0.9", "0.0.0.0/0 10.0.0.1"}, true},
	} {
		n := newSample(t, func(n *networks.HostNetwork) { c.change(&n.Subnets[0]) })
		reply := ask(t, n, webMAC, dhcpv4.MessageTypeDiscover)
		var got []string
		for _, r := range reply.ClasslessStaticRoute() {
			got = append(got, r.Dest.String()+" "+r.Router.String())
		}
		require.Equal(t, c.want, got, name)
		require.Equal(t, c.router, reply.Options.Has(dhcpv4.OptionRouter), name)
	}
}

func TestDHCPv4NameServers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		servers []netip.Addr
		want    []net.IP
	}{
		"none given":   {nil, []net.IP{{10, 0, 0, 2}}},
		"own":          {[]netip.Addr{addr("9.9.9.9"), addr("1.1.1.1")}, []net.IP{{9, 9, 9, 9}, {1, 1, 1, 1}}},
		"switched off": {[]netip.Addr{addr("0.0.0.0")}, nil},
	} {
		n := newSample(t, func(n *networks.HostNetwork) { n.Subnets[0].NameServers = c.servers })
		require.Equal(t, c.want, ask(t, n, webMAC, dhcpv4.MessageTypeDiscover).DNS(), name)
	}
}

func TestDHCPv4WithoutDHCP(t *testing.T) {
	t.Parallel()
	n := newSample(t, func(n *networks.HostNetwork) { n.Subnets[0].NoDHCP = true })
	require.Nil(t, ask(t, n, webMAC, dhcpv4.MessageTypeDiscover))
	require.Nil(t, ask(t, n, webMAC, dhcpv4.MessageTypeRequest, requested("10.0.0.99")), "another server may know it")
}

func TestDHCPv4PortOptions(t *testing.T) {
	t.Parallel()
	n := newSample(t, func(n *networks.HostNetwork) {
		n.Ports[0].DHCPOptions = []networks.DHCPOption{{Name: "bootfile-name", Value: "pxelinux.0", IPVersion: 4},
			{Name: "tftp-server", Value: "10.0.0.66", IPVersion: 4},
			{Name: "server-ip-address", Value: "10.0.0.67", IPVersion: 4},
			{Name: "42", Value: "10.0.0.68,10.0.0.69", IPVersion: 4}, {Name: "mtu", Value: "1400", IPVersion: 4},
			{Name: "router", IPVersion: 4}, {Name: "nonsense", Value: "1", IPVersion: 4},
			{Name: "dns-server", Value: "fd00::1", IPVersion: 6}}
	})
	reply := ask(t, n, webMAC, dhcpv4.MessageTypeDiscover, dhcpv4.WithRequestedOptions(dhcpv4.OptionRouter))
	decoded, err := dhcpv4.FromBytes(reply.ToBytes())
	require.NoError(t, err)
	require.Equal(t, "pxelinux.0", decoded.BootFileName)
	require.Equal(t, "pxelinux.0", decoded.BootFileNameOption())
	require.Equal(t, "10.0.0.66", decoded.ServerHostName)
	require.Equal(t, "10.0.0.66", decoded.TFTPServerName())
	require.Equal(t, "10.0.0.67", decoded.ServerIPAddr.String())
	require.Equal(t, []net.IP{{10, 0, 0, 68}, {10, 0, 0, 69}}, decoded.NTPServers())
	require.Equal(t, []byte{1400 >> 8, 1400 & 255}, decoded.Options.Get(dhcpv4.OptionInterfaceMTU))
	require.False(t, decoded.Options.Has(dhcpv4.OptionRouter), "an empty value removes the option")

	n.Ports[0].DHCPOptions = []networks.DHCPOption{{Name: "server-ip-address"}}
	require.Nil(t, ask(t, n, webMAC, dhcpv4.MessageTypeDiscover).ServerIPAddr)
}

// TestDHCPv4Frames checks where replies go.
func TestDHCPv4Frames(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change []dhcpv4.Modifier
		to     string
	}{
		"no address yet": {[]dhcpv4.Modifier{dhcpv4.WithMessageType(dhcpv4.MessageTypeDiscover)}, "10.0.0.11"},
		"broadcast": {[]dhcpv4.Modifier{dhcpv4.WithMessageType(dhcpv4.MessageTypeDiscover), dhcpv4.WithBroadcast(true)},
			"255.255.255.255"},
		"renewal": {[]dhcpv4.Modifier{dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest),
			dhcpv4.WithClientIP(net.IP{10, 0, 0, 12})}, "10.0.0.12"},
		"refusal": {[]dhcpv4.Modifier{dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest),
			dhcpv4.WithClientIP(net.IP{10, 0, 0, 13})}, "255.255.255.255"},
	} {
		m, err := dhcpv4.New(append(c.change, dhcpv4.WithHwAddr(hw(webMAC)))...)
		require.NoError(t, err)
		f := frame{source: hw(webMAC), target: hw("ff:ff:ff:ff:ff:ff"), protocol: protoUDP,
			from: netip.MustParseAddrPort("0.0.0.0:68"), to: netip.MustParseAddrPort("255.255.255.255:67"),
			payload: m.ToBytes()}
		replies := newSample(t, nil).answer(f.bytes())
		require.Len(t, replies, 1, name)
		reply, ok := parseFrame(replies[0].bytes())
		require.True(t, ok, name)
		require.Equal(t, c.to+":68", reply.to.String(), name)
		require.Equal(t, "10.0.0.2:67", reply.from.String(), name)
		require.Equal(t, webMAC, reply.target.String(), name)
		require.Equal(t, serviceMAC, reply.source.String(), name)

		f.target = hw("fa:16:3e:00:00:99")
		require.Empty(t, newSample(t, nil).answer(f.bytes()), "for another server")
	}
}

func TestDHCPv4SubnetOptions(t *testing.T) {
	t.Parallel()
	n := newSample(t, func(n *networks.HostNetwork) {
		n.Subnets[0].DHCPOptions = []networks.DHCPOption{{Name: "domain-name", Value: "corp.example", IPVersion: 4},
			{Name: "ntp-server", Value: "10.0.0.68", IPVersion: 4}}
		n.Ports[0].DHCPOptions = []networks.DHCPOption{{Name: "ntp-server", Value: "10.0.0.69", IPVersion: 4}}
	})
	reply := ask(t, n, webMAC, dhcpv4.MessageTypeDiscover)
	require.Equal(t, "corp.example", reply.DomainName())
	require.Equal(t, []net.IP{{10, 0, 0, 69}}, reply.NTPServers(), "the port's option counts")
}

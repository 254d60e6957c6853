package service

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/insomniacslk/dhcp/iana"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// ask6 returns the reply to a DHCPv6 message that asks for an address.
func ask6(t *testing.T, n *network, kind dhcpv6.MessageType, old []string, change ...dhcpv6.Modifier) *dhcpv6.Message {
	t.Helper()
	m, err := dhcpv6.NewSolicit(hw(webMAC))
	require.NoError(t, err)
	m.MessageType = kind
	for _, a := range old {
		m.Options.OneIANA().Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: net.ParseIP(a)})
	}
	for _, c := range change {
		c(m)
	}
	return n.dhcpv6(webMAC, m)
}

func ownServer(mac string) dhcpv6.Modifier {
	return dhcpv6.WithServerID(&dhcpv6.DUIDLL{HWType: iana.HWTypeEthernet, LinkLayerAddr: hw(mac)})
}

// given returns the addresses of a reply that may be used.
func given(m *dhcpv6.Message) (all []string) {
	for _, a := range m.Options.OneIANA().Options.Addresses() {
		if a.ValidLifetime > 0 {
			all = append(all, a.IPv6Addr.String())
		}
	}
	return all
}

func TestDHCPv6Messages(t *testing.T) {
	t.Parallel()
	lease := []string{"fd00:2::11"}
	here := []dhcpv6.Modifier{ownServer(serviceMAC)}
	for name, c := range map[string]struct {
		kind   dhcpv6.MessageType
		old    []string
		change []dhcpv6.Modifier
		want   dhcpv6.MessageType // 0: no reply
	}{
		"solicit": {dhcpv6.MessageTypeSolicit, nil, nil, dhcpv6.MessageTypeAdvertise},
		"rapid commit": {dhcpv6.MessageTypeSolicit, nil, []dhcpv6.Modifier{dhcpv6.WithRapidCommit},
			dhcpv6.MessageTypeReply},
		"request":                {dhcpv6.MessageTypeRequest, lease, here, dhcpv6.MessageTypeReply},
		"request without server": {dhcpv6.MessageTypeRequest, lease, nil, 0},
		"request of another":     {dhcpv6.MessageTypeRequest, lease, []dhcpv6.Modifier{ownServer(bareMAC)}, 0},
		"renew":                  {dhcpv6.MessageTypeRenew, lease, here, dhcpv6.MessageTypeReply},
		"rebind":                 {dhcpv6.MessageTypeRebind, lease, nil, dhcpv6.MessageTypeReply},
		"relay":                  {dhcpv6.MessageTypeRelayForward, nil, nil, 0},
	} {
		reply := ask6(t, newSample(t, nil), c.kind, c.old, c.change...)
		if c.want == 0 {
			require.Nil(t, reply, name)
			continue
		}
		require.NotNil(t, reply, name)
		require.Equal(t, c.want, reply.MessageType, name)
		require.Equal(t, lease, given(reply), name)
		require.Equal(t, 24*time.Hour, reply.Options.OneIANA().Options.OneAddress().ValidLifetime, name)
		require.Equal(t, []net.IP{net.ParseIP("fd00:2::2")}, reply.Options.DNS(), name)
		require.Equal(t, []string{"openstacklocal"}, reply.Options.DomainSearchList().Labels, name)
		require.NotNil(t, reply.Options.ClientID(), name)
		require.NotNil(t, reply.Options.ServerID(), name)
	}
}

func TestDHCPv6OldAddressExpires(t *testing.T) {
	t.Parallel()
	reply := ask6(t, newSample(t, nil), dhcpv6.MessageTypeRenew, []string{"fd00:2::99"}, ownServer(serviceMAC))
	require.Equal(t, []string{"fd00:2::11"}, given(reply))
	require.Len(t, reply.Options.OneIANA().Options.Addresses(), 2)
}

func TestDHCPv6Status(t *testing.T) {
	t.Parallel()
	n, here := newSample(t, nil), ownServer(serviceMAC)
	status := func(m *dhcpv6.Message) iana.StatusCode { return m.Options.Status().StatusCode }
	require.Equal(t, iana.StatusSuccess, status(ask6(t, n, dhcpv6.MessageTypeConfirm, []string{"fd00:2::11"})))
	require.Equal(t, iana.StatusNotOnLink, status(ask6(t, n, dhcpv6.MessageTypeConfirm, []string{"fd00:9::11"})))
	require.Nil(t, ask6(t, n, dhcpv6.MessageTypeConfirm, nil))
	require.Equal(t, iana.StatusSuccess, status(ask6(t, n, dhcpv6.MessageTypeRelease, []string{"fd00:2::11"}, here)))
	require.Equal(t, iana.StatusSuccess, status(ask6(t, n, dhcpv6.MessageTypeDecline, []string{"fd00:2::11"}, here)))
}

func TestDHCPv6Modes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ra, address networks.IPv6Mode
		answers     bool
		lease       bool
	}{
		"stateful":                     {networks.ModeStateful, networks.ModeStateful, true, true},
		"stateless":                    {networks.ModeStateless, networks.ModeStateless, true, false},
		"slaac":                        {networks.ModeSLAAC, networks.ModeSLAAC, false, false},
		"other routers":                {"", "", true, true},
		"stateful with other routers":  {"", networks.ModeStateful, true, true},
		"another server gives address": {networks.ModeStateful, "", false, false},
	} {
		n := newSample(t, func(n *networks.HostNetwork) {
			n.Subnets[3].RAMode, n.Subnets[3].AddressMode = c.ra,
				c.address
		})
		reply := ask6(t, n, dhcpv6.MessageTypeSolicit, nil)
		require.Equal(t, c.answers, reply != nil, name)
		if !c.answers {
			continue
		}
		require.Equal(t, c.lease, len(given(reply)) == 1, name)
		if !c.lease {
			require.Equal(t, iana.StatusNoAddrsAvail, reply.Options.OneIANA().Options.Status().StatusCode, name)
		}
		information := ask6(t, n, dhcpv6.MessageTypeInformationRequest, nil, func(m dhcpv6.DHCPv6) {
			m.(*dhcpv6.Message).Options.Del(dhcpv6.OptionIANA)
			m.(*dhcpv6.Message).Options.Del(dhcpv6.OptionClientID)
		})
		require.Equal(t, []net.IP{net.ParseIP("fd00:2::2")}, information.Options.DNS(), name)
		require.Nil(t, information.Options.OneIANA(), name)
	}
}

func TestDHCPv6PortOptions(t *testing.T) {
	t.Parallel()
	n := newSample(t, func(n *networks.HostNetwork) {
		n.Ports[0].DHCPOptions = []networks.DHCPOption{{Name: "dns-server", Value: "fd00::53", IPVersion: 6},
			{Name: "59", Value: "tftp://[fd00::1]/boot", IPVersion: 6}, {Name: "domain-search", IPVersion: 6},
			{Name: "dns-server", Value: "10.0.0.1", IPVersion: 4}}
	})
	reply := ask6(t, n, dhcpv6.MessageTypeSolicit, nil)
	decoded, err := dhcpv6.MessageFromBytes(reply.ToBytes())
	require.NoError(t, err)
	require.Equal(t, []net.IP{net.ParseIP("fd00::53")}, decoded.Options.DNS())
	require.Equal(t, "tftp://[fd00::1]/boot", decoded.Options.BootFileURL())
	require.Nil(t, decoded.Options.DomainSearchList())
}

func TestDHCPv6Frames(t *testing.T) {
	t.Parallel()
	m, err := dhcpv6.NewSolicit(hw("00:00:00:00:00:01")) // the frame says who it is, not the message
	require.NoError(t, err)
	client := netip.AddrPortFrom(linkLocal(webMAC), 546)
	f := frame{source: hw(webMAC), target: hw("33:33:00:01:00:02"), protocol: protoUDP, from: client,
		to: netip.AddrPortFrom(dhcpv6Servers, 547), payload: m.ToBytes()}
	replies := newSample(t, nil).answer(f.bytes())
	require.Len(t, replies, 1)
	reply, ok := parseFrame(replies[0].bytes())
	require.True(t, ok)
	require.Equal(t, client, reply.to)
	require.Equal(t, netip.AddrPortFrom(linkLocal(serviceMAC), 547), reply.from)
	require.Equal(t, webMAC, reply.target.String())
}

// TestDHCPv6DecodesOnlyWhatItNeeds sends names, which the library decodes in a time that grows with
// the cube of their length. An invalid name shows whether it tries.
func TestDHCPv6DecodesOnlyWhatItNeeds(t *testing.T) {
	t.Parallel()
	m, err := dhcpv6.NewSolicit(hw(webMAC))
	require.NoError(t, err)
	name := &dhcpv6.OptionGeneric{OptionCode: dhcpv6.OptionDomainSearchList, OptionData: []byte{9}}
	m.AddOption(name)
	m.Options.OneIANA().Options.Add(name)
	m.Options.OneIANA().Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: net.ParseIP("fd00:2::99"),
		Options: dhcpv6.AddressOptions{Options: dhcpv6.Options{name}}})
	f := sampleRequests(t)["DHCPv6"]
	f.payload = m.ToBytes()
	require.Len(t, newSample(t, nil).answer(f.bytes()), 1)

	m.MessageType = dhcpv6.MessageTypeRebind
	f.payload = m.ToBytes()
	replies := newSample(t, nil).answer(f.bytes())
	require.Len(t, replies, 1)
	reply, err := dhcpv6.MessageFromBytes(replies[0].payload)
	require.NoError(t, err)
	require.Len(t, reply.Options.OneIANA().Options.Addresses(), 2, "the old address expires")
}

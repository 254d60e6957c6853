package service

import (
	"net/netip"
	"testing"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/mdlayher/ndp"
	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/bpf"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// sampleRequests returns one frame of each kind that is answered.
func sampleRequests(t testing.TB) map[string]*frame {
	discover, err := dhcpv4.NewDiscovery(hw(webMAC))
	require.NoError(t, err)
	solicit, err := dhcpv6.NewSolicit(hw(webMAC))
	require.NoError(t, err)
	solicitation, err := ndp.MarshalMessage(&ndp.RouterSolicitation{})
	require.NoError(t, err)
	own := linkLocal(webMAC)
	return map[string]*frame{
		"DHCPv4": {source: hw(webMAC), target: hw("ff:ff:ff:ff:ff:ff"), protocol: protoUDP, payload: discover.ToBytes(),
			from: netip.MustParseAddrPort("0.0.0.0:68"), to: netip.MustParseAddrPort("255.255.255.255:67")},
		"DHCPv6": {source: hw(webMAC), target: hw("33:33:00:01:00:02"), protocol: protoUDP, payload: solicit.ToBytes(),
			from: netip.AddrPortFrom(own, 546), to: netip.AddrPortFrom(dhcpv6Servers, 547)},
		"solicitation": {source: hw(webMAC), target: hw("33:33:00:00:00:02"), protocol: protoICMPv6,
			payload: solicitation,
			from:    netip.AddrPortFrom(own, 0), to: netip.AddrPortFrom(addr("ff02::2"), 0)},
	}
}

func TestFilterAndFrames(t *testing.T) {
	t.Parallel()
	filter, err := bpf.NewVM(requests)
	require.NoError(t, err)
	n := newSample(t, nil)
	for name, f := range sampleRequests(t) {
		b := f.bytes()
		parsed, ok := parseFrame(b)
		require.True(t, ok, name)
		f.payload, parsed.payload = nil, nil // with a checksum in b
		require.Equal(t, f, parsed, name)
		accepted, err := filter.Run(b)
		require.NoError(t, err)
		require.NotZero(t, accepted, name)
		replies := n.answer(b)
		require.Len(t, replies, 1, name)
		accepted, err = filter.Run(replies[0].bytes())
		require.NoError(t, err)
		require.Zero(t, accepted, "the socket must not receive what it sends: %s", name)
		for length := range b {
			n.answer(b[:length])
		}
	}
}

func FuzzAnswer(f *testing.F) {
	for _, request := range sampleRequests(f) {
		f.Add(request.bytes())
	}
	n := newSample(f, nil)
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, reply := range n.answer(b) {
			_, ok := parseFrame(reply.bytes())
			require.True(t, ok)
		}
	})
}

// FuzzMessages starts behind the headers, which FuzzAnswer rarely gets past.
func FuzzMessages(f *testing.F) {
	for _, request := range sampleRequests(f) {
		f.Add(request.payload)
	}
	f.Add([]byte("\x00\x00\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x02db\x00\x00\x01\x00\x01"))
	n := newSample(f, nil)
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, request := range sampleRequests(t) {
			if request.protocol == protoICMPv6 && len(b) < 4 {
				continue // no message
			}
			request.payload = b
			for _, reply := range n.answer(request.bytes()) {
				reply.bytes()
			}
		}
		query := new(dns.Msg)
		if query.Unpack(b) == nil && len(query.Question) == 1 {
			if reply := n.resolve(query, addr("10.0.0.11")); reply != nil {
				_, _ = reply.Pack()
			}
		}
	})
}

func FuzzOption(f *testing.F) {
	f.Add("mtu", "1400", 4)
	f.Add("121", "10.0.0.0/8,10.0.0.1", 4)
	f.Add("domain-search", "a..b", 6)
	f.Fuzz(func(_ *testing.T, name, value string, version int) {
		_, _, _ = encodeOption(networks.DHCPOption{Name: name, Value: value, IPVersion: version})
	})
}

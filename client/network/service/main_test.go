package service

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	serviceMAC = "fa:16:3e:00:00:02"
	routerMAC  = "fa:16:3e:00:00:01"
	webMAC     = "fa:16:3e:00:00:11" // the port of sample with an instance
	bareMAC    = "fa:16:3e:00:00:12" // the port without a host name
)

func addr(s string) netip.Addr     { return netip.MustParseAddr(s) }
func prefix(s string) netip.Prefix { return netip.MustParsePrefix(s) }

// sample returns a network with two IPv4 subnets and an IPv6 subnet for each way to get an address.
func sample() *networks.HostNetwork {
	subnet := func(id, cidr, gateway string, mode networks.IPv6Mode) networks.Subnet {
		return networks.Subnet{ID: structs.SubnetID(id), CIDR: prefix(cidr), Gateway: addr(gateway), RAMode: mode,
			AddressMode: mode}
	}
	ip := func(subnet, a string) networks.FixedIP {
		return networks.FixedIP{SubnetID: structs.SubnetID(subnet), Address: addr(a)}
	}
	return &networks.HostNetwork{ID: "11111111-1111-1111-1111-111111111111", Type: networks.TypeLocal, MTU: 1450,
		Subnets: []networks.Subnet{subnet("four", "10.0.0.0/24", "10.0.0.1", ""),
			subnet("other", "10.0.1.0/24", "10.0.1.1", ""),
			subnet("auto", "fd00:1::/64", "fd00:1::1", networks.ModeSLAAC),
			subnet("given", "fd00:2::/64", "fd00:2::1", networks.ModeStateful)},
		ServiceMAC: serviceMAC,
		ServiceIPs: []networks.FixedIP{ip("four", "10.0.0.2"), ip("auto", "fd00:1::2"), ip("given", "fd00:2::2")},
		Ports: []networks.HostPort{
			{ID: "22222222-2222-2222-2222-222222222222", InstanceID: "web", MAC: webMAC, Hostname: "Web-1",
				FixedIPs: []networks.FixedIP{ip("four", "10.0.0.11"), ip("four", "10.0.0.12"),
					ip("auto", networks.EUI64(prefix("fd00:1::/64"), webMAC).String()), ip("given", "fd00:2::11")}},
			{ID: "33333333-3333-3333-3333-333333333333", InstanceID: "bare", MAC: bareMAC,
				FixedIPs: []networks.FixedIP{ip("other", "10.0.1.11")}},
		},
		Remote: []networks.RemotePort{{ID: "44444444-4444-4444-4444-444444444444", MAC: "fa:16:3e:00:00:13",
			Hostname: "db", Addresses: []netip.Addr{addr("10.0.0.21"), addr("fd00:2::21")}}}}
}

func sampleRouters() []networks.HostRouter {
	return []networks.HostRouter{{ID: "55555555-5555-5555-5555-555555555555", Interfaces: []networks.RouterInterface{
		{PortID: "66666666-6666-6666-6666-666666666666", NetworkID: sample().ID, MAC: routerMAC,
			Addresses: []netip.Prefix{prefix("10.0.0.1/24"), prefix("fd00:1::1/64"), prefix("fd00:2::1/64")}}}}}
}

// newSample returns the sample network after a change, which may be nil.
func newSample(t testing.TB, change func(*networks.HostNetwork)) *network {
	h := sample()
	if change != nil {
		change(h)
	}
	n, err := newNetwork(h, sampleRouters(), DefaultDomain)
	require.NoError(t, err)
	return n
}

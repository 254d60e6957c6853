package network

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// testNetwork creates a network with a subnet of 10.0.0.0/PREFIX.
func testNetwork(t testing.TB, s *Service, c policy.Caller, bits int) *networks.Network {
	t.Helper()
	made, err := s.Networks.Create(t.Context(), c, []Creation[networks.Network]{{}})
	require.NoError(t, err)
	_, err = s.Subnets.Create(t.Context(), c, []Creation[SubnetSpec]{
		{Spec: SubnetSpec{AutoGateway: true, AutoPools: true,
			Subnet: networks.Subnet{NetworkID: made[0].ID, CIDR: netip.PrefixFrom(netip.MustParseAddr("10.0.0.0"),
				bits)}}}})
	require.NoError(t, err)
	return made[0]
}

// TestConcurrentChanges changes a network in many goroutines: no change may be lost.
func TestConcurrentChanges(t *testing.T) {
	t.Parallel()
	s, member := New(coretest.New(), Options{}), caller("p", "member", "reader")
	n := testNetwork(t, s, member, 24)
	var work sync.WaitGroup
	var want []string
	for i := range 10 {
		tag := fmt.Sprint("tag-", i)
		want = append(want, tag)
		work.Go(func() {
			if err := s.Networks.ChangeTags(t.Context(), member, "update", n.ID, func(tags []string) ([]string, error) {
				return append(tags, tag), nil
			}); err != nil {
				t.Error(err)
			}
		})
	}
	work.Wait()
	_, n, err := s.Networks.Find(t.Context(), member, n.ID)
	require.NoError(t, err)
	require.Equal(t, want, n.Tags)
}

// TestConcurrentPorts asks for more addresses than the pool has, all at once.
func TestConcurrentPorts(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	s, member := New(core, Options{}), caller("p", "member", "reader")
	n := testNetwork(t, s, member, 28)
	var work sync.WaitGroup
	for range 30 {
		work.Go(func() {
			_, err := s.Ports.Create(t.Context(), member, []Creation[networks.PortSpec]{
				{Spec: networks.PortSpec{AutoAddresses: true, Port: networks.Port{NetworkID: n.ID}}}})
			if err != nil && ReasonOf(err) != networks.ReasonNoAddress {
				t.Error(err)
			}
		})
	}
	work.Wait()
	addresses := map[netip.Addr]bool{}
	for p := range networks.Ports(core.Stale()) {
		addresses[p.FixedIPs[0].Address] = true
	}
	require.Len(t, addresses, 13)
	require.EqualValues(t, 13, networks.QuotaUsage(core.Stale(), "p")[networks.QuotaPort])
}

// TestAttributeRules applies the rule of an attribute only if the request sets the attribute.
func TestAttributeRules(t *testing.T) {
	t.Parallel()
	s, member := New(coretest.New(), Options{}), caller("p", "member", "reader")
	n := testNetwork(t, s, member, 24)
	share := Change[networks.Network]{Given: Given{"shared"}, Apply: func(n *networks.Network) { n.Shared = true }}
	_, err := s.Networks.Update(t.Context(), member, n.ID, share)
	require.True(t, structs.IsKind(err, structs.KindForbidden), "%v", err)
	_, err = s.Networks.Update(t.Context(), caller("boss", "admin"), n.ID, share)
	require.NoError(t, err)
	_, _, err = s.Networks.Find(t.Context(), caller("q", "reader"), n.ID)
	require.NoError(t, err, "a shared network is visible to all projects")
}

func TestDefaultPools(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ cidr, gateway, want string }{
		{"10.0.0.0/24", "10.0.0.1", "[{10.0.0.2 10.0.0.254}]"},
		{"10.0.0.0/24", "10.0.0.9", "[{10.0.0.1 10.0.0.8} {10.0.0.10 10.0.0.254}]"},
		{"10.0.0.0/24", "10.0.0.254", "[{10.0.0.1 10.0.0.253}]"},
		{"10.0.0.0/24", "192.0.2.1", "[{10.0.0.1 10.0.0.254}]"},
		{"10.0.0.8/32", "", "[{10.0.0.8 10.0.0.8}]"},
		{"fd00::/64", "fd00::", "[{fd00::1 fd00::ffff:ffff:ffff:ffff}]"},
		{"fd00::/64", "fd00::1", "[{fd00::2 fd00::ffff:ffff:ffff:ffff}]"},
	} {
		gateway, _ := netip.ParseAddr(c.gateway)
		require.Equal(t, c.want, fmt.Sprint(DefaultPools(netip.MustParsePrefix(c.cidr), gateway)), "%s %s", c.cidr,
			c.gateway)
	}
}

// BenchmarkPortsOfDevice finds the port of an instance among 20000 ports.
func BenchmarkPortsOfDevice(b *testing.B) {
	core := coretest.New()
	s, admin := New(core, Options{}), caller("boss", "admin", "member", "reader")
	n := testNetwork(b, s, admin, 16)
	for start := range 20 {
		request := &networks.PortCreateRequest{Now: 1}
		for i := range 1000 {
			id := fmt.Sprintf("%d-%d", start, i)
			request.Ports = append(request.Ports, networks.PortSpec{AutoAddresses: true, Port: networks.Port{
				ID: structs.PortID("port-" + id), NetworkID: n.ID, DeviceID: "instance-" + id}})
		}
		_, err := networks.PortCreate.Propose(b.Context(), core, request)
		require.NoError(b, err)
	}
	query := Query[networks.Port]{Equal: map[string][]string{"device_id": {"instance-7-7"}}}
	for b.Loop() {
		_, found, err := s.Ports.List(b.Context(), admin, query)
		if err != nil || len(found) != 1 {
			b.Fatal(found, err)
		}
	}
}

package viewfeed

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// balanced has a balancer of the project p at 10.0.0.10, on the first host. One router has the networks own, behind,
// shared (of the project q) and physical. Their subnets are 10.0.N.0/24, in that order, and apart has the next.
type balanced struct {
	*testing.T
	m     *fsmtest.Machine
	hosts []*host
}

func withBalancer(t *testing.T, test func(*balanced)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &balanced{T: t, m: fsmtest.New()}
		c.hosts, _ = follow(t, c.m, 2)
		c.m.Write(func(tx *state.Txn) { identities.PutProject(tx, &identities.Project{ID: "p"}) })
		own, other := networks.Resource{ProjectID: "p"}, networks.Resource{ProjectID: "q"}
		require.NoError(t, fsmtest.Propose(c.m, networks.RouterCreate, &networks.RouterCreateRequest{
			Routers: []networks.RouterSpec{{Router: networks.Router{ID: "router", Resource: own}}}}))
		for i, n := range []networks.Network{
			{ID: "own", Resource: own, Type: networks.TypeVXLAN},
			{ID: "behind", Resource: own, Type: networks.TypeVXLAN},
			{ID: "shared", Resource: other, Type: networks.TypeVXLAN, Shared: true},
			{ID: "physical", Resource: own, Type: networks.TypeFlat, PhysicalNetwork: "physical"},
			{ID: "apart", Resource: own, Type: networks.TypeVXLAN},
		} {
			c.addNetwork(n, i)
		}
		c.m.Write(func(tx *state.Txn) {
			vip := []networks.FixedIP{{Address: netip.MustParseAddr("10.0.0.10")}}
			b, err := networks.CreateBalancer(tx,
				&networks.BalancerSpec{Balancer: networks.Balancer{ID: "lb", Resource: own},
					Port: networks.PortSpec{Port: networks.Port{NetworkID: "own", FixedIPs: vip}}}, 1)
			require.NoError(t, err)
			networks.BindBalancer(tx, b, c.hosts[0].id, 1)
		})
		test(c)
	})
}

func (c *balanced) addNetwork(n networks.Network, i int) {
	at := func(last byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i), last}) }
	subnet := networks.Subnet{ID: structs.SubnetID(n.ID), NetworkID: n.ID, Resource: n.Resource, Gateway: at(1),
		CIDR: netip.PrefixFrom(at(0), 24), Pools: []networks.AddressRange{{First: at(2), Last: at(99)}}}
	require.NoError(c, fsmtest.Propose(c.m, networks.NetworkCreate,
		&networks.NetworkCreateRequest{Networks: []networks.Network{n}}))
	require.NoError(c, fsmtest.Propose(c.m, networks.SubnetCreate,
		&networks.SubnetCreateRequest{Subnets: []networks.Subnet{subnet}}))
	if n.ID != "apart" {
		require.NoError(c, fsmtest.Propose(c.m, networks.RouterInterfaceAdd,
			&networks.RouterInterfaceRequest{RouterID: "router", SubnetID: subnet.ID}))
	}
}

// addPort creates a port whose id is its address.
func (c *balanced) addPort(project structs.ProjectID, network structs.NetworkID, address string) {
	p := networks.Port{ID: structs.PortID(address), NetworkID: network, Resource: networks.Resource{ProjectID: project},
		FixedIPs: []networks.FixedIP{{Address: netip.MustParseAddr(address)}}}
	require.NoError(c, fsmtest.Propose(c.m, networks.PortCreate,
		&networks.PortCreateRequest{Ports: []networks.PortSpec{{Port: p}}}))
}

func (c *balanced) set(monitor *networks.Monitor, addresses ...string) error {
	pool := networks.Pool{Part: networks.Part{ID: "pool"}, Protocol: "HTTP", Algorithm: networks.RoundRobin,
		Monitor: monitor}
	for i, a := range addresses {
		pool.Members = append(pool.Members, networks.PoolMember{Part: networks.Part{ID: fmt.Sprint(i)},
			Address: netip.MustParseAddr(a), Port: 80})
	}
	l := networks.NewListener()
	l.ID, l.PoolID = "listener", pool.ID
	l.Protocol, l.Port = "HTTP", 80
	b := networks.GetBalancer(c.m.Store.Snapshot(), "lb").Copy()
	b.Listeners, b.Pools = []networks.Listener{l}, []networks.Pool{pool}
	return fsmtest.Propose(c.m, networks.BalancerUpdate, &networks.BalancerUpdateRequest{Balancer: *b})
}

// served returns the members that the hosts have been told of.
func (c *balanced) served() (addresses []string) {
	settle()
	for _, h := range c.hosts {
		h.requireCurrent(c.T, c.m)
		for _, n := range h.view.Networks {
			for _, p := range n.Ports {
				for _, m := range p.Balancer.Listeners[0].Pool.Members {
					addresses = append(addresses, m.Address.String())
				}
			}
		}
	}
	return addresses
}

func TestBalancerReachesOnlyItsProject(t *testing.T) {
	withBalancer(t, func(c *balanced) {
		c.addPort("q", "shared", "10.0.2.20")
		c.addPort("p", "shared", "10.0.2.21")
		c.addPort("p", "apart", "10.0.4.20")
		for address, what := range map[string]string{
			"169.254.169.254":  "the metadata service",
			"fe80::a9fe:a9fe":  "the metadata service",
			"127.0.0.1":        "the balancer's host",
			"198.18.0.1":       "a host's tunnel address",
			"::ffff:10.0.0.50": "another form of an address",
			"10.0.0.1":         "the router",
			"10.0.0.2":         "DHCP and DNS",
			"10.0.0.10":        "the balancer itself",
			"10.0.2.20":        "another project's port",
			"10.0.2.50":        "a free address of another project",
			"10.0.3.50":        "a machine on a physical network",
			"10.0.4.20":        "a port without a route",
		} {
			require.ErrorContains(c, c.set(nil, address), "Invalid member address", what)
		}
		allowed := []string{"10.0.0.50", "10.0.1.50", "10.0.2.21"}
		require.NoError(c, c.set(nil, allowed...))
		require.Equal(c, allowed, c.served())
	})
}

func TestMemberThatGetsOutOfReachIsNotServed(t *testing.T) {
	withBalancer(t, func(c *balanced) {
		c.addPort("p", "shared", "10.0.2.21")
		require.NoError(c, c.set(nil, "10.0.0.50", "10.0.1.50", "10.0.2.21"))
		require.Len(c, c.served(), 3)

		require.NoError(c, fsmtest.Propose(c.m, networks.PortDelete, &networks.PortDeleteRequest{ID: "10.0.2.21"}))
		require.Equal(c, []string{"10.0.0.50", "10.0.1.50"}, c.served())
		c.addPort("q", "shared", "10.0.2.21")
		c.addPort("q", "own", "10.0.0.50")
		require.Equal(c, []string{"10.0.1.50"}, c.served())

		require.NoError(c, fsmtest.Propose(c.m, networks.RouterInterfaceRemove,
			&networks.RouterInterfaceRequest{RouterID: "router", SubnetID: "own"}))
		require.Empty(c, c.served())
		b := networks.GetBalancer(c.m.Store.Snapshot(), "lb").Copy()
		b.Pools[0].Members = b.Pools[0].Members[:2]
		require.NoError(c, fsmtest.Propose(c.m, networks.BalancerUpdate, &networks.BalancerUpdateRequest{Balancer: *b}),
			"the members that stay are not checked again")
	})
}

func TestBalancerMovesAndGoesWithItsProject(t *testing.T) {
	withBalancer(t, func(c *balanced) {
		require.NoError(c, c.set(nil, "10.0.0.50"))
		require.Len(c, c.served(), 1)
		c.m.Write(func(tx *state.Txn) { networks.BindBalancer(tx, networks.GetBalancer(tx, "lb"), c.hosts[1].id, 2) })
		require.Len(c, c.served(), 1)
		require.Empty(c, c.hosts[0].view.Networks)

		port := networks.GetBalancer(c.m.Store.Snapshot(), "lb").PortID
		require.ErrorContains(c, fsmtest.Propose(c.m, networks.PortDelete, &networks.PortDeleteRequest{ID: port}),
			"belongs to load balancer")
		moved := networks.GetPort(c.m.Store.Snapshot(), port).Copy()
		moved.FixedIPs[0].Address = moved.FixedIPs[0].Address.Next()
		require.ErrorContains(c, fsmtest.Propose(c.m, networks.PortUpdate, &networks.PortUpdateRequest{Port: *moved}),
			"belongs to load balancer")
		require.NoError(c, fsmtest.Propose(c.m, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "p"}))
		require.Empty(c, c.served())
		require.Nil(c, networks.GetNetwork(c.m.Store.Snapshot(), "own"))
	})
}

func TestTextOfAMonitorIsOneWordForHAProxy(t *testing.T) {
	withBalancer(t, func(c *balanced) {
		plain := networks.Monitor{Part: networks.Part{ID: "monitor", Name: "any\ntext # here"}, Type: "HTTP", Delay: 1,
			Timeout: 1, Rise: 1, Fall: 1, Method: "GET", Path: "/a?b=%20", Codes: "200"}
		require.NoError(c, c.set(&plain))
		for _, text := range []string{" x", "\n", "\r", "\t", "#", `"`, "'", `\`, "${HOME}", "%[env(HOME)]", "\x00"} {
			for i := range 4 {
				m := plain
				*[]*string{&m.ID, &m.Method, &m.Path, &m.Codes}[i] += text
				require.ErrorContains(c, c.set(&m), "Invalid input", "%+v", m)
			}
		}
	})
}

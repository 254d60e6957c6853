package viewfeed

import (
	"errors"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks/networkstest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// stallAfterFirstView counts the changes that are offered to hosts which read only their first view.
func stallAfterFirstView(t *testing.T, f *Feed, ids []structs.HostID) *atomic.Int64 {
	offered := new(atomic.Int64)
	for _, id := range ids {
		go func() {
			first := true
			for c := range f.Changes(t.Context(), networks.WatchRequest{
				HostSession: networks.HostSession{HostID: id}}) {
				if !first && !c.Empty() {
					offered.Add(1)
					<-t.Context().Done()
				}
				first = false
			}
		}()
	}
	settle()
	return offered
}

// narrowFeed returns a feed that allows one large change, and six hosts. The last has the network.
func narrowFeed(t *testing.T) (*fsmtest.Machine, *Feed, []structs.HostID, *networkstest.LargeNetwork) {
	m := fsmtest.New()
	f := New(m.Store)
	f.resends = newBudget(1)
	_, ids := follow(t, m, 6)
	big := networkstest.NewLargeNetwork(t, m)
	big.AddPorts(ids[5], 2*manyPorts)
	return m, f, ids, big
}

func TestRouterInterfaceWaitsForTheBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, f, ids, big := narrowFeed(t)
		r := m.Store.Snapshot()
		owner := networks.Resource{ProjectID: networks.GetNetwork(r, big.ID).ProjectID}
		small := *big
		small.ID = structs.NetworkID(uuid.NewV4().String())
		pool := networks.AddressRange{First: netip.MustParseAddr("10.1.0.2"), Last: netip.MustParseAddr("10.1.0.99")}
		subnet := networks.Subnet{Resource: owner, ID: structs.SubnetID(uuid.NewV4().String()), NetworkID: small.ID,
			CIDR: netip.MustParsePrefix("10.1.0.0/24"), Gateway: pool.First.Prev(),
			Pools: []networks.AddressRange{pool}}
		require.NoError(t, errors.Join(
			fsmtest.Propose(m, networks.NetworkCreate, &networks.NetworkCreateRequest{
				Networks: []networks.Network{{Resource: owner, ID: small.ID, Type: networks.TypeVXLAN, MTU: 1450}}}),
			fsmtest.Propose(m, networks.SubnetCreate, &networks.SubnetCreateRequest{
				Subnets: []networks.Subnet{subnet}})))
		for _, id := range ids[:5] {
			small.AddPorts(id, 1)
		}
		offered := stallAfterFirstView(t, f, ids[:5])
		require.NoError(t, fsmtest.Propose(m, networks.RouterInterfaceAdd, &networks.RouterInterfaceRequest{
			RouterID: networks.ViewOf(r, ids[5]).Routers[0].ID, SubnetID: subnet.ID}))
		settle()
		require.EqualValues(t, 1, offered.Load(), "copies of the large network in flight")
	})
}

// addRule adds a rule to the group of a network. remote may be "".
func addRule(t *testing.T, m *fsmtest.Machine, n *networkstest.LargeNetwork, remote structs.SecurityGroupID) {
	owner := networks.Resource{ProjectID: networks.GetNetwork(m.Store.Snapshot(), n.ID).ProjectID}
	require.NoError(t, fsmtest.Propose(m, networks.SecurityGroupRuleCreate, &networks.SecurityGroupRuleCreateRequest{
		Rules: []networks.SecurityGroupRule{{Resource: owner, ID: structs.SecurityGroupRuleID(uuid.NewV4().String()),
			GroupID: n.Group, IPVersion: 4, RemoteGroupID: remote}}}))
}

func TestRemoteGroupWaitsForTheBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, f, ids, big := narrowFeed(t)
		small := networkstest.NewLargeNetwork(t, m)
		for _, id := range ids[:5] {
			small.AddPorts(id, 1)
		}
		offered := stallAfterFirstView(t, f, ids[:5])
		addRule(t, m, small, big.Group)
		settle()
		require.EqualValues(t, 1, offered.Load(), "copies of the large group in flight")
	})
}

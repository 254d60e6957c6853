package networks

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestDeletedProjectLeavesNothingUnused gives a project one of everything, and an instance that
// stays after the project.
func TestDeletedProjectLeavesNothingUnused(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Write(func(tx *state.Txn) { identities.PutProject(tx, &identities.Project{ID: "p"}) })
	of := func(p structs.ProjectID) Resource { return Resource{ProjectID: p} }
	require.NoError(t, fsmtest.Propose(m, NetworkCreate, &NetworkCreateRequest{Now: 1, Networks: []Network{
		{ID: "public", Resource: of("admins"), Type: TypeFlat, PhysicalNetwork: "x", External: true},
		{ID: "unused", Resource: of("p"), Type: TypeVXLAN}, {ID: "used", Resource: of("p"), Type: TypeVXLAN}}}))
	for id, cidr := range map[structs.NetworkID]string{"public": "192.0.2.0/24", "unused": "10.0.0.0/24",
		"used": "10.1.0.0/24"} {
		prefix := netip.MustParsePrefix(cidr)
		gateway, owner := prefix.Addr().Next(), GetNetwork(m.Store.Snapshot(), id).ProjectID
		require.NoError(t, fsmtest.Propose(m, SubnetCreate, &SubnetCreateRequest{Now: 1, Subnets: []Subnet{{
			ID: structs.SubnetID(id), NetworkID: id, Resource: of(owner), CIDR: prefix, Gateway: gateway,
			NoDHCP: true, Pools: []AddressRange{{gateway.Next(), gateway.Next().Next().Next().Next()}}}}}))
	}
	require.NoError(t, fsmtest.Propose(m, RouterCreate, &RouterCreateRequest{Now: 1, Routers: []RouterSpec{
		{Router: Router{ID: "router", Resource: of("p"), ExternalID: "public"}}}}))
	require.NoError(t, fsmtest.Propose(m, RouterInterfaceAdd, &RouterInterfaceRequest{
		RouterID: "router", SubnetID: "used",
		Now: 1}))
	require.NoError(t, fsmtest.Propose(m, PortCreate, &PortCreateRequest{Now: 1, Ports: []PortSpec{
		{Port: Port{ID: "free", NetworkID: "unused", Resource: of("p")}, AutoAddresses: true, DefaultGroup: true},
		{Port: Port{ID: "nic", NetworkID: "used", Resource: of("p")},
			AutoAddresses: true, DefaultGroup: true},
		{Port: Port{ID: "labelled", NetworkID: "unused", Resource: of("p"), DeviceID: "x", DeviceOwner: OwnerCompute}},
		{Port: Port{ID: "guest", NetworkID: "used", Resource: of("q")}}}}))
	m.Write(func(tx *state.Txn) {
		_, err := ConnectDevice(tx, Device{ID: "instance", Hostname: "vm"}, []DevicePort{{PortID: "nic"}}, 1)
		require.NoError(t, err)
	})
	require.NoError(t, fsmtest.Propose(m, FloatingIPCreate, &FloatingIPCreateRequest{
		Now: 1, FloatingIPs: []FloatingIPSpec{
			{FloatingIP: FloatingIP{ID: "fip", NetworkID: "public", PortID: "nic", Resource: of("p")}}}}))
	require.NoError(t, fsmtest.Propose(m, AddressGroupCreate, &AddressGroupCreateRequest{
		Groups: []AddressGroup{{ID: "offices", Resource: of("p")}}}))
	require.NoError(t, fsmtest.Propose(m, SecurityGroupRuleCreate, &SecurityGroupRuleCreateRequest{
		Rules: []SecurityGroupRule{{ID: "rule", GroupID: DefaultGroupID("p"), RemoteAddressGroupID: "offices"}}}))
	require.NoError(t, fsmtest.Propose(m, AddressScopePut, &AddressScopePutRequest{
		Scopes: []AddressScope{{ID: "scope", Resource: of("p"), IPVersion: 4}}}))
	require.NoError(t, fsmtest.Propose(m, SubnetPoolPut, &SubnetPoolPutRequest{Pools: []SubnetPool{{ID: "pool",
		Resource: of("p"), ScopeID: "scope", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}}}))
	require.NoError(t, fsmtest.Propose(m, SubnetOnboard, &SubnetOnboardRequest{ID: "pool", NetworkID: "used"}))
	require.NoError(t, fsmtest.Propose(m, ShareCreate, &ShareCreateRequest{Shares: []Share{
		{ID: "given", Resource: of("p"), Type: "network", ObjectID: "used", Action: AccessShared, Target: "q"},
		{ID: "got", Resource: of("admins"), Type: "network", ObjectID: "public", Action: AccessShared, Target: "p"}}}))

	require.NoError(t, fsmtest.Propose(m, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "p"}))
	r := m.Store.Snapshot()
	require.Nil(t, GetNetwork(r, "unused"))
	require.Nil(t, GetRouter(r, "router"))
	require.Nil(t, GetFloatingIP(r, "fip"))
	require.Nil(t, GetPort(r, "free"))
	require.NotNil(t, GetPort(r, "nic"), "the instance still needs its port")
	require.NotNil(t, GetNetwork(r, "used"))
	require.NotNil(t, GetSecurityGroup(r, DefaultGroupID("p")))
	for p := range NetworkPorts(r, "public") {
		t.Errorf("port %s (%s) is left on the external network", p.ID, p.DeviceOwner)
	}
	require.NotNil(t, GetAddressGroup(r, "offices"))
	used := QuotaUsage(r, "p")
	require.EqualValues(t, 1, used[QuotaNetwork])
	require.Zero(t, used[QuotaRouter]+used[QuotaFloatingIP])

	m.Write(func(tx *state.Txn) { ReleaseDevice(tx, "instance", 2) })
	r = m.Store.Snapshot()
	require.Nil(t, GetPort(r, "nic"), "the port goes after its instance")
	require.Nil(t, GetSecurityGroup(r, DefaultGroupID("p")))
	require.NotNil(t, GetNetwork(r, "used"), "another project still has a port on it")

	require.NoError(t, fsmtest.Propose(m, PortDelete, &PortDeleteRequest{ID: "guest", Now: 3}))
	r = m.Store.Snapshot()
	require.Nil(t, GetNetwork(r, "used"))
	require.Nil(t, GetAddressGroup(r, "offices"))
	require.Nil(t, GetSubnetPool(r, "pool"))
	require.Nil(t, GetAddressScope(r, "scope"))
	require.Nil(t, shareTable.First(r, "id"))
	require.Nil(t, usageTable.Get(r, "p"))
}

func TestSharesAndZonesForgetADeletedProject(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Write(func(tx *state.Txn) { identities.PutProject(tx, &identities.Project{ID: "p"}) })
	require.NoError(t, fsmtest.Propose(m, NetworkCreate, &NetworkCreateRequest{Networks: []Network{
		{ID: "n", Resource: Resource{ProjectID: "owner"}, Type: TypeVXLAN}}}))
	require.NoError(t, fsmtest.Propose(m, ShareCreate, &ShareCreateRequest{Shares: []Share{{ID: "share",
		Resource: Resource{ProjectID: "p"}, Type: "network", ObjectID: "n", Action: AccessShared, Target: "q"}}}))
	require.NoError(t, fsmtest.Propose(m, DNSZoneSet, &DNSZoneRequest{
		Zone: DNSZone{Name: "example.org.", Projects: []structs.ProjectID{"p", "q"}}}))

	require.NoError(t, fsmtest.Propose(m, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "p"}))
	r := m.Store.Snapshot()
	require.Equal(t, []structs.ProjectID{"q"}, GetDNSZone(r, "example.org.").Projects)
	require.EqualValues(t, "owner", GetShare(r, "share").ProjectID, "q keeps its access")
	require.EqualValues(t, 1, QuotaUsage(r, "owner")[QuotaShare])
	require.Nil(t, usageTable.Get(r, "p"))
}

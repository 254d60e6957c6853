package networks

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestTrunkFollowsItsInstance moves an instance with a trunk and a QoS policy, which outlives its project.
func TestTrunkFollowsItsInstance(t *testing.T) {
	t.Parallel()
	m, own := fsmtest.New(), Resource{ProjectID: "p"}
	m.Write(func(tx *state.Txn) {
		identities.PutProject(tx, &identities.Project{ID: "p"})
		PutAgent(tx, &Agent{HostID: "a"})
		PutAgent(tx, &Agent{HostID: "b"})
	})
	require.NoError(t, errors.Join(
		fsmtest.Propose(m, QoSPolicyPut, &QoSPolicyPutRequest{Policies: []QoSPolicy{{ID: "slow", Resource: own}}}),
		fsmtest.Propose(m, NetworkCreate, &NetworkCreateRequest{Networks: []Network{
			{ID: "red", Resource: own, Type: TypeLocal}, {ID: "blue", Resource: own, Type: TypeLocal}}}),
		fsmtest.Propose(m, PortCreate, &PortCreateRequest{Ports: []PortSpec{
			{Port: Port{ID: "parent", NetworkID: "red", Resource: own}},
			{Port: Port{ID: "sub", NetworkID: "blue", Resource: own, QoSPolicyID: "slow"}}}}),
		fsmtest.Propose(m, TrunkPut, &TrunkPutRequest{Trunks: []Trunk{
			{ID: "trunk", Resource: own, PortID: "parent", Subports: []Subport{{"sub", 7}}}}})))
	hostsAfter := func(change func(*state.Txn)) []structs.HostID {
		m.Write(change)
		p := GetPort(m.Store.Snapshot(), "sub")
		all := []structs.HostID{p.Binding.HostID}
		for _, b := range p.Others {
			all = append(all, b.HostID)
		}
		return all
	}
	require.Equal(t, []structs.HostID{"a"}, hostsAfter(func(tx *state.Txn) {
		_, err := ConnectDevice(tx, Device{ID: "vm", HostID: "a"}, []DevicePort{{PortID: "parent"}}, 1)
		require.NoError(t, err)
	}))
	r := m.Store.Snapshot()
	require.Len(t, DeviceNetworks(r, "vm"), 2)
	require.Equal(t, "trunks", RouterNeed(r, GetPort(r, "parent")))
	prepare := func(tx *state.Txn) { PrepareDevice(tx, "vm", "b", 2) }
	require.Equal(t, []structs.HostID{"a", "b"}, hostsAfter(prepare))
	require.Equal(t, []structs.HostID{"a"}, hostsAfter(func(tx *state.Txn) { BindDevice(tx, "vm", "a", 3) }))
	m.Write(prepare)
	require.Equal(t, []structs.HostID{"b"}, hostsAfter(func(tx *state.Txn) { BindDevice(tx, "vm", "b", 4) }))

	require.NoError(t, fsmtest.Propose(m, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "p"}))
	require.NotNil(t, GetPort(m.Store.Snapshot(), "sub"))
	m.Write(func(tx *state.Txn) { ReleaseDevice(tx, "vm", 5) })
	r = m.Store.Snapshot()
	require.Empty(t, slices.Collect(Ports(r)))
	require.Nil(t, GetTrunk(r, "trunk"))
	require.Nil(t, GetQoSPolicy(r, "slow"))
}

func TestSubportsKeepHeldAddresses(t *testing.T) {
	t.Parallel()
	m, at := fsmtest.New(), netip.MustParseAddr
	require.NoError(t, errors.Join(
		fsmtest.Propose(m, NetworkCreate, &NetworkCreateRequest{Networks: []Network{{ID: "n", Type: TypeLocal}}}),
		fsmtest.Propose(m, SubnetCreate, &SubnetCreateRequest{Subnets: []Subnet{{ID: "s", NetworkID: "n", NoDHCP: true,
			CIDR: netip.MustParsePrefix("10.0.0.0/24"), Pools: []AddressRange{{at("10.0.0.2"), at("10.0.0.9")}}}}}),
		fsmtest.Propose(m, PortCreate, &PortCreateRequest{Ports: []PortSpec{{Port: Port{ID: "parent", NetworkID: "n"}},
			{Port: Port{ID: "sub", NetworkID: "n"}, AutoAddresses: true}}})))
	put := func() error {
		return fsmtest.Propose(m, TrunkPut, &TrunkPutRequest{Trunks: []Trunk{
			{ID: "trunk", PortID: "parent", Subports: []Subport{{"sub", 7}}}}})
	}
	require.NoError(t, put())
	m.Write(func(tx *state.Txn) {
		HoldAddresses(tx, GetPort(tx, "parent"), "lost")
		_, err := ConnectDevice(tx, Device{ID: "vm"}, []DevicePort{{PortID: "parent"}}, 1)
		require.ErrorContains(t, err, whyHeld)
	})
	require.NoError(t, fsmtest.Propose(m, TrunkDelete, &DeleteRequest[structs.TrunkID]{ID: "trunk"}))
	require.ErrorContains(t, put(), whyHeld)
	m.Write(func(tx *state.Txn) { FreeAddresses(tx, "lost") })
	require.NoError(t, put())
}

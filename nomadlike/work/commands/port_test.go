package commands_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

var (
	madeAddress  = netip.MustParseAddr("10.0.0.2")
	givenAddress = netip.MustParseAddr("10.0.0.3")
)

func portWith(id string, a netip.Addr) *networks.PortSpec {
	return &networks.PortSpec{Port: networks.Port{Resource: networks.Resource{ProjectID: "p"}, ID: structs.PortID(id),
		NetworkID: "net", FixedIPs: []networks.FixedIP{{SubnetID: "sub", Address: a}}}}
}

// createPort creates a port with an address, or with any if a is the zero value.
func (w *world) createPort(id string, a netip.Addr) error {
	return fsmtest.Propose(w, networks.PortCreate, &networks.PortCreateRequest{
		Ports: []networks.PortSpec{*portWith(id, a)}})
}

func (w *world) createConnected(ports ...networks.DevicePort) (structs.InstanceID, error) {
	id, op := structs.InstanceID(w.id("instance")), structs.OperationID(w.id("op"))
	req := &instances.InstanceConnectedCreateRequest{Ports: [][]networks.DevicePort{ports}}
	req.Instances = []instances.Instance{{ID: id, ProjectID: "p", Flavor: instances.Flavor{VCPUs: 1, MemoryMiB: 512}}}
	req.Operations = []instances.Operation{{ID: op, InstanceID: id, ProjectID: "p", Kind: instances.OpBuild}}
	req.Evaluations = []instances.Evaluation{{ID: structs.EvaluationID(op), InstanceID: id, OperationID: op,
		Status: instances.EvalPending}}
	req.Now = w.now
	return id, fsmtest.Propose(w, commands.InstanceConnectedCreate, req)
}

// useSubnet creates an instance with both addresses of a subnet: those of the ports "made" and "given".
func (w *world) useSubnet() structs.InstanceID {
	own := networks.Resource{ProjectID: "p"}
	commit(w, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{
		{Resource: own, ID: "net", Type: networks.TypeVXLAN, MTU: 1450}}})
	commit(w, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{
		{Resource: own, ID: "sub", NetworkID: "net", CIDR: netip.MustParsePrefix("10.0.0.0/24"), NoDHCP: true,
			Pools: []networks.AddressRange{{First: madeAddress, Last: givenAddress}}}}})
	require.NoError(w.t, w.createPort("given", givenAddress))
	id, err := w.createConnected(networks.DevicePort{PortID: "given"},
		networks.DevicePort{New: portWith("made", madeAddress)})
	require.NoError(w.t, err)
	w.settle()
	return id
}

func (w *world) requireSubnetFree() {
	_, err := w.createConnected(networks.DevicePort{PortID: "given"},
		networks.DevicePort{New: portWith("again", netip.Addr{})})
	require.NoError(w.t, err)
}

func TestFailedBuildReleasesPorts(t *testing.T) {
	t.Parallel()
	for hosts := range 2 {
		w := newWorld(t, hosts)
		w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
			if step != instances.StepSpawn {
				return nil
			}
			return &instances.Outcome{Error: "refused", ErrorKind: structs.KindInvalid}
		}
		id := w.useSubnet()
		require.Equal(t, instances.VMError, instances.GetInstance(w.Store.Snapshot(), id).VM)
		require.Empty(t, networks.DevicePorts(w.Store.Snapshot(), string(id)))
		w.requireSubnetFree()
	}
}

func TestDeleteOnDownHostHoldsAddresses(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*world){
		"back":   (*world).backAll,
		"fenced": func(w *world) { w.confirmOff(firstHost) },
		"forced down": func(w *world) {
			commit(w, commands.HostAdmin, &instances.HostAdminRequest{HostID: firstHost, ForcedDown: new(true)})
		},
		"deleted": func(w *world) { require.NoError(t, w.deleteHost(firstHost, true)) },
	} {
		w := newWorld(t, 1)
		id := w.useSubnet()
		w.lose(firstHost)
		w.mustStart(id, instances.OpDelete)
		require.True(t, instances.GetInstance(w.Store.Snapshot(), id).Deleted())
		require.Nil(t, networks.GetPort(w.Store.Snapshot(), "made"))
		require.ErrorContains(t, w.createPort("same", madeAddress), "may still use it", name)
		require.ErrorContains(t, w.createPort("any", netip.Addr{}), "No more IP addresses", name)
		_, err := w.createConnected(networks.DevicePort{PortID: "given"})
		require.ErrorContains(t, err, "may still use it", name)
		end(w)
		w.requireSubnetFree()
		require.Equal(t, w.Bytes(t), w.Replay(t))
	}
}

func TestDeleteOfPortOnDownHostHoldsAddress(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.useSubnet()
	w.lose(firstHost)
	commit(w, commands.InstancePortDelete, &instances.InstancePortDeleteRequest{
		PortDeleteRequest: networks.PortDeleteRequest{ID: "made"}})
	require.ErrorContains(t, w.createPort("same", madeAddress), "may still use it")
	w.backAll()
	require.NoError(t, w.createPort("any", netip.Addr{}))
}

func TestSubportRemovedOnDownHostHoldsAddress(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.mustStart(w.useSubnet(), instances.OpDelete)
	w.settle()
	require.NoError(t, w.createPort("tagged", madeAddress))
	v := networks.Trunk{ID: "trunk", PortID: "given", Subports: []networks.Subport{{PortID: "tagged", VLAN: 7}}}
	commit(w, networks.TrunkPut, &networks.TrunkPutRequest{Trunks: []networks.Trunk{v}})
	_, err := w.createConnected(networks.DevicePort{PortID: "given"})
	require.NoError(t, err)
	w.settle()
	w.lose(firstHost)
	v = *networks.GetTrunk(w.Store.Snapshot(), "trunk")
	v.Subports = nil
	commit(w, networks.TrunkPut, &networks.TrunkPutRequest{Trunks: []networks.Trunk{v}})
	_, err = w.createConnected(networks.DevicePort{PortID: "tagged"})
	require.ErrorContains(t, err, "may still use it")
	commit(w, commands.InstancePortDelete, &instances.InstancePortDeleteRequest{
		PortDeleteRequest: networks.PortDeleteRequest{ID: "tagged"}})
	require.ErrorContains(t, w.createPort("same", madeAddress), "may still use it")
	w.backAll()
	require.NoError(t, w.createPort("same", madeAddress))
}

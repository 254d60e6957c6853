package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// sriovNode returns a host with a card that has two virtual functions, and offers the devices of a selector.
func sriovNode(w *world, name, offer string) *node {
	n := newNode(w.t, name)
	n.script(w.t, `,"devices":[{"address":"0000:03:00.0","vendor_id":"8086","product_id":"10c9","type":"pf"},
		{"address":"0000:03:10.0","vendor_id":"8086","product_id":"10ca","type":"vf","parent":"0000:03:00.0"},
		{"address":"0000:03:10.2","vendor_id":"8086","product_id":"10ca","type":"vf","parent":"0000:03:00.0"}]`)
	var err error
	n.offer.Devices, err = hardware.ParseSelectors(offer)
	require.NoError(w.t, err)
	w.agentOver(anotherWire(w.t, w), n)
	w.untilHost(n, instances.HostUp)
	return n
}

// buildDirect builds an instance with a direct port.
func (w *world) buildDirect(network structs.NetworkID) *instances.Instance {
	id, op := structs.InstanceID(nomadlike.NewUUID()), structs.OperationID(nomadlike.NewUUID())
	port := networks.Port{Resource: networks.Resource{ProjectID: "p"}, ID: structs.PortID(nomadlike.NewUUID()),
		NetworkID: network, VNICType: networks.VNICDirect}
	propose(w, commands.InstanceConnectedCreate, &instances.InstanceConnectedCreateRequest{
		Ports: [][]networks.DevicePort{{{New: &networks.PortSpec{Port: port}}}},
		InstanceCreateRequest: instances.InstanceCreateRequest{Now: structs.TimeOf(time.Now()),
			Instances:  []instances.Instance{{ID: id, ProjectID: "p", Flavor: *flavorWith("1", 1)}},
			Operations: []instances.Operation{{ID: op, InstanceID: id, ProjectID: "p", Kind: instances.OpBuild}},
			Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(nomadlike.NewUUID()), InstanceID: id,
				OperationID: op, Status: instances.EvalPending}}}})
	w.finish(op)
	return w.instance(id)
}

func TestDirectPortsClaimVirtualFunctions(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	a := sriovNode(w, "a", "address=0000:03:10.0,physical_network=other;vendor_id=8086,physical_network=Fast")
	owner := networks.Resource{ProjectID: "p"}
	propose(w, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{
		{Resource: owner, ID: "vlan", Type: networks.TypeVLAN, PhysicalNetwork: "Fast", SegmentationID: 7, MTU: 1500},
		{Resource: owner, ID: "tunnel", Type: networks.TypeVXLAN, SegmentationID: 7, MTU: 1450}}})
	first := w.buildDirect("vlan")
	require.Equal(t, instances.VMActive, first.VM, first.Fault)
	requireOn := func(n *node, address string) {
		t.Helper()
		require.Equal(t, &driver.HostDeviceInterface{Address: address, VLAN: 7},
			n.drv.Interfaces(string(first.ID))[0].HostDevice)
		require.Empty(t, n.drv.Placement(string(first.ID)).Devices, "the function is given once")
		port := networks.DevicePorts(w.srv.Stale(), string(first.ID))[0]
		require.Equal(t, n.id, port.Binding.HostID)
		require.Equal(t, networks.PortActive, port.Status)
		require.Empty(t, networks.ViewOf(w.srv.Stale(), n.id).Networks)
	}
	requireOn(a, "0000:03:10.2")
	require.Contains(t, w.buildDirect("vlan").Fault.Message, "too few free devices for a direct port on physical network Fast")
	require.Contains(t, w.buildDirect("tunnel").Fault.Message, "needs a flat or VLAN network")
	require.Error(t, commands.CheckMemoryCanMove(w.srv.Stale(), first, "live-migration"))

	b := sriovNode(w, "b", "address=0000:03:10.0,physical_network=Fast")
	w.change(first.ID, instances.OpMigrate, nil)
	w.change(first.ID, instances.OpConfirmResize, nil)
	requireOn(b, "0000:03:10.0")
	require.Equal(t, a.id, w.buildDirect("vlan").HostID)
}

package network

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestExternalPorts(t *testing.T) {
	t.Parallel()
	h := newLab(t, 1).hosts[0]
	ctx := t.Context()
	tap := &ExternalPort{InstanceID: "i1", PortID: "11111111-0000", MTU: 1400, VIF: networks.VIF{Type: "tap"}}
	bridged := &ExternalPort{InstanceID: "i1", PortID: "22222222-0000", VIF: networks.VIF{
		Type: "bridge", Bridge: "brq"}}
	other := &ExternalPort{InstanceID: "i2", PortID: "33333333-0000", VIF: networks.VIF{Type: "tap"}}
	for _, p := range []*ExternalPort{tap, bridged, other, tap} { // the last one exists already
		require.NoError(t, h.agent.Plug(ctx, p))
	}
	link, err := h.space.LinkByName(networks.DeviceName(tap.PortID))
	require.NoError(t, err)
	require.Equal(t, 1400, link.Attrs().MTU)
	link, err = h.space.LinkByName(networks.DeviceName(bridged.PortID))
	require.NoError(t, err)
	bridge, err := h.space.LinkByName("brq")
	require.NoError(t, err)
	require.Equal(t, bridge.Attrs().Index, link.Attrs().MasterIndex)

	bridged.Multiqueue = true
	require.NoError(t, h.agent.Plug(ctx, bridged))
	link, err = h.space.LinkByName(networks.DeviceName(bridged.PortID))
	require.NoError(t, err)
	require.True(t, isMultiqueue(link))
	require.Equal(t, bridge.Attrs().Index, link.Attrs().MasterIndex)

	require.NoError(t, h.agent.Apply(&networks.HostView{}), "the agent's own networks are independent")
	exists := func(p *ExternalPort) bool {
		_, err := h.space.LinkByName(networks.DeviceName(p.PortID))
		return err == nil
	}
	require.True(t, exists(tap))
	for range 2 {
		require.NoError(t, h.agent.Unplug(ctx, tap))
		require.False(t, exists(tap))
	}
	require.NoError(t, h.agent.UnplugAll(ctx, "i1"))
	require.False(t, exists(bridged))
	require.True(t, exists(other))
	require.NoError(t, h.agent.UnplugAll(ctx, "i2"))
}

func TestExternalPortsInOVS(t *testing.T) {
	t.Parallel()
	p := &ExternalPort{InstanceID: "i1", PortID: "p1", MAC: "fa:16:3e:00:00:01", MTU: 1450,
		VIF: networks.VIF{Type: "ovs", Bridge: "br-int"}}
	require.Equal(t, []string{"--may-exist", "add-port", "br-int", "tap1", "--", "set", "Interface", "tap1",
		"external-ids:iface-id=p1", "external-ids:iface-status=active",
		`external-ids:attached-mac="fa:16:3e:00:00:01"`, "external-ids:vm-uuid=i1", "mtu_request=1450"},
		p.addToOVS("tap1"))
	require.NoError(t, p.check())
	p.VIF.Hybrid = true
	require.ErrorContains(t, p.check(), "firewall_driver")
	p.VIF = networks.VIF{Type: "hw_veb"}
	require.ErrorContains(t, p.check(), `interface type "hw_veb" is not supported`)
}

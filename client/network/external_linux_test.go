package network

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testovs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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

// The test is not parallel, because ovs-vsctl finds the switch by the environment.
func TestVhostUserPortsInOVS(t *testing.T) {
	sw := testovs.Start(t, "../..")
	t.Setenv("OVS_RUNDIR", string(sw))
	a := newLab(t, 1).hosts[0].agent
	port := func(name string, server bool) *ExternalPort {
		p := &ExternalPort{InstanceID: "i1", PortID: structs.PortID("port-" + name), MAC: "fa:16:3e:00:00:01",
			VIF: networks.VIF{Type: "vhostuser", Bridge: "br-int", Socket: string(sw) + "/" + name, Server: server,
				PlugOVS: true}}
		for range 2 {
			require.NoError(t, a.Plug(t.Context(), p))
		}
		require.Equal(t, "[]\n"+string(p.PortID), sw.Control(t, "get", "Interface", name, "error", "external-ids:iface-id"))
		return p
	}
	listening, connecting := port("vhu1", true), port("vhu2", false)
	require.Equal(t, `"`+listening.VIF.Socket+`"`, sw.Control(t, "get", "Interface", "vhu1", "options:vhost-server-path"))
	require.FileExists(t, connecting.VIF.Socket)
	require.NoError(t, a.Unplug(t.Context(), listening))
	require.NoError(t, a.UnplugAll(t.Context(), "i2"))
	require.Equal(t, "vhu2", sw.Control(t, "list-ports", "br-int"))
	require.NoError(t, a.UnplugAll(t.Context(), "i1"))
	require.Empty(t, sw.Control(t, "list-ports", "br-int"))
}

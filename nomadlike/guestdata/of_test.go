package guestdata

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestOf(t *testing.T) {
	t.Parallel()
	ins := &instances.Instance{ID: "i", Num: 7, ProjectID: "p", Name: "n", Hostname: "h", LaunchIndex: 1,
		ReservationID: "r", Zone: "z", Flavor: instances.Flavor{Name: "f", EphemeralGiB: 1, SwapMiB: 1}, ImageID: "img",
		ImageProps: map[string]string{"kernel_id": "k", "ramdisk_id": "ram"}, KeyName: "key",
		PublicKeys: []string{"ssh-ed25519 AAAA"}, UserData: []byte("u"), Metadata: map[string]string{"a": "b"},
		Files: []instances.InjectedFile{{Path: "/f", Contents: []byte("c")}}, Password: "secret"}
	interfaces := []Interface{{MAC: "m", Tag: "tag", SecurityGroups: []string{"web", "default"}},
		{SecurityGroups: []string{"default"}}}
	require.Equal(t, &Guest{ID: "i", Num: 7, ProjectID: "p", Name: "n", Hostname: "h", LaunchIndex: 1,
		ReservationID: "r", Zone: "z", FlavorName: "f", ImageID: "img", KernelID: "k", RamdiskID: "ram",
		Key: &Key{"key", "ssh", "ssh-ed25519 AAAA"}, UserData: []byte("u"), Metadata: map[string]string{"a": "b"},
		Files: []File{{"/f", []byte("c")}}, Password: "secret",
		Disks:   Disks{Root: "/dev/vda", Ephemeral: []string{"/dev/vdb"}, Swap: "/dev/vdc"},
		Devices: []Device{{Type: DeviceNIC, MAC: "m", Tags: []string{"tag"}}}, Interfaces: interfaces,
		SecurityGroups: []string{"default", "web"}}, Of(ins, interfaces))

	ins.PublicKeys = []string{"-----BEGIN CERTIFICATE-----\nMIIB\n"}
	ins.ImageProps, ins.Flavor = map[string]string{"img_root_device_name": "/dev/sda"}, instances.Flavor{SwapMiB: 1}
	g := Of(ins, nil)
	require.Equal(t, "x509", g.Key.Type)
	require.Equal(t, Disks{Root: "/dev/sda", Swap: "/dev/sdb"}, g.Disks)
	ins.KeyName = ""
	require.Nil(t, Of(ins, nil).Key)
}

// TestInterfaces compares what a server and a host say about the same ports.
func TestInterfaces(t *testing.T) {
	t.Parallel()
	const (
		inside  = structs.NetworkID("00000000-0000-4000-8000-000000000001")
		outside = structs.NetworkID("00000000-0000-4000-8000-000000000002")
		first   = structs.PortID("20000000-0000-4000-8000-000000000002")
		second  = structs.PortID("10000000-0000-4000-8000-000000000001")
	)
	m := fsmtest.New()
	require.NoError(t, fsmtest.Propose(m, networks.AgentRegister, &networks.AgentRegisterRequest{
		Agent: networks.Agent{HostID: "host", Tunnel: netip.MustParseAddr("192.0.2.1")}}))
	require.NoError(t, fsmtest.Propose(m, networks.NetworkCreate, &networks.NetworkCreateRequest{Now: 1,
		Networks: []networks.Network{{ID: inside, Type: networks.TypeVXLAN, MTU: 1450},
			{ID: outside, Type: networks.TypeVXLAN, MTU: 1450, External: true}}}))
	subnets := []networks.Subnet{subnet("in", "10.0.0.0/24", "10.0.0.1", nil),
		subnet("out", "203.0.113.0/24", "203.0.113.1", nil)}
	subnets[0].NetworkID, subnets[1].NetworkID = inside, outside
	for i := range subnets {
		start := subnets[i].Gateway.Next()
		subnets[i].Pools = []networks.AddressRange{{First: start, Last: start.Next().Next().Next().Next()}}
	}
	require.NoError(t, fsmtest.Propose(m, networks.SubnetCreate, &networks.SubnetCreateRequest{
		Subnets: subnets, Now: 1}))
	port := func(id structs.PortID, order int, tag string) networks.PortSpec {
		spec := networks.PortSpec{AutoAddresses: true, DefaultGroup: true, Port: networks.Port{
			ID: id, NetworkID: inside,
			DeviceID: "i", DeviceOwner: networks.OwnerCompute, Order: order, Tag: tag,
			Binding: networks.Binding{HostID: "host"}}}
		spec.Port.ProjectID = "p"
		return spec
	}
	require.NoError(t, fsmtest.Propose(m, networks.PortCreate, &networks.PortCreateRequest{Now: 1,
		Ports: []networks.PortSpec{port(second, 1, ""), port(first, 0, "public")}}))

	router := networks.RouterSpec{Router: networks.Router{ID: "router", ExternalID: outside}}
	require.NoError(t, fsmtest.Propose(m, networks.RouterCreate, &networks.RouterCreateRequest{Now: 1,
		Routers: []networks.RouterSpec{router}}))
	require.NoError(t, fsmtest.Propose(m, networks.RouterInterfaceAdd, &networks.RouterInterfaceRequest{
		RouterID: "router", SubnetID: "in", Now: 1}))
	require.NoError(t, fsmtest.Propose(m, networks.FloatingIPCreate, &networks.FloatingIPCreateRequest{Now: 1,
		FloatingIPs: []networks.FloatingIPSpec{{FloatingIP: networks.FloatingIP{ID: "f", NetworkID: outside,
			PortID: first}}}}))

	state := m.Store.Snapshot()
	got := Interfaces(state, "i")
	require.Len(t, got, 2)
	require.Equal(t, first, got[0].PortID)
	require.Equal(t, "tap20000000-00", got[0].Device)
	require.Equal(t, "public", got[0].Tag)
	require.Equal(t, []string{"default"}, got[0].SecurityGroups)
	require.Equal(t, netip.MustParsePrefix("10.0.0.0/24"), got[0].Subnets[0].CIDR)
	require.Len(t, got[0].FloatingIPs, 1)

	require.Equal(t, got, HostInterfaces(networks.ViewOf(state, "host"), "i"))
}

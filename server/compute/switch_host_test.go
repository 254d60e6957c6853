package compute_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
)

func TestHostWithOnlySwitchesRefusesWhatItCannotServe(t *testing.T) {
	t.Parallel()
	c := newNetworkCloud(t)
	h := instances.HostByName(c.Core.Stale(), "host-1")
	apitest.Propose(t, c.Core, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: networks.Agent{
		HostID: h.ID, Host: h.Name, Physical: []string{"lab"},
		Missing: map[networks.NetworkType]string{networks.TypeLocal: "no", networks.TypeVXLAN: "not VXLAN"}}})
	const on = `, "shared": true, "provider:network_type": "vlan", "provider:physical_network": `
	c.network("admin", "lab", "192.0.2.0/24", on+`"lab", "provider:segmentation_id": 7`)
	c.network("admin", "far", "198.51.100.0/24", on+`"secret", "provider:segmentation_id": 7`)
	c.network("admin", "ext", "203.0.113.0/24", `, "router:external": true`)
	c.make("port", `alice POST /v2.0/ports 201 {"port": {"network_id": "<lab>"}}`)
	c.boot("alice", "vm", 202, `"networks": [{"port": "<port>"}]`)
	attach := func(network string) string {
		return c.call(`alice POST /servers/<vm>/os-interface 400 {"interfaceAttachment": {"net_id": "` + network + `"}}`)
	}
	require.Contains(t, attach("<net>"), "not VXLAN")
	require.Contains(t, attach("<far>"), "it is not connected to that network")

	c.make("router", `admin POST /v2.0/routers 201 {"router": {"external_gateway_info": {"network_id": "<ext>"}}}`)
	c.call(`admin PUT /v2.0/routers/<router>/add_router_interface 200 {"subnet_id": "<lab-sub>"}`)
	require.Contains(t, attach("<lab>"), "gateway is a router of this cloud")
	require.Contains(t, c.call(`alice POST /v2.0/floatingips 400 {"floatingip": {"floating_network_id": "<ext>",
		"port_id": "<port>"}}`), "does not serve floating IPs")
}

func TestHostWithoutAStoreRefusesVolumes(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.boot("vm", 202, `"imageRef": "<image>"`)
	c.Core.Write(func(tx *state.Txn) {
		ins := instances.GetInstance(tx, structs.InstanceID(c.ids["vm"]))
		volumes.RegisterStores(tx, instances.GetHost(tx, ins.HostID).ForVolumes(), nil, 1)
	})
	require.Contains(t, c.call(`alice POST /servers/<vm>/os-volume_attachments 400 {"volumeAttachment":
		{"volumeId": "<data>"}}`), "only volumes of an external Block Storage service")
}

func TestRebuildKeepsImagesOnTheirHypervisor(t *testing.T) {
	t.Parallel()
	const windows = "80a599e0-31e7-49b7-b260-868f441e862b"
	s, core := newService(t)
	apitest.Propose(t, core, images.ImageUpsert, &images.ImageUpsertRequest{Create: true, Image: images.Image{
		ID: windows, Status: images.ImageActive, Visibility: "public", Size: 1,
		Properties: map[string]string{"hypervisor_type": "hyperv"}}})
	created, err := s.Create(t.Context(), member, spec)
	require.NoError(t, err)
	core.Drive(nil)
	err = s.Rebuild(t.Context(), member, created.IDs[0], compute.RebuildSpec{ImageID: windows})
	require.ErrorContains(t, err, "the image wants hypervisor hyperv")
}

package api_test

import (
	"fmt"
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// hardwareCloud has a host with a dedicated core, a GPU and a TPM, and a flavor for each of specs.
// The flavors' ids are their keys.
func hardwareCloud(t *testing.T, specs map[string]map[string]string) (*cloud, structs.ImageID) {
	c := newCloud(t)
	h, offer := c.Core.AddHost("host-1").Copy(), hardware.Offer{Dedicated: []int{2, 3}}
	h.Traits = []string{"COMPUTE_SECURITY_TPM_2_0"}
	h.Topology = &hardware.Topology{Devices: []hardware.Device{{Address: "0000:03:00.0", Type: "pci"}},
		Cells: []hardware.Cell{offer.Cell(0, []int{0, 1, 2, 3}, [][]int{{0, 1}, {2, 3}},
			[]hardware.Pages{{SizeKiB: 4, Total: 1 << 20}})}}
	c.Core.Write(func(tx *state.Txn) {
		s := *settings.GetClusterSettings(tx)
		s.PCIAliases = map[string][]hardware.Selector{"gpu": {{}}}
		settings.PutClusterSettings(tx, &s)
		instances.PutHost(tx, h)
	})
	c.small()
	for id, extra := range specs {
		c.addFlavor(instances.Flavor{ID: structs.FlavorID(id), Name: id, VCPUs: 2, MemoryMiB: 512, RootGiB: 20,
			Public: true, ExtraSpecs: extra})
	}
	return c, c.cirros().ID
}

func TestTopologyOfAPinnedInstance(t *testing.T) {
	t.Parallel()
	c, img := hardwareCloud(t, map[string]map[string]string{
		"pinned": {"hw:cpu_policy": "dedicated", "hw:mem_page_size": "small"}})
	path := "/servers/" + c.boot("alice", map[string]any{"imageRef": img, "flavorRef": "pinned"}) + "/topology"
	const answer = `{"nodes":[{%s"memory_mb":512,"siblings":[[0,1]],"vcpu_set":[0,1]}],"pagesize_kb":4}`
	c.same(fmt.Sprintf(answer, ""), "reader", "2.78", "GET", path, nil)
	c.same(fmt.Sprintf(answer, `"cpu_pinning":{"0":2,"1":3},"host_node":0,`), "admin", "2.78", "GET", path, nil)
	c.checked(loadAnswers(t), "GET /servers/{server_id}/topology", "admin", "2.104", path, nil)
}

func TestHardwareIsRefusedWithAReason(t *testing.T) {
	t.Parallel()
	c, img := hardwareCloud(t, map[string]map[string]string{"odd": {"hw:numa_nodes": "3"}, "pmem": {"hw:pmem": "a"},
		"old-tpm": {"hw:tpm_version": "1.2"}, "nic": {"pci_passthrough:alias": "nic:1"}, "plain": nil,
		"tpm": {"hw:tpm_version": "2.0"}, "gpu": {"pci_passthrough:alias": "gpu:1"}})
	action := func(flavor string) string {
		return "/servers/" + c.boot("alice", map[string]any{"imageRef": img, "flavorRef": flavor}) + "/action"
	}
	plain, tpm, gpu := action("plain"), action("tpm"), action("gpu")
	rebuilds := map[string]map[string]string{"cannot be changed as part of a rebuild": {"hw_numa_nodes": "1"},
		"lacks the trait COMPUTE_FIRMWARE_UEFI": {"hw_firmware_type": "uefi"}, "of hw_disk_bus": {"hw_disk_bus": "x"}}
	for want, props := range rebuilds {
		c.says(400, want, "alice", "2.104", "POST", plain,
			fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, c.addImage(images.Image{Properties: props}).ID))
	}
	for flavor, want := range map[string]string{"odd": "3 NUMA nodes", "pmem": "hw:pmem is not supported",
		"old-tpm": "none has the trait COMPUTE_SECURITY_TPM_1_2", "nic": "PCI alias nic is not defined"} {
		c.says(400, want, "alice", "2.104", "POST", "/servers", map[string]any{"server": map[string]any{
			"name": "vm", "flavorRef": flavor, "imageRef": img, "networks": "none"}})
		c.says(400, want, "alice", "2.104", "POST", plain, fmt.Sprintf(`{"resize": {"flavorRef": %q}}`, flavor))
	}
	c.says(400, "vTPM", "alice", "2.104", "POST", tpm, `{"shelve": null}`)
	c.says(400, "devices of its host", "alice", "2.104", "POST", gpu, `{"suspend": null}`)
	c.says(400, "devices of its host", "admin", "2.104", "POST", gpu,
		`{"os-migrateLive": {"host": null, "block_migration": "auto"}}`)
}

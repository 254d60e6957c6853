package scheduler

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
)

func TestBatchDoesNotShareDedicatedCPUs(t *testing.T) {
	t.Parallel()
	w, h, cache := newWorld(), hostNo(1), NewCache()
	offer := hardware.Offer{Dedicated: []int{0, 1, 2}}
	h.Topology = &hardware.Topology{Cells: []hardware.Cell{
		offer.Cell(0, offer.Dedicated, nil, []hardware.Pages{{SizeKiB: 4, Total: 1 << 20}})}}
	h.Total.VCPUs = 0
	w.put(h)
	r := BuildRequest(&instances.Instance{Flavor: instances.Flavor{VCPUs: 2, MemoryMiB: 64,
		ExtraSpecs: map[string]string{"resources:PCPU": "2"}}})
	for range 2 { // the cache forgets the first batch
		got := w.scheduler(t, cache).Place([]Request{r, r})
		require.Equal(t, h.ID, got[0].HostID)
		require.Equal(t, []instances.FilterCount{{Filter: "NUMATopologyFilter", Count: 1,
			Example: "host-1: NUMA cell 0: needs 2 dedicated CPUs, 1 are free"}}, got[1].Explanation.Refused)
	}
}

func TestDevicesNeedTraits(t *testing.T) {
	t.Parallel()
	w, plain, uefi := newWorld(), hostNo(1), hostNo(2)
	uefi.Traits = []string{"COMPUTE_FIRMWARE_UEFI", "COMPUTE_STORAGE_BUS_VIRTIO"}
	w.put(plain, uefi)
	firmware, bus := small(1), small(2)
	firmware.ImageProps = map[string]string{"hw_firmware_type": "uefi"}
	bus.ImageProps = map[string]string{"hw_disk_bus": "ide"}
	got := w.scheduler(t, nil).Place([]Request{firmware, bus})
	require.Equal(t, "host-1: lacks the trait COMPUTE_FIRMWARE_UEFI for hw_firmware_type=uefi",
		got[0].Explanation.Refused[0].Example)
	require.Equal(t, uefi.ID, got[0].HostID)
	require.Equal(t, plain.ID, got[1].HostID, "it reports no buses")
}

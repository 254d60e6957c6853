package scheduler

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestPCIWeigherCountsFreeDevices(t *testing.T) {
	t.Parallel()
	w, one, two, cache := newWorld(), hostNo(1), hostNo(2), NewCache()
	one.Topology = &hardware.Topology{Devices: []hardware.Device{{Address: "a"}, {Address: "m", MediatedType: "t"}}}
	two.Topology = &hardware.Topology{Devices: []hardware.Device{{Address: "a"}, {Address: "b"}}}
	w.put(one, two)
	best := func() Weight { return w.scheduler(t, cache).Best(new(small(1)), 1)[0] }
	require.Equal(t, one.ID, best().Host.ID)
	require.Equal(t, 1.0, best().Parts["PCIWeigher"])
	w.write(func(tx *state.Txn) {
		instances.PutClaim(tx, &instances.Claim{InstanceID: "x", HostID: two.ID, Hardware: instances.Holdings{
			{Assignment: hardware.Assignment{Devices: []hardware.AssignedDevice{{Address: "a"}, {Address: "b"}}}}}})
	})
	require.Equal(t, two.ID, best().Host.ID)
}

// Each of the best hosts has the same chance, also where the subset ends among equal hosts.
func TestHostSubsetSize(t *testing.T) {
	t.Parallel()
	w := newWorld()
	for i := range 20 {
		h := hostNo(i)
		h.Total.MemoryMiB, h.Disabled = 16384-int64(i/2)*512, i == 19
		w.put(h)
	}
	for size, shares := range map[int]map[int]float64{
		1:    {0: 0.5, 1: 0.5, 2: 0},
		5:    {0: 0.2, 3: 0.2, 4: 0.1, 5: 0.1, 6: 0},
		1000: {0: 1.0 / 19, 18: 1.0 / 19, 19: 0},
	} {
		w.settle(func(s *settings.ClusterSettings) { s.HostSubsetSize = size })
		s, chosen := w.scheduler(t, nil), map[structs.HostID]float64{}
		for range 4000 {
			chosen[s.Place([]Request{small(1)})[0].HostID]++
		}
		for host, share := range shares {
			require.InDelta(t, share, chosen[hostNo(host).ID]/4000, share/4, "host %d of %d", host, size)
		}
	}
}

package scheduler

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestNetworkFilter(t *testing.T) {
	t.Parallel()
	w := newWorld()
	connected, tunnels, bare := hostNo(1), hostNo(2), hostNo(3)
	w.put(connected, tunnels, bare)
	register := func(a networks.Agent) {
		w.write(func(tx *state.Txn) { networks.PutAgent(tx, &a) })
	}
	here := netip.MustParseAddr("192.0.2.1")
	register(networks.Agent{HostID: connected.ID, Tunnel: here, Physical: []string{"provider"}})
	register(networks.Agent{HostID: tunnels.ID, Tunnel: here})
	cache := NewCache()
	place := func(n networks.Network) instances.Placement {
		r := small(1)
		r.Networks = []*networks.Network{&n}
		return w.scheduler(t, cache).Place([]Request{r})[0]
	}

	p := place(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: "provider"})
	require.Equal(t, connected.ID, p.HostID)
	p = place(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: "other"})
	require.Empty(t, p.HostID)
	require.Equal(t, "NetworkFilter", p.Explanation.Refused[0].Filter)
	require.Equal(t, 3, p.Explanation.Refused[0].Count)
	for range 5 {
		p = place(networks.Network{Type: networks.TypeVXLAN})
		require.NotEqual(t, bare.ID, p.HostID, "a host without a network agent")
	}
	register(networks.Agent{HostID: bare.ID, Tunnel: here, Physical: []string{"other"}})
	p = place(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: "other"})
	require.Equal(t, bare.ID, p.HostID, "the agents changed")
}

// One cache sees each check fail and pass again.
func TestFailedChecksBlockWhatNeedsThem(t *testing.T) {
	t.Parallel()
	w, cache, h := newWorld(), NewCache(), hostNo(1)
	w.put(h)
	w.write(func(tx *state.Txn) {
		networks.PutAgent(tx, &networks.Agent{HostID: h.ID, Tunnel: netip.MustParseAddr("192.0.2.1")})
		volumes.RegisterStores(tx, h.ForVolumes(), []volumes.StoreFacts{{Name: "local"}}, 1)
	})
	connected, stored := small(1), small(1)
	connected.Networks, stored.Stores = []*networks.Network{{Type: networks.TypeVXLAN}}, []string{"local"}
	requests := map[instances.Ability]Request{instances.AbilityInstances: small(1),
		instances.AbilityNetworks: connected, instances.AbilityVolumes: stored}
	for _, blocks := range []instances.Ability{"", instances.AbilityNetworks, instances.AbilityVolumes,
		instances.AbilityInstances, ""} {
		h = h.Copy()
		h.FailedChecks = []instances.FailedCheck{{Name: "some", Text: "it is broken", Blocks: blocks}}
		w.put(h)
		for needs, r := range requests {
			p := w.scheduler(t, cache).Place([]Request{r})[0]
			if blocks != needs && blocks != instances.AbilityInstances {
				require.Equal(t, h.ID, p.HostID, "blocks %q, needs %s", blocks, needs)
				continue
			}
			require.Empty(t, p.HostID, "blocks %q, needs %s", blocks, needs)
			require.Equal(t, h.Name+": check some fails: it is broken", p.Explanation.Refused[0].Example)
		}
	}
}

func TestMissingBridgeBlocksOnlyItsNetwork(t *testing.T) {
	t.Parallel()
	w, cache, h := newWorld(), NewCache(), hostNo(1)
	h.FailedChecks = []instances.FailedCheck{{Name: "physical", Blocks: instances.AbilityPhysical("lab")}}
	w.put(h)
	w.write(func(tx *state.Txn) {
		networks.PutAgent(tx, &networks.Agent{HostID: h.ID, Physical: []string{"lab", "office"}})
	})
	for _, physical := range []string{"office", "lab", "office"} {
		r := small(1)
		r.Networks = []*networks.Network{{Type: networks.TypeFlat, PhysicalNetwork: physical}}
		require.Equal(t, physical == "office", w.scheduler(t, cache).Place([]Request{r})[0].HostID == h.ID, physical)
	}
}

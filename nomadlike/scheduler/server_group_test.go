package scheduler

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// grouped stores a group and its members. hosts has the number of each member's host, or 0 for a
// member without one.
func (w *world) grouped(g instances.ServerGroup, hosts ...int) {
	w.write(func(tx *state.Txn) {
		instances.PutServerGroup(tx, &g)
		for i, h := range hosts {
			ins := &instances.Instance{ID: structs.InstanceID(fmt.Sprintf("m%d", i)), ServerGroupID: g.ID,
				VM: instances.VMActive}
			if h != 0 {
				ins.HostID = hostNo(h).ID
			}
			instances.PutInstance(tx, ins)
		}
	})
}

func member(w *world, n int) Request {
	r := small(n)
	r.ServerGroup = "g"
	w.write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: r.InstanceID, ServerGroupID: "g", VM: instances.VMBuilding})
	})
	return r
}

func hostsOf(placed []instances.Placement) (out []structs.HostID) {
	for _, p := range placed {
		out = append(out, p.HostID)
	}
	return out
}

func TestAntiAffinity(t *testing.T) {
	t.Parallel()
	// the policy applies even if its filter is not configured
	for _, filters := range [][]string{nil, {"AllHostsFilter"}} {
		w := newWorld()
		w.put(hostNo(1), hostNo(2), hostNo(3))
		w.settle(func(s *settings.ClusterSettings) { s.Filters = filters })
		w.grouped(instances.ServerGroup{ID: "g", Policy: instances.PolicyAntiAffinity}, 2, 0)
		batch := []Request{member(w, 1), member(w, 2), member(w, 3)}
		out := w.scheduler(t, nil).Place(batch)
		require.ElementsMatch(t, []structs.HostID{hostNo(1).ID, hostNo(3).ID}, hostsOf(out)[:2])
		require.Empty(t, out[2].HostID)
		require.Equal(t, []instances.FilterCount{
			{Filter: "ServerGroupAntiAffinityFilter", Count: 3, Example: "host-1: has 1 of the members of server " +
				"group g, which allows 1"}},
			out[2].Explanation.Refused)
	}
}

func TestAntiAffinityAllowsSomePerHost(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(hostNo(1), hostNo(2))
	w.grouped(instances.ServerGroup{ID: "g", Policy: instances.PolicyAntiAffinity, MaxPerHost: 2}, 1)
	batch := []Request{member(w, 1), member(w, 2), member(w, 3), member(w, 4)}
	out := w.scheduler(t, nil).Place(batch)
	require.ElementsMatch(t, []structs.HostID{hostNo(1).ID, hostNo(2).ID, hostNo(2).ID, ""}, hostsOf(out))
	require.Empty(t, out[3].HostID)
}

func TestAffinity(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(hostNo(1), hostNo(2), hostNo(3))
	w.grouped(instances.ServerGroup{ID: "g", Policy: instances.PolicyAffinity})
	a, b, c := member(w, 1), member(w, 2), member(w, 3)
	c.Resources.MemoryMiB = 16384 // does not fit beside the others
	out := w.scheduler(t, nil).Place([]Request{a, b, c})
	require.NotEmpty(t, out[0].HostID)
	require.Equal(t, out[0].HostID, out[1].HostID)
	require.Empty(t, out[2].HostID)
	require.Equal(t, "ServerGroupAffinityFilter", out[2].Explanation.Refused[1].Filter)

	w.grouped(instances.ServerGroup{ID: "g", Policy: instances.PolicyAffinity}, 3)
	require.Equal(t, []structs.HostID{hostNo(3).ID}, hostsOf(w.scheduler(t, nil).Place([]Request{a})))
}

// Soft policies have more weight than an even load, but cannot place an instance on a full host.
func TestSoftPolicies(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(hostNo(1), hostNo(2))
	w.settle(func(s *settings.ClusterSettings) {
		s.Weights = map[string]float64{"ServerGroupSoftAffinityWeigher": 100, "ServerGroupSoftAntiAffinityWeigher": 100}
	})
	w.claim("x", hostNo(2).ID, instances.Resources{VCPUs: 2, MemoryMiB: 4096})
	w.grouped(instances.ServerGroup{ID: "g", Policy: instances.PolicySoftAffinity}, 2)
	big := small(0)
	big.Resources.MemoryMiB = 15000
	cache := NewCache()
	batch := []Request{member(w, 1), small(9), member(w, 2)}
	out := w.scheduler(t, cache).Place(batch)
	require.Equal(t, []structs.HostID{hostNo(2).ID, hostNo(1).ID, hostNo(2).ID}, hostsOf(out))
	w.grouped(instances.ServerGroup{ID: "g", Policy: instances.PolicySoftAntiAffinity}, 1)
	out = w.scheduler(t, cache).Place(batch[:2])
	require.Equal(t, []structs.HostID{hostNo(2).ID, hostNo(1).ID}, hostsOf(out))
	alone := member(w, 3)
	alone.Resources.MemoryMiB = big.Resources.MemoryMiB
	require.Equal(t, []structs.HostID{hostNo(1).ID}, hostsOf(w.scheduler(t, cache).Place([]Request{alone})),
		"host-2 has no room")
}

// A deleted group has no effect on placements.
func TestGroupIsGone(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(hostNo(1))
	w.grouped(instances.ServerGroup{ID: "g", Policy: instances.PolicyAntiAffinity}, 1)
	r := member(w, 1)
	require.Empty(t, w.scheduler(t, nil).Place([]Request{r})[0].HostID)
	w.write(func(tx *state.Txn) { instances.DeleteServerGroup(tx, "g") })
	require.NotEmpty(t, w.scheduler(t, nil).Place([]Request{r})[0].HostID)
}

func TestMemberThatMovesCountsOnBothHosts(t *testing.T) {
	t.Parallel()
	for policy, want := range map[instances.ServerGroupPolicy]structs.HostID{
		instances.PolicyAntiAffinity: hostNo(3).ID, instances.PolicyAffinity: "", "": hostNo(3).ID} {
		w := newWorld()
		w.put(hostNo(1), hostNo(2), hostNo(3))
		w.settle(func(s *settings.ClusterSettings) { s.Filters = []string{"DifferentHostFilter"} })
		w.grouped(instances.ServerGroup{ID: "g", Policy: policy}, 1)
		w.write(func(tx *state.Txn) {
			instances.PutClaim(tx, &instances.Claim{InstanceID: "m0", HostID: hostNo(2).ID})
		})
		r := member(w, 1)
		if policy == "" {
			r.Hints = []byte(`{"different_host": "m0"}`)
		}
		p := w.scheduler(t, nil).Place([]Request{r})[0]
		require.Equal(t, want, p.HostID, policy)
		require.GreaterOrEqual(t, p.Explanation.Refused[0].Count, 2, policy)
	}
}

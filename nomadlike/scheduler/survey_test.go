package scheduler

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// naiveBest is the choice of a scheduler that looks at every host and keeps nothing.
func naiveBest(c *Cache, q *query, rng *rand.Rand) structs.HostID {
	var feasible, ties []*candidate
	all := noHosts
	for i := range c.hosts {
		h := c.hosts[i]
		members := float64(q.servers.others.Members[h.host.ID])
		switch h.raw[weighSoftAffinity], h.raw[weighSoftAntiAffinity] = 0, 0; q.servers.policy {
		case instances.PolicySoftAffinity:
			h.raw[weighSoftAffinity] = members
		case instances.PolicySoftAntiAffinity:
			h.raw[weighSoftAntiAffinity] = -members
		}
		if h.raw[weighImageProperties] = c.likeness(q, &h); c.judge(q, &h, 0) == passes {
			feasible = append(feasible, &h)
			all.add(&h.raw, &h.raw, 0, 0)
		}
	}
	top, scales := math.Inf(-1), c.scalesFor(q, &all, scales{})
	for _, h := range feasible {
		if w := h.weight(&scales); w > top {
			top, ties = w, []*candidate{h}
		} else if w == top {
			ties = append(ties, h)
		}
	}
	switch len(ties) {
	case 0:
		return ""
	case 1:
		return ties[0].host.ID
	}
	return ties[rng.IntN(len(ties))].host.ID
}

// specialRequests returns requests that treat some hosts differently from the rest: two of each sort, so
// that they share a survey. It adds the server groups and the hardware that they need.
func specialRequests(t *rapid.T, w *world) (all []Request) {
	anyHost := func() *instances.Host { return hostNo(rapid.IntRange(0, 20).Draw(t, "host")) }
	w.settle(func(s *settings.ClusterSettings) { s.Filters = FilterNames() })
	w.write(func(tx *state.Txn) {
		for n := range 2 {
			for _, policy := range []instances.ServerGroupPolicy{instances.PolicyAffinity, instances.PolicyAntiAffinity,
				instances.PolicySoftAffinity, instances.PolicySoftAntiAffinity} {
				r := small(0)
				r.ServerGroup = structs.ServerGroupID(fmt.Sprint(policy, n))
				instances.PutServerGroup(tx, &instances.ServerGroup{ID: r.ServerGroup, Policy: policy})
				all = append(all, r)
			}
			near, move, id := small(0), small(0), structs.InstanceID(fmt.Sprint("near", n))
			instances.PutInstance(tx, &instances.Instance{ID: id, HostID: anyHost().ID, VM: instances.VMActive})
			near.Hints = fmt.Appendf(nil, `{"same_host": %q}`, id)
			move.Move = &Move{Source: anyHost().ID, SameHost: n == 0, Carries: true, Holds: move.Resources}
			all = append(all, near, move, BuildRequest(&instances.Instance{Flavor: instances.Flavor{VCPUs: 1 + 2*n,
				MemoryMiB: 64, ExtraSpecs: map[string]string{"hw:cpu_policy": "dedicated"}}}))
			h, offer := anyHost(), hardware.Offer{Dedicated: []int{0, 1, 2, 3}}
			h.Topology = &hardware.Topology{Cells: []hardware.Cell{
				offer.Cell(0, offer.Dedicated, nil, []hardware.Pages{{SizeKiB: 4, Total: 1 << 20}})}}
			instances.PutHost(tx, h)
		}
	})
	return all
}

// With enough hosts for a tree of several levels, kept surveys choose the same host as a naive scheduler
// with the same seed, also among equal hosts. Their explanations are those of a new cache.
func TestKeptSurveysAreExact(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, cache := bigWorld(rapid.IntRange(9, 200).Draw(t, "hosts")), NewCache()
		kinds := []Request{small(0), benchRequest(0), drawRequest(t, 0)}
		special, first := specialRequests(t, w), rapid.IntRange(0, 6).Draw(t, "sort")
		kinds = append(kinds, special[first], special[first+len(special)/2], rapid.SampledFrom(special).Draw(t, "other"))
		for moment := range 20 {
			if chance(t, 2, "changes") {
				mutate(t, w)
			}
			seed := func() *rand.Rand { return rand.New(rand.NewPCG(uint64(moment), 1)) }
			kept, err := New(w.Snapshot(), seed(), cache)
			require.NoError(t, err)
			fresh, _ := New(w.Snapshot(), seed(), nil)
			naiveRand := seed()
			for i := range rapid.IntRange(1, 6).Draw(t, "requests") {
				r := rapid.SampledFrom(kinds).Draw(t, "kind")
				r.InstanceID = structs.InstanceID(fmt.Sprint(moment, "-", i))
				want := naiveBest(fresh.cache, fresh.query(&r), naiveRand)
				fresh.cache.dropSurveys()
				p := kept.place(&r)
				require.Equal(t, fresh.place(&r), p)
				require.Equal(t, want, p.HostID)
				if chance(t, 3, "avoid") { // an exception for the host that was best
					kinds[0].Avoid = []structs.HostID{want}
				}
				if want != "" && chance(t, 2, "applied") {
					w.write(func(tx *state.Txn) {
						instances.PutClaim(tx, &instances.Claim{InstanceID: r.InstanceID, HostID: want,
							Resources: r.Resources})
						instances.PutInstance(tx, &instances.Instance{ID: r.InstanceID, HostID: want,
							ServerGroupID: r.ServerGroup, VM: instances.VMActive})
					})
				}
			}
			cache.resetPlanned()
		}
	})
}

func TestNumberOfSurveysIsLimited(t *testing.T) {
	t.Parallel()
	cache := NewCache()
	s := bigWorld(20).scheduler(t, cache)
	for i := range 2 * maxSurveys {
		r := small(i)
		r.Resources.MemoryMiB = int64(i)
		require.NotEmpty(t, s.Place([]Request{r})[0].HostID)
	}
	require.Len(t, cache.surveys, maxSurveys)
}

func TestSpecialRequestsKeepTheirSurveys(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, cache := bigWorld(20), NewCache()
		requests := specialRequests(t, w)
		w.scheduler(t, cache).Place(requests)
		require.Empty(t, cache.scratch.verdicts)
		require.Less(t, len(cache.surveys), len(requests)*3/4)
	})
}

package scheduler

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// naiveBest is the choice of a scheduler that looks at every host and keeps nothing.
func naiveBest(c *Cache, q *query, rng *rand.Rand) structs.HostID {
	var feasible, ties []*candidate
	all := noHosts
	for i := range c.hosts {
		if h := &c.hosts[i]; c.judge(q, h) == passes {
			feasible = append(feasible, h)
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

// With enough hosts for a tree of several levels, kept surveys choose the same host as a naive scheduler
// with the same seed, also among equal hosts. Their explanations are those of a new cache.
func TestKeptSurveysAreExact(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, cache := bigWorld(rapid.IntRange(9, 200).Draw(t, "hosts")), NewCache()
		kinds := []Request{small(0), benchRequest(0), drawRequest(t, 0)}
		for moment := range 12 {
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

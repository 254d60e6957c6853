package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

var shop = jobs.Key{ProjectID: "p", Job: "shop"}

const rack = jobs.AttributeLabel + "rack"

// submit stores the next version of a job with the group "a" of count slots, and a small group "b". A
// batch job starts a run.
func (w *world) submit(t require.TestingT, count int, batch bool, rules jobs.Placement) {
	r := &jobs.PutRequest{Job: jobs.Job{Key: shop, Goal: jobs.Running}, Submit: true,
		Version: &jobs.Version{Spec: jobs.Spec{Batch: batch, Groups: []jobs.Group{
			{Name: "a", Count: count, Placement: rules}, {Name: "b", Count: 2, Placement: rules}}}}}
	if old := jobs.Get(w.Snapshot(), shop); old != nil {
		r.Job, r.IfIndex = *old, old.ModifyIndex
	}
	r.Job.Counts = jobs.CountsAfter(w.Snapshot(), &r.Job, r.Version)
	s := *settings.GetClusterSettings(w.Snapshot())
	s.Format = fsm.FormatCurrent
	w.write(func(tx *state.Txn) { settings.PutClusterSettings(tx, &s) })
	w.apply(t, jobs.JobPut.Type, r)
}

func (w *world) apply(t require.TestingT, command fsm.Type, request any) {
	body, err := structs.Encode(request)
	require.NoError(t, err)
	w.write(func(tx *state.Txn) {
		require.NoError(t, fsm.Apply(tx, tx.Index(), fsm.EncodeEntry([]fsm.Item{{Type: command, Body: body}}))[0].Err)
	})
}

// fill gives instances without hosts to the empty slots for which want returns true.
func (w *world) fill(t require.TestingT, want func(*jobs.Slot) bool) (ids []structs.InstanceID) {
	w.write(func(tx *state.Txn) {
		for s := range jobs.Slots(tx, shop) {
			if s.InstanceID != "" || !want(s) {
				continue
			}
			ins, ref := &instances.Instance{ID: structs.InstanceID(s.Name()), ProjectID: "p"}, s.Ref()
			ref.Version = jobs.Get(tx, shop).Version
			instances.PutInstance(tx, ins)
			require.NoError(t, jobs.Fill(tx, ref, ins, nil))
			ids = append(ids, ins.ID)
		}
	})
	return ids
}

func inGroupA(s *jobs.Slot) bool { return s.Group == "a" }

func (w *world) slotRequest(id structs.InstanceID) Request {
	r := small(0)
	r.InstanceID, r.Slot = id, jobs.SlotOf(w.Snapshot(), id)
	return r
}

// settleOn makes a host that of an instance.
func (w *world) settleOn(id structs.InstanceID, host structs.HostID) {
	w.write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: id, ProjectID: "p", HostID: host})
		instances.PutClaim(tx, &instances.Claim{InstanceID: id, HostID: host, Resources: small(0).Resources})
	})
}

// sited returns a host in a zone and in racks.
func sited(n int, zone string, racks ...string) *instances.Host {
	h := hostNo(n)
	if h.Zone = zone; len(racks) > 0 {
		h.Labels = map[string][]string{"rack": racks}
	}
	return h
}

func TestRulesOfJobs(t *testing.T) {
	t.Parallel()
	type rules = []jobs.Rule
	for name, c := range map[string]struct {
		rules jobs.Placement
		want  []int  // the hosts of a batch, in any order; 0 for an unplaced instance
		why   string // of the last request
	}{
		"zone": {jobs.Placement{Constraints: rules{{Attribute: "zone", Values: []string{"west", "x"}}}}, []int{3, 3},
			`host-1: the job needs a zone of ["west" "x"]`},
		"second value of a label": {jobs.Placement{Constraints: rules{{Attribute: rack, Values: []string{"r9"}}}},
			[]int{2}, ""},
		"not": {jobs.Placement{Constraints: rules{{Attribute: "trait", Values: []string{"COMPUTE_X"}, Not: true}}},
			[]int{0}, `host-1: the job forbids a trait of ["COMPUTE_X"]`},
		"affinity": {jobs.Placement{Affinities: rules{{Attribute: "zone", Values: []string{"west"}, Weight: 50}}},
			[]int{3, 3, 3}, ""},
		"aversion": {jobs.Placement{Affinities: rules{{Attribute: rack, Values: []string{"r1"}, Weight: -50}}},
			[]int{3, 3}, ""},
		"hosts":      {jobs.Placement{Spreads: rules{{Attribute: "host"}}}, []int{1, 1, 2, 2, 3, 3}, ""},
		"zones":      {jobs.Placement{Spreads: rules{{Attribute: "zone"}}}, []int{1, 1, 3, 3}, ""},
		"label last": {jobs.Placement{Spreads: rules{{Attribute: rack}}}, []int{1, 1, 1}, ""},
		"max": {jobs.Placement{Spreads: rules{{Attribute: "zone", Max: 1}}}, []int{1, 3, 0},
			"host-1: its zone has as many slots as the job's spread allows: 1"},
		"max needs the label": {jobs.Placement{Spreads: rules{{Attribute: rack, Max: 2}}}, []int{1, 1, 0}, ""},
		"spread before affinity": {jobs.Placement{Spreads: rules{{Attribute: "zone"}},
			Affinities: rules{{Attribute: "zone", Values: []string{"west"}, Weight: 100}}}, []int{3, 1, 3}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, large := newWorld(), sited(1, "east", "r1")
			large.Total = instances.Resources{VCPUs: 800, MemoryMiB: 1 << 20, DiskGiB: 10000}
			w.put(large, sited(2, "east", "r1", "r9"), sited(3, "west"))
			w.settle(func(s *settings.ClusterSettings) { s.HostSubsetSize = 3 }) // preferences override it
			w.submit(t, len(c.want), false, c.rules)
			var batch []Request
			want := make([]structs.HostID, len(c.want))
			for i, id := range w.fill(t, inGroupA) {
				if batch = append(batch, w.slotRequest(id)); c.want[i] > 0 {
					want[i] = hostNo(c.want[i]).ID
				}
			}
			placed := w.scheduler(t, nil).Place(batch)
			require.ElementsMatch(t, want, hostsOf(placed))
			if c.why != "" {
				refused := placed[len(placed)-1].Explanation.Refused[0]
				require.Equal(t, []string{"JobFilter", c.why}, []string{refused.Filter, refused.Example})
			}
		})
	}
}

func TestShunnedHostIsTheLastChoice(t *testing.T) {
	t.Parallel()
	w, large, r := newWorld(), hostNo(1), small(1)
	large.Total.MemoryMiB *= 10
	w.put(large, hostNo(2))
	r.Shun, r.Resources.DiskGiB = large.ID, 60
	require.Equal(t, []structs.HostID{hostNo(2).ID, large.ID, ""},
		hostsOf(w.scheduler(t, nil).Place([]Request{r, r, r})))
}

// Only the build of a repair's replacement shuns the host of the failed instance.
func TestRequestOfASlot(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.submit(t, 1, false, jobs.Placement{})
	id := w.fill(t, inGroupA)[0]
	update := func(u jobs.SlotUpdate) {
		u.Slot = jobs.SlotOf(w.Snapshot(), id).Ref()
		w.apply(t, jobs.SlotsUpdate.Type, &jobs.SlotsUpdateRequest{Key: shop, Updates: []jobs.SlotUpdate{u}})
	}
	update(jobs.SlotUpdate{Status: jobs.Status{Task: jobs.TaskReplace, Repairs: 1}})
	w.write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: id, HostID: "failed", VM: instances.VMDeleted})
	})
	update(jobs.SlotUpdate{Vacate: true})
	w.fill(t, inGroupA)
	for kind, want := range map[instances.OperationKind]structs.HostID{instances.OpBuild: "failed",
		instances.OpMigrate: ""} {
		w.write(func(tx *state.Txn) {
			instances.PutInstance(tx, &instances.Instance{ID: id, OperationID: "o"})
			instances.PutOperation(tx, &instances.Operation{ID: "o", InstanceID: id, Kind: kind,
				Progress: steps.Progress{Status: instances.OpRunning, Step: instances.StepPlace}})
		})
		r, _ := RequestOf(w.Snapshot(), &instances.Evaluation{InstanceID: id, OperationID: "o"})
		require.Equal(t, id, r.Slot.InstanceID)
		require.Equal(t, want, r.Shun)
	}
}

func TestSpreadGain(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(sited(1, "east"), sited(2, "east"), sited(3, "west"), sited(4, "north"), sited(5, "south"))
	w.submit(t, 6, false, jobs.Placement{Spreads: []jobs.Rule{{Attribute: "zone"}}})
	ids := w.fill(t, inGroupA)
	for i, host := range []int{1, 1, 1, 3, 3, 4} {
		w.settleOn(ids[i], hostNo(host).ID)
	}
	w.settleOn("no slot", hostNo(1).ID)
	gain := func(id structs.InstanceID, to int) int { return SpreadGain(w.Snapshot(), id, hostNo(to).ID) }
	require.Equal(t, []int{0, 0, 1, 2, 0}, []int{gain(ids[0], 2), gain(ids[0], 3), gain(ids[0], 4), gain(ids[0], 5),
		gain(ids[0], 99)})
	require.Equal(t, []int{-3, 0, 0}, []int{gain(ids[5], 2), gain(ids[5], 5), gain("no slot", 5)})
}

func drawSited(t *rapid.T, n int) *instances.Host {
	h := sited(n, rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "zone"),
		rapid.SampledFrom([][]string{nil, {"x"}, {"x", "y"}, {"y"}, {"z"}}).Draw(t, "racks")...)
	h.Traits = rapid.SampledFrom([][]string{nil, {"x"}, {"y", "z"}}).Draw(t, "traits")
	return h
}

func drawPlacement(t *rapid.T) (p jobs.Placement) {
	for _, attribute := range []string{"zone", "trait", rack} {
		r := jobs.Rule{Attribute: attribute, Values: rapid.SampledFrom([][]string{{"x"}, {"y", "z"}}).Draw(t, "values")}
		if chance(t, 8, "constraint") {
			p.Constraints = append(p.Constraints, jobs.Rule{Attribute: attribute, Values: r.Values,
				Not: chance(t, 2, "not")})
		}
		if r.Weight = rapid.IntRange(-100, 100).Draw(t, "weight"); chance(t, 4, "affinity") {
			p.Affinities = append(p.Affinities, r)
		}
	}
	for _, attribute := range []string{"host", "zone", rack} {
		if chance(t, 2, "spread") {
			p.Spreads = append(p.Spreads, jobs.Rule{Attribute: attribute, Max: rapid.IntRange(0, 3).Draw(t, "max")})
		}
	}
	return p
}

// jobReference judges and weighs a host by looking at the claims of all slots, and at planned hosts.
func jobReference(r state.Reader, slot *jobs.Slot, h *instances.Host,
	planned map[structs.InstanceID]structs.HostID) (weight float64, ok bool) {
	values := func(h *instances.Host, attribute string) []string {
		return map[string][]string{"host": {h.Name}, "zone": {h.Zone}, "trait": h.Traits,
			rack: h.Labels["rack"]}[attribute]
	}
	matches := func(rule jobs.Rule) bool {
		return strings.ContainsAny(strings.Join(values(h, rule.Attribute), ""), strings.Join(rule.Values, ""))
	}
	rules := slot.Spec(r).Placement
	ok = !slices.ContainsFunc(rules.Constraints, func(rule jobs.Rule) bool { return matches(rule) == rule.Not })
	for _, rule := range rules.Affinities {
		if matches(rule) {
			weight += float64(rule.Weight) / 10
		}
	}
	for _, rule := range rules.Spreads {
		here, others := values(h, rule.Attribute), 0
		if len(here) == 0 {
			others = 4 * jobs.MaxSlots
		}
		for other := range jobs.GroupSlots(r, shop, slot.Run, slot.Group) {
			hosts := []structs.HostID{planned[other.InstanceID]}
			for c := range instances.Claims(r, other.InstanceID) {
				hosts = append(hosts, c.HostID)
			}
			if len(here) > 0 && other.Index != slot.Index && slices.ContainsFunc(hosts, func(id structs.HostID) bool {
				there := instances.GetHost(r, id)
				return there != nil && slices.Index(values(there, rule.Attribute), here[0]) == 0
			}) {
				others++
			}
		}
		weight, ok = weight-1000*float64(others), ok && (rule.Max == 0 || others < rule.Max)
	}
	return weight, ok
}

// While slots come, move and go, hosts change their sites and the job its rules, a kept cache refuses the
// hosts that the reference and the plan applier's rule do, and chooses one of the best.
func TestJobsAgreeWithReference(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, cache, hosts := newWorld(), NewCache(), rapid.IntRange(1, 24).Draw(t, "hosts")
		for i := range hosts {
			w.put(drawSited(t, i))
		}
		batchJob := chance(t, 3, "batch job")
		var ids []structs.InstanceID
		for range 2 {
			w.submit(t, 5, batchJob, drawPlacement(t))
			ids = append(ids, w.fill(t, func(s *jobs.Slot) bool { return s.Index == 0 || chance(t, 2, "filled") })...)
		}
		for range 12 {
			if chance(t, 6, "host changes") {
				w.put(drawSited(t, rapid.IntRange(0, hosts-1).Draw(t, "host")))
			}
			var batch []Request
			for _, id := range rapid.SliceOfNDistinct(rapid.SampledFrom(ids), 1, 3, rapid.ID).Draw(t, "batch") {
				batch = append(batch, w.slotRequest(id))
			}
			for i, p := range checkSlots(t, w, cache, batch) {
				id := batch[i].InstanceID
				w.write(func(tx *state.Txn) {
					for _, c := range slices.Collect(instances.Claims(tx, id)) {
						if chance(t, 2, "leaves") {
							instances.DeleteClaim(tx, id, c.HostID)
						}
					}
				})
				if p.HostID != "" && !chance(t, 5, "refused") {
					w.settleOn(id, p.HostID)
				}
			}
		}
	})
}

func checkSlots(t *rapid.T, w *world, cache *Cache, batch []Request) (placed []instances.Placement) {
	r, s := w.Snapshot(), w.scheduler(t, cache)
	defer s.reset()
	ref, planned := referenceOf(r), map[structs.InstanceID]structs.HostID{}
	for i := range batch {
		req, byJob := &batch[i], map[structs.HostID]float64{}
		feasible := slices.DeleteFunc(ref.feasible(req), func(h *instances.Host) bool {
			weight, ok := jobReference(r, req.Slot, h, planned)
			byJob[h.ID] = weight
			require.True(t, i > 0 || ok == (jobs.Refuses(r, req.InstanceID, h) == ""))
			return !ok
		})
		p := s.place(req)
		checkExplanation(t, p, len(ref.hosts), len(feasible))
		if placed = append(placed, p); len(feasible) == 0 {
			require.Empty(t, p.HostID)
			continue
		}
		require.Contains(t, feasible, instances.GetHost(r, p.HostID))
		weights := ref.weights(req, feasible)
		for _, h := range feasible {
			require.GreaterOrEqual(t, weights[p.HostID]+byJob[p.HostID], weights[h.ID]+byJob[h.ID]-1e-6)
		}
		ref.take(p.HostID, req)
		planned[req.InstanceID] = p.HostID
	}
	require.Equal(t, w.scheduler(t, nil).Place(batch), placed, "placements must not depend on the cache")
	return placed
}

// spreadWorld has hosts in three zones and in racks of 40, and the instances of a group that spreads.
func spreadWorld(t require.TestingT, hosts, slots int) (*world, []structs.InstanceID) {
	w := newWorld()
	for i := range hosts {
		h := sited(i, fmt.Sprint("zone", i/40%3), fmt.Sprint("rack", i/40))
		h.Total = instances.Resources{VCPUs: 64, MemoryMiB: 256 << 10, DiskGiB: 4000}
		w.put(h)
	}
	w.submit(t, slots, false, jobs.Placement{Spreads: []jobs.Rule{{Attribute: "zone", Max: slots/2 + 1},
		{Attribute: rack}, {Attribute: "host"}}})
	return w, w.fill(t, inGroupA)
}

// A placement counts the slots at the sites of a few hosts, however many hosts and slots there are.
func TestSpreadLooksAtFewSites(t *testing.T) {
	t.Parallel()
	w, ids := spreadWorld(t, 600, 300)
	cache, zones := NewCache(), map[string]int{}
	for i, id := range ids {
		host := w.scheduler(t, cache).Place([]Request{w.slotRequest(id)})[0].HostID
		require.True(t, i == 0 || len(cache.query.counted) <= 3, "%d sites", len(cache.query.counted))
		w.settleOn(id, host)
		zones[instances.GetHost(w.Snapshot(), host).Zone]++
	}
	require.Equal(t, map[string]int{"zone0": 100, "zone1": 100, "zone2": 100}, zones)
	s, r := w.scheduler(t, cache), w.slotRequest(ids[0])
	require.Equal(t, -1000.0*(99+19), s.Best(&r, 1)[0].Parts["JobWeigher"])
}

// BenchmarkSpread measures placements one at a time, each with the plan applier's check and its claim.
func BenchmarkSpread(b *testing.B) {
	for _, size := range [][2]int{{2000, 1000}, {2000, 9998}, {10000, 9998}} {
		b.Run(fmt.Sprintf("hosts=%d/slots=%d", size[0], size[1]), func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				w, ids := spreadWorld(b, size[0], size[1])
				cache, rng := NewCache(), rand.New(rand.NewPCG(1, 2))
				b.StartTimer()
				for _, id := range ids {
					s, _ := New(w.Snapshot(), rng, cache)
					host := s.Place([]Request{w.slotRequest(id)})[0].HostID
					require.Empty(b, jobs.Refuses(w.Snapshot(), id, instances.GetHost(w.Snapshot(), host)))
					w.settleOn(id, host)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*size[1]), "ns/slot")
		})
	}
}

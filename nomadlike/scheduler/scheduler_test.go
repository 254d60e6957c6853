package scheduler

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

func TestNoHosts(t *testing.T) {
	t.Parallel()
	p := newWorld().scheduler(t, nil).Place([]Request{small(1)})
	require.Equal(t, []instances.Placement{
		{EvaluationID: "e1", InstanceID: "i1", OperationID: "o1", Explanation: &instances.Explanation{}}}, p)
}

// A batch takes its own placements into account: four instances of 4 GiB fit on a host with 16 GiB,
// and the fifth is refused.
func TestBatchCountsItsPlacements(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(hostNo(1))
	s := w.scheduler(t, nil)
	var batch []Request
	for i := range 5 {
		r := small(i)
		r.Resources.MemoryMiB = 4096
		batch = append(batch, r)
	}
	for range 2 { // a call must not see the placements of an earlier one
		out := s.Place(batch)
		for i := range 4 {
			require.Equal(t, hostNo(1).ID, out[i].HostID)
		}
		require.Empty(t, out[4].HostID)
		require.Equal(t, []instances.FilterCount{
			{Filter: "PlacementCapacity", Count: 1, Example: "host-1: needs 4096 MB, 0 MB free"}},
			out[4].Explanation.Refused)
	}
}

// Hints refer to instances of the same batch, too.
func TestHintSeesBatch(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.put(hostNo(1), hostNo(2))
	w.settle(func(s *settings.ClusterSettings) { s.Filters = []string{"DifferentHostFilter", "SameHostFilter"} })
	a, b, c := small(1), small(2), small(3)
	b.Hints = asJSON(t, map[string]any{"different_host": "i1"})
	c.Hints = asJSON(t, map[string]any{"same_host": []string{"i1"}})
	for range 20 {
		out := w.scheduler(t, nil).Place([]Request{a, b, c})
		require.NotEqual(t, out[0].HostID, out[1].HostID)
		require.Equal(t, out[0].HostID, out[2].HostID)
	}
}

// A refused host counts for the first filter in order, whether that is a static or a live one.
func TestExplanationOrder(t *testing.T) {
	t.Parallel()
	w := newWorld()
	hosts := []*instances.Host{}
	for i := range 6 {
		hosts = append(hosts, hostNo(i))
	}
	hosts[0].Zone, hosts[0].Disabled = "east", true
	hosts[1].Traits, hosts[1].Total = nil, instances.Resources{}
	hosts[2].Disabled, hosts[2].Traits = true, nil
	hosts[3].Architectures = []string{"aarch64"}
	hosts[4].Total = instances.Resources{}
	w.put(hosts...)
	r := small(1)
	r.Zone, r.ExtraSpecs, r.ImageProps = "nova", map[string]string{"trait:COMPUTE_X": "required"}, map[string]string{
		"hw_architecture": "x86_64"}
	p := w.scheduler(t, nil).Place([]Request{r})[0]
	require.Equal(t, hosts[5].ID, p.HostID)
	require.Equal(t, &instances.Explanation{Hosts: 6, Refused: []instances.FilterCount{
		{Filter: "AvailabilityZone", Count: 1,
			Example: `host-0: the request is for zone "nova", the host is in "east"`},
		{Filter: "ComputeFilter", Count: 1, Example: "host-2: host is disabled"},
		{Filter: "PlacementTraits", Count: 1, Example: "host-1: lacks the required trait COMPUTE_X"},
		{Filter: "PlacementCapacity", Count: 1, Example: "host-4: needs 1 VCPU, 0 VCPU free; needs 1024 MB, 0 MB " +
			"free; needs 10 GB of disk, 0 GB of disk free"},
		{Filter: "ImagePropertiesFilter", Count: 1, Example: "host-3: the image wants architecture x86_64, it has " +
			"aarch64"},
	}}, p.Explanation)
}

func TestWeighers(t *testing.T) {
	t.Parallel()
	w := newWorld()
	big, small2 := hostNo(1), hostNo(2)
	big.Total.MemoryMiB *= 2
	w.put(big, small2)
	pick := func(weights map[string]float64) structs.HostID {
		w.settle(func(s *settings.ClusterSettings) { s.Weights = weights })
		return w.scheduler(t, nil).Place([]Request{small(1)})[0].HostID
	}
	require.Equal(t, big.ID, pick(nil), "want the host with more free memory")
	require.Equal(t, small2.ID, pick(map[string]float64{"RAMWeigher": -1}), "stacking")
	w.write(func(tx *state.Txn) { instances.AddHostBuilding(tx, big.ID, 5) })
	require.Equal(t, small2.ID, pick(map[string]float64{"IoOpsWeigher": -3}))
	w.claim("x", small2.ID, instances.Resources{})
	require.Equal(t, small2.ID, pick(map[string]float64{"NumInstancesWeigher": 3}))
	require.Equal(t, big.ID, pick(map[string]float64{"NumInstancesWeigher": -1}))
}

// Hosts of equal weight are chosen equally often.
func TestTiesSpread(t *testing.T) {
	t.Parallel()
	w := newWorld()
	for i := range 4 {
		w.put(hostNo(i))
	}
	s, count := w.scheduler(t, nil), map[structs.HostID]int{}
	for range 4000 {
		count[s.Place([]Request{small(1)})[0].HostID]++
	}
	require.Len(t, count, 4)
	for _, n := range count {
		require.InDelta(t, 1000, n, 200)
	}
}

func TestRequestOf(t *testing.T) {
	t.Parallel()
	w := newWorld()
	op := instances.Operation{ID: "o", InstanceID: "i", Progress: steps.Progress{
		Status: instances.OpRunning, Step: instances.StepPlace, AvoidHosts: []structs.HostID{"h"}}}
	ins := instances.Instance{ID: "i", OperationID: "o", Flavor: instances.Flavor{
		VCPUs: 1, MemoryMiB: 2, RootGiB: 3, ExtraSpecs: map[string]string{"a": "b"}},
		ImageProps: map[string]string{"c": "d"}, PinnedZone: "z", RequestedHost: "n", SchedulerHints: []byte("{}")}
	e := &instances.Evaluation{ID: "e", InstanceID: "i", OperationID: "o"}
	w.write(func(tx *state.Txn) {
		a, b := op, ins
		instances.PutOperation(tx, &a)
		instances.PutInstance(tx, &b)
	})
	r, ok := RequestOf(w.Snapshot(), e)
	require.True(t, ok)
	require.Equal(t, Request{EvaluationID: "e", InstanceID: "i", OperationID: "o", Resources: instances.Resources{
		VCPUs: 1, MemoryMiB: 2, DiskGiB: 3},
		ExtraSpecs: map[string]string{"a": "b"}, ImageProps: map[string]string{"c": "d"}, Zone: "z", Host: "n",
		Avoid: []structs.HostID{"h"}, Hints: []byte("{}")}, r)
	for _, change := range []func(o *instances.Operation, i *instances.Instance){
		func(o *instances.Operation, _ *instances.Instance) { o.Step = instances.StepSpawn },
		func(o *instances.Operation, _ *instances.Instance) { o.Status = instances.OpCancelled },
		func(_ *instances.Operation, i *instances.Instance) { i.OperationID = "p" },
	} {
		w.write(func(tx *state.Txn) {
			a, b := op, ins
			change(&a, &b)
			instances.PutOperation(tx, &a)
			instances.PutInstance(tx, &b)
		})
		_, ok := RequestOf(w.Snapshot(), e)
		require.False(t, ok)
	}
}

// Every property of a host that static filters can read changes the class. Properties that change
// with the load do not, nor does the zone, which is not reported by the host.
func TestClassOf(t *testing.T) {
	t.Parallel()
	base := ClassOf(hostNo(1))
	require.Equal(t, base, ClassOf(hostNo(2)))
	seen := map[uint64]string{base: "base"}
	for name, f := range map[string]func(h *instances.Host){
		"type":    func(h *instances.Host) { h.HypervisorType = "x" },
		"version": func(h *instances.Host) { h.HypervisorVersion++ }, "arch": func(h *instances.Host) {
			h.Architectures = append(h.Architectures, "x")
		},
		"traits": func(h *instances.Host) { h.Traits = h.Traits[:1] }, "cpu arch": func(h *instances.Host) {
			h.CPUInfo.Arch = "x"
		},
		"model": func(h *instances.Host) { h.CPUInfo.Model = "x" }, "vendor": func(h *instances.Host) {
			h.CPUInfo.Vendor = "x"
		},
		"sockets": func(h *instances.Host) { h.CPUInfo.Sockets = 9 }, "cores": func(h *instances.Host) {
			h.CPUInfo.Cores = 9
		},
		"threads": func(h *instances.Host) { h.CPUInfo.Threads = 9 }, "features": func(h *instances.Host) {
			h.CPUInfo.Features = []string{"x"}
		},
		"attribute": func(h *instances.Host) { h.Attributes["rack"] = "x" }, "new attribute": func(h *instances.Host) {
			h.Attributes["x"] = "x"
		},
	} {
		h := hostNo(1)
		f(h)
		c := ClassOf(h)
		require.Empty(t, seen[c], "%s does not change the class", name)
		seen[c] = name
	}
	load := hostNo(1)
	load.Disabled, load.Status, load.Total, load.Epoch, load.Name, load.Zone = true, instances.HostDown,
		instances.Resources{VCPUs: 1}, 7, "x", "x"
	require.Equal(t, base, ClassOf(load))
	old := hostNo(1)
	old.Class = 77
	require.Equal(t, base, classOf(old), "a class with another layout must not be used")
}

// Placements do not depend on the history of the cache, while hosts are added, removed and changed,
// and the state goes back in time.
func TestCacheThroughRestore(t *testing.T) {
	t.Parallel()
	w, cache := newWorld(), NewCache()
	for i := range 300 {
		h := hostNo(1)
		h.Attributes["boot"] = fmt.Sprint(i)
		w.put(h)
		r := small(i)
		r.ExtraSpecs = map[string]string{"boot": fmt.Sprint(i)}
		require.NotEmpty(t, w.scheduler(t, cache).Place([]Request{r})[0].HostID)
	}
	require.Less(t, int(cache.classCount), 70, "unused classes must be removed")
	for i := range 2 * maxProfiles {
		r := small(i)
		r.ExtraSpecs = map[string]string{"boot": fmt.Sprint(i)}
		w.scheduler(t, cache).Place([]Request{r})
	}
	require.LessOrEqual(t, len(cache.profiles), maxProfiles)

	other := newWorld()
	other.put(hostNo(5), hostNo(6))
	other.claim("x", hostNo(5).ID, instances.Resources{MemoryMiB: 16000})
	s, err := New(other.Snapshot(), rand.New(rand.NewPCG(1, 1)), cache)
	require.NoError(t, err)
	require.Equal(t, hostNo(6).ID, s.Place([]Request{small(1)})[0].HostID)
	s = w.scheduler(t, cache)
	require.Equal(t, hostNo(1).ID, s.Place([]Request{small(1)})[0].HostID)
}

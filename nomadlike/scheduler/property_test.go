package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func chance(t *rapid.T, oneIn int, what string) bool {
	return rapid.IntRange(1, oneIn).Draw(t, what) == oneIn
}

func drawHost(t *rapid.T, n int) *instances.Host {
	h := hostNo(n)
	h.Total = instances.Resources{VCPUs: rapid.Int64Range(0, 8).Draw(t, "cpus"),
		MemoryMiB: rapid.Int64Range(0, 16).Draw(t, "mem") * 1024, DiskGiB: rapid.Int64Range(0, 50).Draw(t, "disk")}
	h.Zone = rapid.SampledFrom([]string{"east", "west"}).Draw(t, "zone")
	h.Traits = rapid.SampledFrom([][]string{nil, {"A"}, {"A", "B"}}).Draw(t, "traits")
	h.Architectures = rapid.SampledFrom([][]string{{"x86_64"}, {"aarch64"}, {"i686", "x86_64"}}).Draw(t, "arch")
	h.Driver = rapid.SampledFrom([]string{"", "other"}).Draw(t, "driver")
	h.Methods = rapid.SampledFrom([][]string{nil, {"Resize"}, {"ImportDisks"}}).Draw(t, "methods")
	h.Attributes = map[string]string{"rack": rapid.SampledFrom([]string{"r1", "r2"}).Draw(t, "rack")}
	if chance(t, 2, "measured") {
		h.Metrics = &instances.HostMetrics{CPUPercent: rapid.Int64Range(0, 100).Draw(t, "cpu"),
			Frequency: rapid.Int64Range(0, 4000).Draw(t, "mhz")}
	}
	h.HypervisorVersion += rapid.Int64Range(0, 2).Draw(t, "version")
	if chance(t, 4, "devices") {
		h.Topology = &hardware.Topology{Devices: make([]hardware.Device, rapid.IntRange(0, 3).Draw(t, "count"))}
	}
	if chance(t, 4, "ratios") {
		h.AggregateRatios = map[string]float64{instances.ClassVCPU: 0.5, instances.ClassMemory: 2}
	}
	h.Disabled = chance(t, 10, "disabled")
	if chance(t, 10, "down") {
		h.Status = instances.HostDown
	}
	if chance(t, 2, "classed") {
		h.Class = ClassOf(h)
	}
	return h
}

func drawRequest(t *rapid.T, n int) Request {
	r := small(n)
	r.Resources = instances.Resources{VCPUs: rapid.Int64Range(0, 4).Draw(t, "c"),
		MemoryMiB: rapid.Int64Range(0, 4).Draw(t, "m") * 1024, DiskGiB: rapid.Int64Range(0, 10).Draw(t, "d")}
	r.ExtraSpecs, r.ImageProps = map[string]string{}, map[string]string{"os_distro": "x"}
	set := func(m map[string]string, k string, values ...string) {
		if chance(t, 4, k) {
			m[k] = rapid.SampledFrom(values).Draw(t, "value")
		}
	}
	set(r.ExtraSpecs, "trait:A", "required", "forbidden")
	set(r.ExtraSpecs, "trait:B", "required", "forbidden")
	set(r.ExtraSpecs, "capabilities:rack", "r1", "r2", "r3")
	set(r.ExtraSpecs, "capabilities:free_ram_mb", ">= 1024", ">= 8000")
	r.ProjectID, r.Flavor = structs.ProjectID(rapid.SampledFrom([]string{"p1", "p2"}).Draw(t, "project")),
		rapid.SampledFrom([]string{"f1", "f2"}).Draw(t, "flavor")
	r.FlavorID = structs.FlavorID(r.Flavor)
	r.ImageID = rapid.SampledFrom([]structs.ImageID{"", "x", "y"}).Draw(t, "image")
	set(r.ExtraSpecs, "aggregate_instance_extra_specs:ssd", "true", "false")
	set(r.ExtraSpecs, "gpu", "s== 1", "s== 2")
	set(r.ImageProps, "os_distro", "y", "")
	set(r.ImageProps, "hw_architecture", "x86_64", "aarch64")
	set(r.ImageProps, "trait:A", "required")
	if chance(t, 5, "zoned") {
		r.Zone = rapid.SampledFrom([]string{"east", "west"}).Draw(t, "z")
	}
	if chance(t, 10, "hosted") {
		r.Host = hostNo(rapid.IntRange(0, 12).Draw(t, "h")).Name
	}
	for range rapid.IntRange(0, 2).Draw(t, "avoided") {
		r.Avoid = append(r.Avoid, hostNo(rapid.IntRange(0, 12).Draw(t, "a")).ID)
	}
	if chance(t, 4, "moves") {
		r.Move = &Move{Source: hostNo(rapid.IntRange(0, 12).Draw(t, "source")).ID,
			SameHost: rapid.Bool().Draw(t, "same"), Carries: !chance(t, 4, "carries"),
			Driver: rapid.SampledFrom([]string{"", "other", "third"}).Draw(t, "driver"),
			Needs:  "ImportDisks", Holds: instances.Resources{VCPUs: rapid.Int64Range(0, 4).Draw(t, "holds")}}
	}
	return r
}

// drawAggregate returns one of a few aggregates. It has no zone, which does not matter to the
// scheduler.
func drawAggregate(t *rapid.T) *instances.Aggregate {
	n := rapid.IntRange(1, 4).Draw(t, "aggregate")
	a := &instances.Aggregate{ID: structs.AggregateID(n), Name: fmt.Sprint("a", n), Metadata: map[string]string{}}
	for i := range 13 {
		if chance(t, 3, "member") {
			a.Hosts = append(a.Hosts, hostNo(i).ID)
		}
	}
	set := func(k string, values ...string) {
		if chance(t, 4, k) {
			a.Metadata[k] = rapid.SampledFrom(values).Draw(t, "value")
		}
	}
	set("ssd", "true", "false", "true , false")
	set("gpu", "1", "2,3", "")
	set("os_distro", "x", "y", "x,y")
	set("filter_tenant_id", "p1", "p2", "p1,p2")
	set("filter_tenant_id.2", "p2", "other")
	set("instance_type", "f1", "f2, f1", "")
	set("max_io_ops_per_host", "1", "4", "many")
	set("max_instances_per_host", "1", "0", "-1")
	for _, w := range weighers {
		set(w.option, "-1", "0.5", "2", "nan", "x")
	}
	return a
}

func drawSettings(t *rapid.T) settings.ClusterSettings {
	s := settings.DefaultClusterSettings()
	ratio := rapid.SampledFrom([]float64{0.5, 1, 1.5, 4})
	s.CPURatio, s.MemoryRatio, s.DiskRatio = ratio.Draw(t, "cr"), ratio.Draw(t, "mr"), ratio.Draw(t, "dr")
	for _, f := range FilterNames() {
		if chance(t, 3, f) {
			s.Filters = append(s.Filters, f)
		}
	}
	if chance(t, 3, "metrics") {
		s.MetricWeights = map[string]float64{"cpu.percent": rapid.SampledFrom([]float64{-100, 0, 1}).Draw(t, "ratio"),
			"cpu.frequency": 0.25}
		s.MetricsOptional = rapid.Bool().Draw(t, "optional")
		if chance(t, 2, "missing") {
			s.MetricMissing = new(5.0)
		}
	}
	if chance(t, 4, "isolation") {
		s.IsolatedHosts, s.IsolatedImages = []string{hostNo(1).Name, hostNo(2).Name}, []string{"x"}
		s.SharedIsolatedHosts = chance(t, 2, "shared")
	}
	if chance(t, 4, "custom") {
		s.CustomFilters = map[string]string{"Own": `request.project_id == "p1" || host.num_instances < 2`}
	}
	if chance(t, 3, "properties") {
		s.ImagePropertyWeights = map[string]float64{"os_distro": -2}
	}
	s.Weights = map[string]float64{}
	for _, w := range WeigherNames() {
		if chance(t, 3, w) {
			s.Weights[w] = rapid.SampledFrom([]float64{-2, -1, 0, 0.5, 3}).Draw(t, "mult")
		}
	}
	return s
}

// mutate makes a random change to hosts, usages, aggregates or settings.
func mutate(t *rapid.T, w *world) {
	n := rapid.IntRange(0, 12).Draw(t, "which")
	w.write(func(tx *state.Txn) {
		switch rapid.IntRange(0, 10).Draw(t, "what") {
		case 0, 1:
			instances.PutHost(tx, drawHost(t, n))
		case 2:
			i := structs.InstanceID(fmt.Sprint("x", rapid.IntRange(0, 9).Draw(t, "i")))
			instances.PutClaim(tx, &instances.Claim{
				InstanceID: i, HostID: hostNo(n).ID, Resources: drawRequest(t, 0).Resources})
		case 3:
			instances.DeleteClaim(tx, structs.InstanceID(fmt.Sprint("x", rapid.IntRange(0, 9).Draw(t, "i"))),
				hostNo(n).ID)
		case 4:
			instances.AddHostBuilding(tx, hostNo(n).ID, rapid.Int64Range(0, 9).Draw(t, "building"))
		case 8:
			instances.SetFailedBuilds(tx, hostNo(n).ID, rapid.Int64Range(0, 2).Draw(t, "failed"))
		case 9, 10: // an instance comes, or is rebuilt or resized
			like, id := drawRequest(t, 0), structs.InstanceID(fmt.Sprint("on", n))
			if instances.GetClaim(tx, id, hostNo(n).ID) == nil {
				instances.PutClaim(tx, &instances.Claim{InstanceID: id, HostID: hostNo(n).ID})
			}
			instances.PutInstance(tx, &instances.Instance{ID: id, HostID: hostNo(n).ID, ImageProps: like.ImageProps,
				Flavor: instances.Flavor{ID: like.FlavorID}})
		case 6:
			instances.PutAggregate(tx, drawAggregate(t))
		case 7:
			instances.DeleteAggregate(tx, structs.AggregateID(rapid.IntRange(1, 4).Draw(t, "aggregate")))
		case 5:
			s := drawSettings(t)
			settings.PutClusterSettings(tx, &s)
		}
	})
}

func referenceOf(r state.Reader) *reference {
	m := &reference{settings: settings.GetClusterSettings(r), hosts: slices.Collect(instances.Hosts(r)),
		aggregates: slices.Collect(instances.Aggregates(r)), usage: map[structs.HostID]instances.HostUsage{}}
	for u := range instances.HostUsages(r) {
		m.usage[u.HostID] = *u
	}
	m.residents = map[structs.HostID][]*Request{}
	for ins := range instances.AllInstances(r) {
		m.residents[ins.HostID] = append(m.residents[ins.HostID], new(BuildRequest(ins)))
	}
	return m
}

// While the cluster changes under one cache, the feasible hosts and the weight of the chosen one
// are those of the reference implementation, no host is planned over its capacity, and the cache
// gives the same placements as a new one.
func TestAgreesWithReference(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, cache := newWorld(), NewCache()
		for i := range rapid.IntRange(0, 12).Draw(t, "hosts") {
			w.put(drawHost(t, i))
		}
		var old []state.Reader
		var earlier []Request
		for range rapid.IntRange(1, 8).Draw(t, "moments") {
			for range rapid.IntRange(0, 3).Draw(t, "changes") {
				mutate(t, w)
			}
			old = append(old, w.Snapshot())
			r := old[len(old)-1]
			if chance(t, 5, "back in time") {
				r = rapid.SampledFrom(old).Draw(t, "moment")
			}
			var batch []Request
			for i := range rapid.IntRange(1, 8).Draw(t, "requests") {
				batch = append(batch, drawRequest(t, i))
				if len(earlier) > 0 && chance(t, 2, "again") { // so that its survey is used again
					batch[i] = rapid.SampledFrom(earlier).Draw(t, "earlier")
					batch[i].InstanceID = small(i).InstanceID
				}
				earlier = append(earlier, batch[i])
			}
			checkMoment(t, r, cache, batch)
		}
	})
}

func checkMoment(t *rapid.T, r state.Reader, cache *Cache, batch []Request) {
	const seed = 5
	used, err := New(r, rand.New(rand.NewPCG(seed, seed)), cache)
	require.NoError(t, err)
	fresh, err := New(r, rand.New(rand.NewPCG(seed, seed)), nil)
	require.NoError(t, err)
	placements := used.Place(batch)
	require.Equal(t, fresh.Place(batch), placements, "placements must not depend on the history of the cache")

	ref := referenceOf(r)
	again, err := New(r, rand.New(rand.NewPCG(seed, seed)), cache)
	require.NoError(t, err)
	for i := range batch {
		verdicts := slices.Clone(cache.surveyFor(again.query(&batch[i])).verdicts)
		p := again.place(&batch[i])
		require.Equal(t, placements[i], p)
		feasible := ref.feasible(&batch[i])
		var ids, got []structs.HostID
		for _, h := range feasible {
			ids = append(ids, h.ID)
		}
		for j, verdict := range verdicts {
			if verdict == passes {
				got = append(got, cache.hosts[j].host.ID)
			}
		}
		require.Equal(t, ids, got)
		checkExplanation(t, p, len(ref.hosts), len(feasible))
		if len(feasible) == 0 {
			require.Empty(t, p.HostID)
			continue
		}
		weights := ref.weights(&batch[i], feasible)
		for _, weight := range weights {
			require.GreaterOrEqual(t, weights[p.HostID], weight-1e-6)
		}
		ref.take(p.HostID, &batch[i])
		u := ref.usage[p.HostID]
		require.True(t, u.Used.Fits(instances.GetHost(r, p.HostID).Capacity(ref.settings)),
			"the plan exceeds the host's capacity")
	}
	cache.resetPlanned()
}

func checkExplanation(t *rapid.T, p instances.Placement, hosts, feasible int) {
	if hosts == feasible && hosts > 0 {
		require.Nil(t, p.Explanation)
		return
	}
	require.Equal(t, hosts, p.Explanation.Hosts)
	sum := 0
	for _, f := range p.Explanation.Refused {
		require.Positive(t, f.Count)
		require.NotEmpty(t, f.Example)
		sum += f.Count
	}
	require.Equal(t, hosts-feasible, sum)
}

// The scheduler does not panic on any hints, extra specs or image properties.
func FuzzRequest(f *testing.F) {
	f.Add(`{"query": ["in", "$a.b", 1], "same_host": ["x"]}`, "capabilities:cpu_info:features", "<all-in> a", ">=1.2",
		"resources:VCPU", "3")
	f.Add(`{"query": ["not", ["not", [1]]], "cidr": "/99", "build_near_host_ip": "::1"}`, "", "<or>", "(<1.x)",
		"trait:", "")
	f.Fuzz(func(t *testing.T, hints, key, value, version, key2, value2 string) {
		w := newWorld()
		w.put(hostNo(1))
		w.settle(func(s *settings.ClusterSettings) { s.Filters = FilterNames() })
		r := small(1)
		r.Hints = []byte(hints)
		r.ExtraSpecs = map[string]string{key: value, key2: value2}
		r.ImageProps = map[string]string{"hw_vm_mode": "hvm", "img_hv_requested_version": version, key: value}
		r.Resources = ResourcesOf(&instances.Flavor{ExtraSpecs: r.ExtraSpecs})
		p := w.scheduler(t, nil).Place([]Request{r})
		if (p[0].HostID == "") != (p[0].Explanation != nil) {
			t.Fatalf("%+v", p[0])
		}
	})
}

package whatif_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
)

func drawModel(t *rapid.T) *instances.Instance {
	m := model(rapid.Int64Range(1, 6).Draw(t, "memory"))
	m.Flavor.VCPUs, m.Flavor.RootGiB = rapid.IntRange(1, 12).Draw(t, "vcpus"), rapid.Int64Range(1, 40).Draw(t, "disk")
	m.PinnedZone = rapid.SampledFrom([]string{"", "", "a", "b"}).Draw(t, "zone")
	return m
}

func drawWorld(t *rapid.T) *world {
	w := newWorld(t, rapid.SliceOfN(rapid.Int64Range(2, 16), 1, 4).Draw(t, "hosts")...)
	for h := range instances.Hosts(w.Stale()) {
		w.changeHost(h.Name, func(h *instances.Host) {
			h.Zone = rapid.SampledFrom([]string{"a", "b"}).Draw(t, "zone")
			h.Disabled = rapid.IntRange(0, 4).Draw(t, "disabled") == 4
		})
	}
	for range rapid.IntRange(0, 4).Draw(t, "instances") {
		w.create(whatif.Group{Model: drawModel(t)}, "")
	}
	return w
}

func TestPlanningWritesNothingAndTheClusterAcceptsThePlan(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t)
		serverGroups := []structs.ServerGroupID{"", w.addGroup(instances.PolicyAffinity),
			w.addGroup(instances.PolicyAntiAffinity)}
		groups, total := make([]whatif.Group, rapid.IntRange(1, 3).Draw(t, "groups")), 0
		for i := range groups {
			groups[i] = whatif.Group{Model: drawModel(t), Count: rapid.IntRange(1, 5).Draw(t, "count")}
			groups[i].Model.ServerGroupID = rapid.SampledFrom(serverGroups).Draw(t, "server group")
			total += groups[i].Count
		}
		before := w.bytes()
		plan, err := w.sim().Fit(ctx, groups...)
		require.NoError(t, err)
		_, err = w.sim().Remedies(ctx, groups, nil)
		require.NoError(t, err)
		failover(w, func(h *instances.Host) string { return h.Zone })
		require.Equal(t, before, w.bytes())

		require.Len(t, plan.Placements, total-plan.Missing)
		for _, p := range plan.Placements {
			require.NotEmpty(t, w.create(groups[p.Group], p.HostID))
		}
	})
}

func TestAsManyFitAsRoomSays(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, g := drawWorld(t), whatif.Group{Model: drawModel(t)}
		room, err := w.sim().Room(ctx, g.Model)
		require.NoError(t, err)
		for range room.Count {
			require.NotEmpty(t, w.create(g, ""))
		}
		require.Empty(t, w.create(g, ""))
	})
}

func TestRoomNamesWhatEndsFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 64, 64)
	w.configure(func(s *settings.ClusterSettings) { s.Filters = []string{"IoOpsFilter"} })
	room := func(m *instances.Instance) whatif.Room {
		sim := w.sim()
		sim.IgnoreIO()
		room, err := sim.Room(ctx, m)
		require.NoError(t, err)
		return room
	}
	require.Equal(t, whatif.Room{Count: 64, Limit: "VCPU"}, room(model(1)))
	require.Equal(t, whatif.Room{Count: 4, Limit: "MEMORY_MB"}, room(model(30)))
	special := model(1)
	special.Flavor.ExtraSpecs = map[string]string{"trait:CUSTOM_X": "required"}
	require.Equal(t, whatif.Room{Limit: "PlacementTraits"}, room(special))
	w.configure(func(s *settings.ClusterSettings) { s.DefaultQuota.Instances = 3 })
	require.Equal(t, whatif.Room{Count: 3, Limit: whatif.LimitQuota}, room(model(1)))
}

func TestFitPlacesTheLargestFirstAndExplains(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4, 2, 8)
	w.changeHost("h3", func(h *instances.Host) { h.Disabled = true })
	plan, err := w.sim().Fit(ctx, whatif.Group{Model: model(1), Count: 2}, whatif.Group{Model: model(4), Count: 2})
	require.NoError(t, err)
	small, large := plan.Outcomes[0], plan.Outcomes[1]
	require.Equal(t, []int{2, 1, 1}, []int{small.Placed, large.Placed, plan.Missing})
	require.Equal(t, "h2", large.Misses[0].Host.Name)
	require.Equal(t, []string{"needs 4096 MB, 2048 MB free"}, large.Misses[0].Reasons)
	require.Equal(t, map[string]float64{"RAMWeigher": 1, "CPUWeigher": 1, "DiskWeigher": 1}, large.Best[0].Parts)
}

func TestFitCountsVolumes(t *testing.T) {
	t.Parallel()
	w, g := newWorld(t, 8), whatif.Group{Model: model(1), Count: 8, Disks: newVolume(400)}
	plan, err := w.sim().Fit(ctx, g)
	require.NoError(t, err)
	require.Equal(t, []string{"VolumeStoreFilter"}, plan.Outcomes[0].Misses[0].Filters)
	w.addStores()
	plan, err = w.sim().Fit(ctx, g)
	require.NoError(t, err)
	require.Len(t, plan.Placements, 2)
	require.Equal(t, structs.KindQuota, structs.KindOf(plan.Outcomes[0].Refusal))

	store := *volumes.GetStore(w.Stale(), "h1", "local")
	store.TotalGiB, store.FreeGiB = 1, 1
	w.Write(func(tx *state.Txn) {
		volumes.RegisterStores(tx, w.host("h1").ForVolumes(), []volumes.StoreFacts{store.StoreFacts}, 1)
	})
	plan, err = w.sim().Fit(ctx, g)
	require.NoError(t, err)
	require.Empty(t, plan.Placements)
	require.Equal(t, structs.KindNoCapacity, structs.KindOf(plan.Outcomes[0].Refusal))
}

// remedies returns the remedies for count instances as text.
func remedies(w *world, m *instances.Instance, count int, without ...*instances.Host) (all []string) {
	sim := w.sim()
	require.NoError(w.t, sim.SetDisabled(ctx, true, without...))
	found, err := sim.Remedies(ctx, []whatif.Group{{Model: m, Count: count}}, without)
	require.NoError(w.t, err)
	for _, r := range found {
		text := ""
		if len(r.Quota) > 0 {
			text = fmt.Sprint(r.Quota)
		}
		for _, h := range r.Enable {
			text += "+" + h.Name
		}
		if r.Add > 0 {
			text += fmt.Sprint(r.Add, " like ", r.Like.Name)
		}
		for _, m := range r.Migrations {
			text += fmt.Sprintf("[%s to %s]", m.Instance.ID, m.To.Name)
		}
		all = append(all, text)
	}
	return all
}

func TestRemedies(t *testing.T) {
	t.Parallel()
	t.Run("hosts and quota", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t, 4, 8, 1)
		require.Empty(t, remedies(w, model(2), 6), "all fit")
		require.Empty(t, remedies(w, model(9), 1), "no host is large enough")
		require.Equal(t, []string{"3 like h2"}, remedies(w, model(2), 15))
		require.Equal(t, []string{"2 like h1"}, remedies(w, model(2), 6, w.host("h2")))
		for _, name := range []string{"h2", "h3"} {
			w.changeHost(name, func(h *instances.Host) { h.Disabled = true })
		}
		require.Equal(t, []string{"+h2", "1 like h2"}, remedies(w, model(2), 6))
		w.configure(func(s *settings.ClusterSettings) { s.DefaultQuota.Cores = 1 })
		require.Equal(t, []string{"map[cores:2]"}, remedies(w, model(2), 2))
		require.Equal(t, []string{"map[cores:3]+h2", "map[cores:3]1 like h2"}, remedies(w, model(2), 3))
	})
	t.Run("a new host is in the aggregates of its model", func(t *testing.T) {
		t.Parallel()
		w, m := newWorld(t, 4, 8), model(2)
		w.configure(func(s *settings.ClusterSettings) { s.Filters = []string{"AggregateInstanceExtraSpecsFilter"} })
		m.Flavor.ExtraSpecs = map[string]string{"ssd": "true"}
		w.Write(func(tx *state.Txn) {
			instances.NewAggregate(tx, &instances.Aggregate{Hosts: []structs.HostID{"h1"},
				Metadata: m.Flavor.ExtraSpecs})
		})
		require.Equal(t, []string{"1 like h1"}, remedies(w, m, 3))
	})
	t.Run("migrations", func(t *testing.T) {
		t.Parallel()
		w := newWorld(t, 8, 5)
		for range 4 {
			w.run(1, "h1")
		}
		require.Equal(t, []string{"1 like h1", "[i1 to h2][i2 to h2][i3 to h2]"}, remedies(w, model(7), 1))
		require.Equal(t, []string{"1 like h1"}, remedies(w, model(8), 1), "four are too many")
		w.changeInstance("i1", func(ins *instances.Instance) { ins.Locked = true })
		require.Equal(t, []string{"1 like h1", "[i2 to h2][i3 to h2]"}, remedies(w, model(6), 1))
	})
}

func TestMoveFreesTheSource(t *testing.T) {
	t.Parallel()
	for _, kind := range []instances.OperationKind{instances.OpLiveMigrate, instances.OpMigrate} {
		w := newWorld(t, 4, 4, 1)
		id, sim := w.run(4, "h1"), w.sim()
		before := sim.State().Index()
		d, err := sim.Move(ctx, id, kind, "h3")
		require.NoError(t, err)
		require.Empty(t, d.HostID)
		require.Equal(t, before, sim.State().Index())
		for _, want := range []structs.HostID{"h2", "h1"} {
			d, err = sim.Move(ctx, id, kind, "")
			require.NoError(t, err)
			require.Equal(t, want, d.HostID)
		}
		require.Zero(t, instances.GetHostUsage(sim.State(), "h2").Used)
	}
}

func hostName(h *instances.Host) string { return h.Name }

func failover(w *world, by func(*instances.Host) string) []*whatif.Domain {
	domains, err := w.sim().Failover(ctx, whatif.Domains(w.Stale(), by))
	require.NoError(w.t, err)
	return domains
}

func TestFailoverVerdicts(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4, 32)
	stores := w.addStores()
	large, second, paused, unborn := w.run(3, "h2"), w.run(2, "h2"), w.run(1, "h2"), w.run(0, "h2")
	withVolume := w.create(whatif.Group{Model: model(1), Disks: newVolume(1)}, "h2")
	require.NoError(t, stores.Finish())
	w.changeInstance(paused, func(ins *instances.Instance) { ins.VM = instances.VMPaused })
	w.changeInstance(unborn, func(ins *instances.Instance) { ins.LaunchedAt = 0 })
	w.changeInstance(large, func(ins *instances.Instance) { ins.StopOnPartition, ins.Flavor.RootOnVolume = true, true })
	w.changeHost("h2", func(h *instances.Host) { h.SelfFences = true })

	domains := failover(w, hostName)
	require.Equal(t, "h2", domains[0].Name, "the fullest first")
	require.Empty(t, domains[1].Fates)
	got := map[structs.InstanceID]string{}
	for _, f := range domains[0].Fates {
		got[f.Instance.ID] = fmt.Sprintf("%s %s%s %t %t %t", f.Verdict, f.To, f.Filter, f.Reason != "", f.NeedsFencing,
			f.LosesDisks)
	}
	require.Equal(t, map[structs.InstanceID]string{
		large: "movable h1 false false false", second: "no_room PlacementCapacity true true true",
		paused: "movable h1 false true true", withVolume: "data_unreachable  true true true",
		unborn: "blocked  true true true"}, got)

	zones := failover(w, func(h *instances.Host) string { return h.Zone })
	require.Len(t, zones, 1)
	require.Equal(t, whatif.NoRoom, zones[0].Fates[0].Verdict)
}

func TestFailoverKeepsAntiAffinityAndFollowsBuilds(t *testing.T) {
	t.Parallel()
	w, g := newWorld(t, 8, 8, 8), whatif.Group{Model: model(1)}
	g.Model.ServerGroupID = w.addGroup(instances.PolicyAntiAffinity)
	w.changeHost("h3", func(h *instances.Host) { h.Zone = "b" })
	w.create(g, "h1")
	w.Hold = func(*instances.Operation) bool { return true }
	w.create(g, "h2")
	for _, d := range failover(w, hostName)[:2] {
		require.Equal(t, "h3", d.Fates[0].To, "%+v", d.Fates[0])
	}
	fates := failover(w, func(h *instances.Host) string { return h.Zone })[0].Fates
	require.Equal(t, []string{"h3", "ServerGroupAntiAffinityFilter"}, []string{fates[0].To, fates[1].Filter})
}

func TestAnswersArePartialWhenTheContextEnds(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4, 4)
	w.run(1, "h1")
	ended, cancel := context.WithCancel(ctx)
	cancel()
	plan, err := w.sim().Fit(ended, whatif.Group{Model: model(1), Count: 2})
	require.NoError(t, err)
	require.True(t, plan.Partial)
	require.Equal(t, 2, plan.Missing)
	room, err := w.sim().Room(ended, model(1))
	require.NoError(t, err)
	require.Equal(t, whatif.Room{Partial: true}, room)
	domains, err := w.sim().Failover(ended, whatif.Domains(w.Stale(), hostName))
	require.NoError(t, err)
	require.Empty(t, domains)
}

package commands_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const firstProvider, secondProvider structs.ProviderID = "id-host-0", "id-host-1"

var needsOneX = map[string]string{"resources:CUSTOM_X": "1"}

// createWith creates an instance whose flavor has extra specs.
func (w *world) createWith(specs map[string]string) structs.InstanceID {
	id, op := structs.InstanceID(w.id("instance")), structs.OperationID(w.id("op"))
	commit(w, commands.InstanceCreate, &instances.InstanceCreateRequest{Now: w.now, MinCount: 1,
		Instances: []instances.Instance{{ID: id, ProjectID: "p", UserID: "u",
			Flavor: instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 512, RootGiB: 1, ExtraSpecs: specs}}},
		Operations: []instances.Operation{{ID: op, InstanceID: id, ProjectID: "p", Kind: instances.OpBuild}},
		Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(w.id("eval")), InstanceID: id, OperationID: op,
			Status: instances.EvalPending}}})
	return id
}

// amend changes one inventory of a provider.
func (w *world) amend(id structs.ProviderID, class string, change func(*instances.Inventory)) {
	all := map[string]instances.Inventory{}
	maps.Copy(all, providers.Get(w.Store.Snapshot(), id).Inventories)
	inv := all[class]
	change(&inv)
	all[class] = inv
	commit(w, providers.SetInventories, &providers.SetInventoriesRequest{
		Inventories: providers.Inventories{ID: id, ByClass: all}})
}

// offer gives a provider n of CUSTOM_X.
func (w *world) offer(id structs.ProviderID, n int64) {
	commit(w, providers.CreateClass, &providers.NameRequest{Name: "CUSTOM_X"})
	w.amend(id, "CUSTOM_X", func(inv *instances.Inventory) {
		*inv = instances.Inventory{Total: n, MinUnit: 1, MaxUnit: n, StepSize: 1, Ratio: 1}
	})
}

func (w *world) addProvider(id, parent structs.ProviderID, n int64, traits ...string) {
	commit(w, providers.Create, &providers.CreateRequest{ID: id, Name: string(id), ParentID: parent})
	commit(w, providers.SetTraits, &providers.SetTraitsRequest{ID: id, Traits: traits})
	w.offer(id, n)
}

func (w *world) usedX(id structs.ProviderID) int64 {
	return providers.Get(w.Store.Snapshot(), id).Used["CUSTOM_X"]
}

// plan places the pending evaluations with the real scheduler, and returns the chosen hosts. The plan
// applier must accept every placement.
func (w *world) plan(cache *scheduler.Cache) (hosts []structs.HostID) {
	r := w.Store.Snapshot()
	s, err := scheduler.New(r, rand.New(rand.NewPCG(1, 2)), cache)
	require.NoError(w.t, err)
	var requests []scheduler.Request
	for e := range instances.PendingEvaluations(r) {
		req, _ := scheduler.RequestOf(r, e)
		requests = append(requests, req)
	}
	plan := &instances.PlanApplyRequest{Now: w.now, Placements: s.Place(requests)}
	results, err := commands.PlanApply.Propose(context.Background(), w, plan)
	require.NoError(w.t, err)
	for i, p := range plan.Placements {
		require.True(w.t, results[i].Applied, results[i].Reason)
		hosts = append(hosts, p.HostID)
	}
	return hosts
}

func TestSchedulerFollowsPlacement(t *testing.T) {
	t.Parallel()
	const none, second structs.HostID = "", "id-host-1"
	groups := map[string]string{"resources1:CUSTOM_X": "1", "resources2:CUSTOM_X": "1", "trait2:HW_A": "required",
		"group_policy": "isolate"}
	for name, c := range map[string]struct {
		specs   map[string]string
		prepare func(w *world)
		want    []structs.HostID // of three instances
	}{
		"trait": {map[string]string{"trait:HW_A": "required"}, func(w *world) {
			commit(w, providers.SetTraits, &providers.SetTraitsRequest{ID: secondProvider, Traits: []string{"HW_A"}})
		}, []structs.HostID{second, second, second}},
		"class": {needsOneX, func(w *world) { w.offer(secondProvider, 2) }, []structs.HostID{second, second, none}},
		"groups on children": {groups, func(w *world) {
			w.addProvider("lone", firstProvider, 9, "HW_A")
			w.addProvider("a", secondProvider, 2, "HW_A")
			w.addProvider("b", "a", 9)
		}, []structs.HostID{second, second, none}},
		"sharing": {needsOneX, func(w *world) {
			w.addProvider("pool", "", 1, providers.TraitSharing)
			commit(w, providers.SetAggregates, &providers.SetAggregatesRequest{ID: "pool", Aggregates: []string{"a"}})
			commit(w, instances.AggregateCreate, &instances.AggregateCreateRequest{UUID: "a", Name: "a"})
			commit(w, instances.AggregateAddHost, &instances.AggregateHostRequest{ID: 1, HostID: second})
		}, []structs.HostID{second, none, none}},
		"units, ratio and other consumers": {nil, func(w *world) {
			w.amend(firstProvider, "MEMORY_MB", func(inv *instances.Inventory) { inv.StepSize = 1024 })
			w.amend(secondProvider, "VCPU", func(inv *instances.Inventory) { inv.Ratio = 0.5 })
			commit(w, providers.Allocate, &providers.AllocateRequest{Consumers: []providers.ConsumerChange{{ID: "c",
				Allocations: []instances.Allocation{{ProviderID: secondProvider, Class: "VCPU", Amount: 7}}}}})
		}, []structs.HostID{second, none, none}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, cache := newWorld(t, 2), scheduler.NewCache()
			w.plan(cache) // the cache must notice the changes
			c.prepare(w)
			for range 3 {
				w.createWith(c.specs)
			}
			require.Equal(t, c.want, w.plan(cache))
		})
	}
}

func TestPlanApplierCountsExtraClasses(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.offer(firstProvider, 1)
	w.createWith(needsOneX)
	w.createWith(needsOneX)
	w.schedule()
	require.Len(t, collect(instances.PendingEvaluations(w.Store.Snapshot())), 1)
	require.EqualValues(t, 1, w.usedX(firstProvider))
}

func TestExtraClassesFollowTheInstance(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2)
	w.addProvider("card", firstProvider, 1)
	w.offer(secondProvider, 1)
	id := w.createWith(needsOneX)
	w.settle()
	require.EqualValues(t, 1, w.usedX("card"))
	_, err := providers.Update.Propose(t.Context(), w,
		&providers.UpdateRequest{ID: "card", Name: "card", SetParent: true, MayMove: true})
	require.ErrorContains(t, err, "has allocations")

	_, err = w.start(id, instances.OpLiveMigrate)
	require.NoError(t, err)
	w.schedule()
	r := w.Store.Snapshot()
	migration := structs.ConsumerID(instances.GetInstance(r, id).MigrationID)
	require.Contains(t, providers.GetConsumer(r, migration).Allocations,
		instances.Allocation{ProviderID: "card", Class: "CUSTOM_X", Amount: 1})
	require.Equal(t, providers.ConsumerMigration, providers.ConsumersOfProvider(r, "card")[0].Type)
	require.Equal(t, providers.ConsumerInstance, providers.ConsumersOfProvider(r, secondProvider)[0].Type)
	_, err = providers.Release.Propose(t.Context(), w, &providers.ReleaseRequest{ID: migration})
	require.ErrorContains(t, err, "is a migration")
	w.settle()
	require.Equal(t, []int64{0, 1}, []int64{w.usedX("card"), w.usedX(secondProvider)})

	_, err = w.start(id, instances.OpDelete)
	require.NoError(t, err)
	w.settle()
	require.Zero(t, w.usedX(secondProvider))
}

func TestResizeOnTheHostKeepsExtraClassesUntilItIsConfirmed(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.sameHost = true
	w.offer(firstProvider, 1)
	id := w.createWith(needsOneX)
	w.settle()
	for _, step := range []struct {
		kind instances.OperationKind
		used int64
	}{{instances.OpResize, 1}, {instances.OpRevertResize, 1}, {instances.OpResize, 1}, {instances.OpConfirmResize, 0}} {
		_, err := w.start(id, step.kind)
		require.NoError(t, err)
		w.settle()
		require.Equal(t, step.used, w.usedX(firstProvider), step.kind)
	}
}

func TestGroupWithOneSuitableProviderIsMetFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	specs := map[string]string{"group_policy": "isolate", "trait8:HW_CPU_X86_AVX": "required"}
	w.addProvider("card0", firstProvider, 1, "HW_CPU_X86_AVX")
	for i := 1; i <= 8; i++ {
		w.addProvider(structs.ProviderID(fmt.Sprint("card", i)), firstProvider, 1)
		specs[fmt.Sprintf("resources%d:CUSTOM_X", i)] = "1"
	}
	w.createWith(specs)
	require.Equal(t, []structs.HostID{structs.HostID(firstProvider)}, w.plan(nil))
}

func TestEvacuationReusesTheAllocationOfASharingProvider(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2)
	w.addProvider("pool", "", 1, "MISC_SHARES_VIA_AGGREGATE")
	for _, id := range []structs.ProviderID{"pool", firstProvider, secondProvider} {
		commit(w, providers.SetAggregates, &providers.SetAggregatesRequest{ID: id, Aggregates: []string{"site"}})
	}
	id := w.createWith(needsOneX)
	w.settle()
	source := instances.GetInstance(w.Store.Snapshot(), id).HostID
	w.forceDown(t, source, true)
	_, err := w.start(id, instances.OpEvacuate)
	require.NoError(t, err)
	w.settle()
	require.NotEqual(t, source, instances.GetInstance(w.Store.Snapshot(), id).HostID)
	require.EqualValues(t, 1, w.usedX("pool"))
}

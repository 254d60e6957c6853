package providers_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

type world struct {
	*fsmtest.Machine
	t *testing.T
}

// newWorld returns a cluster with the host "host" and the class CUSTOM_X.
func newWorld(t *testing.T) world {
	t.Parallel()
	w := world{fsmtest.New(), t}
	commit(w, settings.FormatRaise, settings.FormatRaiseRequest{Format: fsm.FormatCurrent})
	commit(w, providers.CreateClass, providers.NameRequest{Name: "CUSTOM_X"})
	w.register(8, "HW_A")
	t.Cleanup(func() { require.Equal(t, w.Bytes(t), w.Replay(t)) })
	return w
}

func commit[Req, Resp any](w world, c fsm.Command[Req, Resp], req Req) {
	w.t.Helper()
	require.NoError(w.t, fsmtest.Propose(w, c, &req), c.Name)
}

func refuse[Req, Resp any](w world, c fsm.Command[Req, Resp], req Req, kind structs.Kind, message string) {
	w.t.Helper()
	err := fsmtest.Propose(w, c, &req)
	require.ErrorContains(w.t, err, message)
	require.Equal(w.t, kind, structs.KindOf(err), err)
}

func (w world) register(vcpus int64, traits ...string) {
	commit(w, commands.HostRegister, instances.HostRegisterRequest{Now: 1, Host: instances.Host{ID: "host",
		Name: "host", DriverHealthy: true, Traits: traits, Total: instances.Resources{VCPUs: vcpus, MemoryMiB: 1024}}})
}

func (w world) get(id structs.ProviderID) *providers.View {
	return providers.Get(w.Store.Snapshot(), id)
}

func inventory(total int64) instances.Inventory {
	return instances.Inventory{Total: total, MinUnit: 1, MaxUnit: total, StepSize: 1, Ratio: 1}
}

func (w world) amended(id structs.ProviderID, class string, inv instances.Inventory) providers.SetInventoriesRequest {
	all := map[string]instances.Inventory{}
	maps.Copy(all, w.get(id).Inventories)
	all[class] = inv
	return providers.SetInventoriesRequest{Inventories: providers.Inventories{ID: id, ByClass: all}}
}

func allocating(consumer structs.ConsumerID, id structs.ProviderID, class string, n int64) providers.AllocateRequest {
	return providers.AllocateRequest{Consumers: []providers.ConsumerChange{{ID: consumer,
		Allocations: []instances.Allocation{{ProviderID: id, Class: class, Amount: n}}}}}
}

func TestAdjustmentsSurviveRegistrations(t *testing.T) {
	w := newWorld(t)
	cpu := w.get("host").Inventories["VCPU"]
	cpu.Ratio, cpu.Reserved = 2, 1
	commit(w, providers.SetInventories, w.amended("host", "VCPU", cpu))
	commit(w, providers.SetInventories, w.amended("host", "CUSTOM_X", inventory(3)))
	commit(w, providers.CreateTrait, providers.NameRequest{Name: "CUSTOM_SSD"})
	commit(w, providers.SetTraits, providers.SetTraitsRequest{ID: "host", Traits: []string{"CUSTOM_SSD", "HW_A"}})

	generation := int64(w.get("host").Generation)
	w.register(8, "HW_A")
	require.EqualValues(t, generation, w.get("host").Generation)
	w.register(16, "HW_B")
	refuse(w, providers.SetTraits, providers.SetTraitsRequest{ID: "host", Generation: &generation},
		structs.KindConflict, "generation conflict")

	v, st := w.get("host"), w.Store.Snapshot()
	require.Equal(t, []string{"CUSTOM_SSD", "HW_B"}, v.Traits)
	require.Equal(t, inventory(3), v.Inventories["CUSTOM_X"])
	require.EqualValues(t, 30, v.Inventories["VCPU"].Capacity())
	require.EqualValues(t, 30, instances.GetHost(st, "host").Capacity(settings.GetClusterSettings(st)).VCPUs)

	commit(w, providers.SetInventories, providers.SetInventoriesRequest{Inventories: providers.Inventories{ID: "host"}})
	commit(w, providers.SetTraits, providers.SetTraitsRequest{ID: "host"})
	require.EqualValues(t, 64, w.get("host").Inventories["VCPU"].Capacity())
	require.Nil(t, instances.GetHost(w.Store.Snapshot(), "host").Adjustment)
}

func TestNamesInUse(t *testing.T) {
	w := newWorld(t)
	ssd, x := providers.NameRequest{Name: "CUSTOM_SSD"}, providers.NameRequest{Name: "CUSTOM_X"}
	set := providers.SetTraitsRequest{ID: "a", Traits: []string{ssd.Name}}
	commit(w, providers.Create, providers.CreateRequest{ID: "a", Name: "a"})
	refuse(w, providers.SetTraits, set, structs.KindInvalid, "No such trait")
	commit(w, providers.CreateTrait, ssd)
	commit(w, providers.SetTraits, set)
	refuse(w, providers.SetInventories, w.amended("a", "CUSTOM_Y", inventory(1)), structs.KindInvalid, "Unknown")
	commit(w, providers.SetInventories, w.amended("a", x.Name, inventory(1)))
	rename := providers.RenameClassRequest{Name: x.Name, NewName: "CUSTOM_Y"}
	refuse(w, providers.DeleteTrait, ssd, structs.KindConflict, "in use")
	refuse(w, providers.DeleteClass, x, structs.KindConflict, "in use")
	refuse(w, providers.RenameClass, rename, structs.KindConflict, "in use")

	commit(w, providers.Delete, providers.DeleteRequest{ID: "a"})
	commit(w, providers.DeleteTrait, ssd)
	commit(w, providers.RenameClass, rename)
	refuse(w, providers.DeleteClass, x, structs.KindNotFound, "No such")
	commit(w, providers.DeleteClass, providers.NameRequest{Name: "CUSTOM_Y"})
}

func TestHostWithDependentsStays(t *testing.T) {
	w := newWorld(t)
	down, remove := true, instances.HostDeleteRequest{HostID: "host"}
	commit(w, commands.HostAdmin, instances.HostAdminRequest{HostID: "host", ForcedDown: &down})
	commit(w, providers.Create, providers.CreateRequest{ID: "a", Name: "a", ParentID: "host"})
	commit(w, providers.SetAggregates, providers.SetAggregatesRequest{ID: "host", Aggregates: []string{"own"}})
	commit(w, providers.Allocate, allocating("c", "host", "VCPU", 8))
	refuse(w, commands.HostDelete, remove, structs.KindConflict, "child resource providers")
	move := providers.UpdateRequest{ID: "a", Name: "a", SetParent: true}
	refuse(w, providers.Update, move, structs.KindInvalid, "un-parenting")
	move.MayMove = true
	commit(w, providers.Update, move)
	refuse(w, commands.HostDelete, remove, structs.KindConflict, "has allocations")
	commit(w, providers.Release, providers.ReleaseRequest{ID: "c"})
	commit(w, commands.HostDelete, remove)
	require.Nil(t, w.get("host"))
}

func TestHostAggregatesAreMirrored(t *testing.T) {
	w := newWorld(t)
	member := instances.AggregateHostRequest{ID: 1, HostID: "host"}
	commit(w, instances.AggregateCreate, instances.AggregateCreateRequest{UUID: "rack", Name: "rack"})
	commit(w, instances.AggregateAddHost, member)
	require.Equal(t, []string{"rack"}, w.get("host").Aggregates)
	commit(w, providers.SetAggregates, providers.SetAggregatesRequest{ID: "host", Aggregates: []string{"rack", "own"}})
	require.Equal(t, w.get("host"), providers.All(w.Store.Snapshot())[0])
	commit(w, instances.AggregateRemoveHost, member)
	require.Equal(t, []string{"own"}, w.get("host").Aggregates)
}

func TestReshapeIsAtomic(t *testing.T) {
	w := newWorld(t)
	commit(w, providers.Create, providers.CreateRequest{ID: "a", Name: "a", ParentID: "host"})
	commit(w, providers.SetInventories, w.amended("host", "CUSTOM_X", inventory(2)))
	commit(w, providers.Allocate, allocating("c", "host", "CUSTOM_X", 2))
	refuse(w, providers.Allocate, allocating("d", "host", "CUSTOM_X", 1), structs.KindConflict, "exceed the capacity")

	before, reshape := providers.All(w.Store.Snapshot()), allocating("c", "a", "CUSTOM_X", 2)
	reshape.Inventories = []providers.Inventories{{ID: "host"}, w.amended("a", "CUSTOM_X", inventory(1)).Inventories}
	refuse(w, providers.Allocate, reshape, structs.KindConflict, "constraints")
	require.Equal(t, before, providers.All(w.Store.Snapshot()))

	reshape.Inventories[1].ByClass["CUSTOM_X"] = inventory(2)
	commit(w, providers.Allocate, reshape)
	require.Empty(t, w.get("host").Used)
	require.Equal(t, map[string]int64{"CUSTOM_X": 2}, w.get("a").Used)
}

func TestAdjustmentsSurviveADriverThatReportsNothing(t *testing.T) {
	w := newWorld(t)
	cpu := w.get("host").Inventories["VCPU"]
	cpu.Ratio = 1
	commit(w, providers.SetInventories, w.amended("host", "VCPU", cpu))
	w.register(0)
	commit(w, providers.SetInventories, w.amended("host", "CUSTOM_X", inventory(3)))
	w.register(8)
	require.Equal(t, cpu, w.get("host").Inventories["VCPU"])
}

func TestRequestsAreBounded(t *testing.T) {
	w := newWorld(t)
	wide := w.amended("host", "CUSTOM_X", inventory(1))
	for i := range 200 {
		wide.Inventories.ByClass[fmt.Sprint("CUSTOM_", i)] = inventory(1)
	}
	refuse(w, providers.SetInventories, wide, structs.KindInvalid, "at most 200 inventories")
	many := allocating("c", "host", "VCPU", 1)
	many.Consumers = slices.Repeat(many.Consumers, 1001)
	refuse(w, providers.Allocate, many, structs.KindInvalid, "at most 1000 allocations")
}

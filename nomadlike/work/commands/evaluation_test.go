package commands_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func (w *world) changeSettings(change func(*settings.ClusterSettings)) {
	s := *settings.GetClusterSettings(w.Store.Snapshot())
	change(&s)
	commit(w, settings.ClusterSettingsSet, &settings.ClusterSettingsRequest{Settings: s})
}

// proposeHost proposes one host for all pending evaluations, and returns the reasons of the refusals.
func (w *world) proposeHost(host structs.HostID) (reasons []string) {
	req := &instances.PlanApplyRequest{Now: w.now}
	for e := range instances.PendingEvaluations(w.Store.Snapshot()) {
		req.Placements = append(req.Placements,
			instances.Placement{EvaluationID: e.ID, InstanceID: e.InstanceID, OperationID: e.OperationID, HostID: host})
	}
	results, err := commands.PlanApply.Propose(context.Background(), w, req)
	require.NoError(w.t, err)
	for _, r := range results {
		if !r.Applied {
			reasons = append(reasons, r.Reason)
		}
	}
	return reasons
}

func (w *world) mustCreate(n int) []structs.InstanceID {
	ids, err := w.create(n)
	require.NoError(w.t, err)
	return ids
}

func TestPlanApplyKeepsOneFlavorOnAHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2)
	w.sameHost = true
	w.changeSettings(func(s *settings.ClusterSettings) { s.Filters = []string{"TypeAffinityFilter"} })
	ids := w.mustCreate(2)
	require.Empty(t, w.proposeHost("id-host-0"))
	w.settle()
	_, err := w.start(ids[0], instances.OpResize)
	require.NoError(t, err)
	require.Equal(t, []string{"has an instance of another flavor: 1"}, w.proposeHost("id-host-0"))
	require.Empty(t, w.proposeHost("id-host-1"))
	w.mustCreate(1)
	require.Equal(t, []string{"has an instance of another flavor: 2"}, w.proposeHost("id-host-1"), "it is on its way")
	require.Empty(t, w.proposeHost("id-host-0"))
}

func TestRatiosOfAggregates(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	const h = structs.HostID("id-host-0")
	capacity := func() instances.Resources {
		r := w.Store.Snapshot()
		return instances.GetHost(r, h).Capacity(settings.GetClusterSettings(r))
	}
	one, two := w.aggregate("one", ""), w.aggregate("two", "")
	require.NoError(t, w.addTo(one, h))
	require.NoError(t, w.addTo(two, h))
	w.setMetadata(one, "cpu_allocation_ratio", "8")
	w.setMetadata(two, "cpu_allocation_ratio", " 0.125")
	w.setMetadata(one, "ram_allocation_ratio", "2")
	w.setMetadata(one, "disk_allocation_ratio", "3")
	w.addHost("host-0")
	require.Equal(t, instances.Resources{VCPUs: 64, MemoryMiB: 65536, DiskGiB: 1000}, capacity(), "without the filters")
	w.changeSettings(func(s *settings.ClusterSettings) {
		s.Filters = []string{"AggregateCoreFilter", "AggregateRamFilter", "AggregateDiskFilter"}
	})
	require.Equal(t, instances.Resources{VCPUs: 2, MemoryMiB: 131072, DiskGiB: 3000}, capacity())
	require.Equal(t, 0.125, providers.Get(w.Store.Snapshot(), structs.ProviderID(h)).Inventories["VCPU"].Ratio)
	w.mustCreate(3)
	require.Equal(t, []string{"another placement took the room"}, w.proposeHost(h))

	for _, invalid := range []string{"many", "-1", "inf"} {
		w.setMetadata(two, "cpu_allocation_ratio", invalid)
		require.EqualValues(t, 64, capacity().VCPUs, invalid)
	}
	require.NoError(t, w.removeFrom(two, h))
	require.EqualValues(t, 128, capacity().VCPUs)
}

func (w *world) failSpawns(kind structs.Kind) {
	w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
		if step == instances.StepSpawn {
			return &instances.Outcome{Error: "no", ErrorKind: kind}
		}
		return nil
	}
}

func (w *world) failedBuilds() (counts []int64) {
	r := w.Store.Snapshot()
	for h := range instances.Hosts(r) {
		counts = append(counts, instances.GetHostUsage(r, h.ID).FailedBuilds)
	}
	return counts
}

func TestMaxAttemptsAndFailedBuilds(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 5)
	build := func(want ...int64) {
		t.Helper()
		w.mustCreate(1)
		w.settle()
		require.Equal(t, want, w.failedBuilds())
	}
	w.failSpawns(structs.KindInternal)
	build(1, 1, 1, 0, 0)
	w.changeSettings(func(s *settings.ClusterSettings) { s.MaxAttempts = 4 })
	build(2, 2, 2, 1, 0)
	w.changeSettings(func(s *settings.ClusterSettings) { s.MaxAttempts = 1 })
	build(3, 2, 2, 1, 0)
	w.failSpawns(structs.KindInvalid)
	build(3, 2, 2, 1, 0)
	w.fail = nil
	w.addHost("host-1") // a new session
	build(0, 0, 2, 1, 0)
	w.mustCreate(1)
	require.Empty(t, w.proposeHost("id-host-4"))
	w.lose("id-host-4")
	require.Equal(t, []int64{0, 0, 2, 1, 0}, w.failedBuilds())

	w = emptyWorld(t, fsm.FormatChecks).withHosts(1)
	w.failSpawns(structs.KindInternal)
	build(0)
}

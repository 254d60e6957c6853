package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestReapEvaluations(t *testing.T) {
	t.Parallel()
	core, at := coretest.New(), now()
	add := func(name string, n int, status instances.EvaluationStatus, age time.Duration) {
		core.Write(func(tx *state.Txn) {
			for i := range n {
				instances.PutEvaluation(tx, &instances.Evaluation{ID: structs.EvaluationID(fmt.Sprint(name, i)),
					Status: status, UpdatedAt: at.Add(-age)})
			}
		})
	}
	reap := func() (entries int) {
		var list reapList
		list.addEvaluations(core.Stale(), at.Add(-time.Hour), at)
		require.NoError(t, list.propose(t.Context(), core))
		return len(list)
	}
	left := func(status instances.EvaluationStatus) int {
		return instances.CountEndedEvaluations(core.Stale(), status)
	}
	add("pending", 1, instances.EvalPending, 2*time.Hour)
	add("expired", 2, instances.EvalComplete, 2*time.Hour)
	add("expired failure", 2, instances.EvalFailed, 2*time.Hour)
	add("failure", 3, instances.EvalFailed, 30*time.Minute)
	add("older", 10, instances.EvalComplete, 30*time.Minute)
	require.Equal(t, 1, reap())
	require.Equal(t, []int{10, 3}, []int{left(instances.EvalComplete), left(instances.EvalFailed)})
	require.Zero(t, reap())

	add("burst", keepPlaced+2*reapBatch, instances.EvalComplete, 2*time.Minute)
	require.Equal(t, 3, reap(), "one run deletes all that are due")
	require.Equal(t, keepPlaced, left(instances.EvalComplete))
	require.Nil(t, instances.GetEvaluation(core.Stale(), "older0"))

	add("fresh", keepPlaced+1, instances.EvalComplete, time.Second)
	reap()
	require.Equal(t, []int{keepPlaced + 1, 3}, []int{left(instances.EvalComplete), left(instances.EvalFailed)})
	require.NotNil(t, instances.GetEvaluation(core.Stale(), "pending0"))
}

func TestReapLooksAtGrownHistoriesOnly(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	all := core.Fill(4).Instances
	var grown grownHistories
	act := func(ins *instances.Instance, n int) {
		core.Write(func(tx *state.Txn) {
			for i := range n {
				op := &instances.Operation{ID: structs.OperationID(fmt.Sprint(ins.ID, i)), InstanceID: ins.ID,
					Kind: instances.OpStop}
				op.Status, op.CreatedAt = instances.OpSucceeded, now().Add(time.Duration(i)*time.Second)
				instances.PutOperation(tx, op)
				grown.committed(0, []state.Change{{After: op}, {After: &instances.Operation{Kind: instances.OpBuild}}})
			}
		})
	}
	reap := func() []structs.InstanceID {
		var list reapList
		ids, r := grown.take(core.Stale)
		list.addHistories(r, ids)
		require.NoError(t, list.propose(t.Context(), core))
		return ids
	}
	act(all[0], keepOperations+5) // before this server leads
	require.Nil(t, grown.ids)
	require.Equal(t, []structs.InstanceID{all[0].ID}, reap())
	require.Empty(t, reap())
	act(all[1], keepOperations+5)
	require.Equal(t, []structs.InstanceID{all[1].ID}, reap())
	for _, ins := range all[:2] {
		kept := slices.Collect(instances.OperationsOfInstance(core.Stale(), ins.ID))
		require.Len(t, kept, keepOperations+1)
		require.Equal(t, instances.OpBuild, kept[keepOperations].Kind)
	}
	grown.forget()
	require.Len(t, reap(), 2)
}

// BenchmarkIdleMinute runs the reaper and reads the metrics of instances and volumes.
// KILONOVA_BENCH_INSTANCES sets the size of the cloud.
func BenchmarkIdleMinute(b *testing.B) {
	core := coretest.New()
	core.Fill(coretest.BenchmarkSize())
	var grown grownHistories
	for b.Loop() {
		var list reapList
		ids, r := grown.take(core.Stale)
		list.addDeleted(r, 0)
		list.addHistories(r, ids)
		list.addEvaluations(r, 0, now())
		instances.CountByState(r)
		collectVolumes(r, func(*prometheus.Desc, float64, ...string) {})
	}
}

func TestUsageIsKeptFor13Months(t *testing.T) {
	t.Parallel()
	l, ctx := newClusterWith(t, 1, options{memory: true}).leader(), testContext(t)
	ended := now()
	saved, file := state.NewStore(), new(bytes.Buffer)
	tx := saved.Begin(1)
	old := *settings.GetClusterSettings(l.Stale())
	old.Format, old.CreatedAt = fsm.FormatKeeping-1, ended.Add(-48*time.Hour)
	settings.PutClusterSettings(tx, &old)
	instances.PutInstance(tx, &instances.Instance{ID: "i", ProjectID: "p", VM: instances.VMDeleted,
		LaunchedAt: old.CreatedAt, TerminatedAt: ended, DeletedAt: ended})
	tx.Commit()
	require.NoError(t, saved.Snapshot().Persist(file))
	_, err := l.Restore(ctx, file.Bytes())
	require.NoError(t, err)
	require.Eventually(t, func() bool { return l.isEstablished() && l.format() >= fsm.FormatKeeping }, testwait.Timeout,
		5*time.Millisecond)
	reapAfter := func(d time.Duration) structs.Time {
		l.skew.Store(int64(d))
		l.clock.Accept()
		require.NoError(t, l.reap(ctx))
		return instances.GetUsageHorizon(l.Stale()).Since
	}
	upgraded := reapAfter(0)
	require.WithinDuration(t, time.Now().Add(-time.Hour), upgraded.Time(), 5*time.Minute, "older records may be gone")

	require.Equal(t, upgraded, reapAfter(2*time.Hour))
	require.Nil(t, instances.GetInstance(l.Stale(), "i"))
	require.Equal(t, upgraded, reapAfter(time.Until(time.Now().AddDate(0, 14, 0))))
	require.NotNil(t, instances.GetUsageRecord(l.Stale(), "i"))
	require.Equal(t, ended, reapAfter(keepUsage+time.Hour))
	require.Nil(t, instances.GetUsageRecord(l.Stale(), "i"))
}

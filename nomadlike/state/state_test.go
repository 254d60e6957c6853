//go:build !quick

package state_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

func commit(s *state.Store, index uint64, f func(*state.Txn)) {
	tx := s.Begin(index)
	f(tx)
	tx.Commit()
}

func names[T any](seq func(func(*T) bool), f func(*T) string) []string {
	var out []string
	for v := range seq {
		out = append(out, f(v))
	}
	return out
}

func TestReadsSeeOneMoment(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	commit(s, 1, func(tx *state.Txn) { instances.PutFlavor(tx, &instances.Flavor{ID: "a", Name: "a"}) })
	old := s.Snapshot()
	commit(s, 2, func(tx *state.Txn) {
		instances.PutFlavor(tx, &instances.Flavor{ID: "b", Name: "b"})
		instances.DeleteFlavor(tx, "a")
	})
	require.NotNil(t, instances.GetFlavor(old, "a"))
	require.Nil(t, instances.GetFlavor(old, "b"))
	require.EqualValues(t, 1, old.Index())
	r := s.Snapshot()
	require.Nil(t, instances.GetFlavor(r, "a"))
	require.EqualValues(t, 2, instances.FlavorByName(r, "b").CreateIndex)
}

func TestIndexesAreStamped(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	commit(s, 5, func(tx *state.Txn) { instances.PutFlavor(tx, &instances.Flavor{ID: "a", Name: "a"}) })
	commit(s, 9, func(tx *state.Txn) { instances.PutFlavor(tx, &instances.Flavor{ID: "a", Name: "renamed"}) })
	f := instances.GetFlavor(s.Snapshot(), "a")
	require.Equal(t, structs.Meta{CreateIndex: 5, ModifyIndex: 9}, f.Meta)
	require.Nil(t, instances.FlavorByName(s.Snapshot(), "a"), "the old name is no longer indexed")
}

func TestRollback(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	commit(s, 1, func(tx *state.Txn) { instances.PutFlavor(tx, &instances.Flavor{ID: "a", Name: "a"}) })
	var before bytes.Buffer
	require.NoError(t, s.Snapshot().Persist(&before))
	var heard []state.Change
	s.OnCommit(func(_ uint64, c []state.Change) { heard = slices.Clone(c) })
	commit(s, 1, func(tx *state.Txn) {
		mark := tx.Mark()
		instances.DeleteFlavor(tx, "a")
		instances.PutFlavor(tx, &instances.Flavor{ID: "b", Name: "a"})
		instances.PutFlavor(tx, &instances.Flavor{ID: "b", Name: "c"})
		instances.PutClaim(tx, &instances.Claim{InstanceID: "i", HostID: "h", Resources: instances.Resources{VCPUs: 1}})
		tx.Rollback(mark)
	})
	var after bytes.Buffer
	require.NoError(t, s.Snapshot().Persist(&after))
	require.Equal(t, before.Bytes(), after.Bytes())
	require.Empty(t, heard, "changes that were rolled back must not reach the hooks")
}

func TestInstanceOrder(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	commit(s, 1, func(tx *state.Txn) {
		for i, at := range []int64{3, 1, 2} {
			instances.PutInstance(tx, &instances.Instance{ID: structs.InstanceID(fmt.Sprint("i", i)), ProjectID: "p",
				CreatedAt: structs.Time(at), Name: fmt.Sprint(at)})
		}
		instances.PutInstance(tx, &instances.Instance{ID: "other", ProjectID: "pp", CreatedAt: 9})
		instances.PutInstance(tx, &instances.Instance{ID: "dead", ProjectID: "p", CreatedAt: 9,
			VM: instances.VMDeleted})
	})
	r := s.Snapshot()
	require.Equal(t, []string{"3", "2", "1"}, names(instances.Instances(r, "p"), func(i *instances.Instance) string {
		return i.Name
	}), "want the project's instances that are not deleted, newest first")
	require.Equal(t, []string{"dead"}, names(instances.DeletedInstances(r, "p"), func(i *instances.Instance) string {
		return string(i.ID)
	}))
}

// Keys that begin with another key are distinct from it.
func TestKeysWithCommonPrefix(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	commit(s, 1, func(tx *state.Txn) {
		instances.PutKeypair(tx, &instances.Keypair{UserID: "u", Name: "k"})
		instances.PutKeypair(tx, &instances.Keypair{UserID: "uu", Name: "k"})
		instances.PutKeypair(tx, &instances.Keypair{UserID: "u", Name: "kk"})
		instances.PutFlavor(tx, &instances.Flavor{ID: "1", Name: "a"})
		instances.PutFlavor(tx, &instances.Flavor{ID: "11", Name: "ab"})
	})
	r := s.Snapshot()
	require.Equal(t, []string{"k", "kk"}, names(instances.Keypairs(r, "u"), func(k *instances.Keypair) string {
		return k.Name
	}))
	require.EqualValues(t, "1", instances.FlavorByName(r, "a").ID)
	require.Nil(t, instances.FlavorByName(r, ""))
}

func TestClaimsAddUp(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	claim := func(i structs.InstanceID, n int64) *instances.Claim {
		return &instances.Claim{InstanceID: i, HostID: "h", Resources: instances.Resources{VCPUs: n, MemoryMiB: 10 * n}}
	}
	commit(s, 1, func(tx *state.Txn) {
		instances.PutClaim(tx, claim("a", 1))
		instances.PutClaim(tx, claim("b", 2))
		instances.PutClaim(tx, claim("a", 4)) // replaces the first claim
		instances.DeleteClaim(tx, "b", "h")
		instances.DeleteClaim(tx, "b", "h")
		instances.DeleteClaim(tx, "c", "h")
	})
	u := instances.GetHostUsage(s.Snapshot(), "h")
	require.Equal(t, instances.Resources{VCPUs: 4, MemoryMiB: 40}, u.Used)
	require.EqualValues(t, 1, u.Instances)
}

// Deleting a host removes its name and its usage. Later hosts get higher epochs than it had.
func TestDeleteHost(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	commit(s, 1, func(tx *state.Txn) {
		instances.DeleteHost(tx, "nobody")
		instances.PutHost(tx, &instances.Host{ID: "a", Name: "a", Epoch: 7})
		instances.PutHost(tx, &instances.Host{ID: "b", Name: "b", Epoch: 1})
		instances.PutClaim(tx, &instances.Claim{InstanceID: "i", HostID: "a", Resources: instances.Resources{VCPUs: 1}})
		instances.DeleteClaim(tx, "i", "a")
		instances.AddHostBuilding(tx, "b", 0)
		instances.DeleteHost(tx, "a")
	})
	r := s.Snapshot()
	require.Nil(t, instances.GetHost(r, "a"))
	require.Nil(t, instances.HostByName(r, "a"))
	require.Equal(t, []string{"b"}, names(instances.HostUsages(r), func(u *instances.HostUsage) string {
		return string(u.HostID)
	}))
	commit(s, 2, func(tx *state.Txn) {
		instances.PutHost(tx, &instances.Host{ID: "b", Name: "b", Epoch: 2})
		instances.DeleteHost(tx, "b")
		require.EqualValues(t, 8, instances.FirstHostEpoch(tx))
	})
}

func TestWatchFires(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	ws := state.NewWatchSet()
	require.Empty(t, names(instances.OperationsOnHost(s.Snapshot().Watching(ws), "h"),
		func(*instances.Operation) string { return "x" }))
	commit(s, 2, func(tx *state.Txn) {
		instances.PutOperation(tx, &instances.Operation{ID: "2", Progress: steps.Progress{
			HostID: "h", Status: instances.OpRunning}})
	})
	require.NoError(t, ws.Wait(context.Background()))

	ws = state.NewWatchSet()
	instances.GetOperation(s.Snapshot().Watching(ws), "2")
	var b bytes.Buffer
	require.NoError(t, s.Snapshot().Persist(&b))
	require.NoError(t, s.Restore(&b))
	require.NoError(t, ws.Wait(context.Background()), "a restore must wake all watchers")
}

func TestWait(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	done := make(chan error, 1)
	go func() { done <- s.Wait(context.Background(), 3) }()
	for i := range uint64(3) {
		commit(s, i+1, func(*state.Txn) {})
	}
	require.NoError(t, <-done)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	require.ErrorIs(t, s.Wait(ctx, 99), context.Canceled)
}

func benchStore(b *testing.B, n int) *state.Store {
	s := state.NewStore()
	commit(s, 1, func(tx *state.Txn) {
		for i := range n {
			instances.PutInstance(tx, &instances.Instance{
				ID: structs.InstanceID(fmt.Sprintf("00000000-0000-4000-8000-%012d", i)), ProjectID: "p",
				CreatedAt: structs.Time(i)})
		}
	})
	b.ReportAllocs()
	return s
}

func BenchmarkReadInstance(b *testing.B) {
	s := benchStore(b, 10000)
	for b.Loop() {
		if instances.GetInstance(s.Snapshot(), "00000000-0000-4000-8000-000000005000") == nil {
			b.Fatal("missing")
		}
	}
}

func BenchmarkList1000Instances(b *testing.B) {
	s := benchStore(b, 1000)
	for b.Loop() {
		n := 0
		for range instances.Instances(s.Snapshot(), "p") {
			n++
		}
		if n != 1000 {
			b.Fatal(n)
		}
	}
}

func BenchmarkPersist10000Instances(b *testing.B) {
	s := benchStore(b, 10000)
	for b.Loop() {
		var w bytes.Buffer
		if err := s.Snapshot().Persist(&w); err != nil {
			b.Fatal(err)
		}
	}
}

func TestHooksGetOnlyTheChangesOfTheirCommit(t *testing.T) {
	t.Parallel()
	s := state.NewStore()
	var counts []int
	s.OnCommit(func(_ uint64, c []state.Change) { counts = append(counts, len(c)) })
	put := func(tx *state.Txn) { instances.PutFlavor(tx, &instances.Flavor{ID: "a", Name: "a", Num: 1}) }
	commit(s, 1, put)
	aborted := s.Begin(2)
	put(aborted)
	aborted.Abort()
	commit(s, 2, func(tx *state.Txn) {
		put(tx)
		aborted.Abort() // must leave the reused journal alone
	})
	commit(s, 3, func(*state.Txn) {})
	require.Equal(t, []int{1, 1, 0}, counts)
}

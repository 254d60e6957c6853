package state

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRepeatedWritesWaitForTheCommit(t *testing.T) {
	t.Parallel()
	s := NewStore()
	var changes []Change
	s.OnCommit(func(_ uint64, c []Change) { changes = slices.Clone(c) })
	tx := s.Begin(1)
	for range 100 {
		tx.NextNum("n")
	}
	counters := counterTable.untyped
	require.EqualValues(t, 1, counters.unflushed(tx.view()).rows.get(counters, "n").(*counter).Last)
	tx.Commit()

	require.EqualValues(t, 100, counterTable.Get(s.Snapshot(), "n").Last)
	require.Len(t, changes, 100, "hooks get every write")
	require.Same(t, changes[98].After, changes[99].Before)
}

// rewrite changes one of three items, or rolls that back. So a write is pending most of the time.
func (m model) rewrite(t *testing.T, rng *rand.Rand, tx *Txn) {
	v := &item{ID: strconv.Itoa(rng.IntN(3)), Group: strconv.Itoa(rng.IntN(2))}
	switch mark := tx.Mark(); rng.IntN(4) {
	case 0:
		require.Equal(t, m[v.ID], itemTable.Delete(tx, v.ID))
		delete(m, v.ID)
	case 1:
		itemTable.Put(tx, v)
		tx.Rollback(mark)
	default:
		itemTable.Put(tx, v)
		m[v.ID] = v
	}
}

// readOnce checks a single read, because the first one would flush for the others.
func (m model) readOnce(t *testing.T, rng *rand.Rand, tx *Txn) {
	inGroup := m.where(func(v *item) bool { return v.Group == "0" })
	switch rng.IntN(5) {
	case 0:
		require.Equal(t, m["0"], itemTable.Get(tx, "0"))
	case 1:
		require.Len(t, m, Len(itemTable, tx))
	case 2:
		require.Len(t, inGroup, Count(itemTable, tx, "group", "0"))
	case 3:
		var seen []*item
		for v := range itemTable.Scan(tx, "group", "0") {
			seen = append(seen, v)
			m.rewrite(t, rng, tx)
			m.rewrite(t, rng, tx)
		}
		require.Equal(t, inGroup, seen)
	case 4:
		var file bytes.Buffer
		require.NoError(t, tx.Persist(&file))
		restored := NewStore()
		require.NoError(t, restored.Restore(&file))
		m.check(t, restored.Snapshot(), "0", "0")
	}
}

func TestReadsSeePendingWrites(t *testing.T) {
	t.Parallel()
	for _, keep := range []int{0, defaultDecoded} {
		rng, s, committed := rand.New(rand.NewPCG(1, 1)), NewStore(), model{}
		s.KeepDecoded(keep)
		for index := range uint64(500) {
			tx, want := s.Begin(index+1), maps.Clone(committed)
			for range 8 {
				if rng.IntN(4) == 0 {
					want.readOnce(t, rng, tx)
				}
				want.rewrite(t, rng, tx)
			}
			if rng.IntN(4) > 0 {
				tx.Commit()
				committed = want
			}
			tx.Abort()
			committed.check(t, s.Snapshot(), "0", "0")
		}
	}
}

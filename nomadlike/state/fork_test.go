package state

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// writeRandomly makes commits to a store and to its model. Like some commands, it appends to a slice of an
// entity that it has only copied shallowly.
func writeRandomly(s *Store, m model, seed uint64, commits int) {
	rng := rand.New(rand.NewPCG(seed, 0))
	for range commits {
		tx := s.Begin(s.Index() + 1)
		for range 1 + rng.IntN(8) {
			id := fmt.Sprint("item", rng.IntN(300))
			if rng.IntN(6) == 0 {
				itemTable.Delete(tx, id)
				delete(m, id)
				continue
			}
			v := &item{ID: id, Tags: make([]string, 0, 64)}
			if old := itemTable.Get(tx, id); old != nil {
				*v = *old
			}
			v.Group, v.Tags = fmt.Sprint("group", rng.IntN(3)), append(v.Tags, fmt.Sprint(seed, "-", rng.Uint32()))
			itemTable.Put(tx, v)
			own := *v
			own.Tags = slices.Clone(v.Tags)
			m[id] = &own
		}
		tx.Commit()
	}
}

func TestForksAndTheirStoreAreIndependent(t *testing.T) {
	t.Parallel()
	for _, keepDecoded := range []int{1, 100, defaultDecoded} {
		s, first := NewStore(), model{}
		s.KeepDecoded(keepDecoded)
		writeRandomly(s, first, 9, 200)
		base, hooked := s.Snapshot(), 0
		before := fileOf(t, Fork(base), Reader.Persist)
		s.OnCommit(func(uint64, []Change) { hooked++ })

		stores, models := []*Store{s, Fork(base), Fork(base), Fork(Fork(base).Snapshot())}, []model{}
		var wg sync.WaitGroup
		for i, store := range stores {
			m := maps.Clone(first)
			models = append(models, m)
			wg.Go(func() { writeRandomly(store, m, uint64(i), 200) })
		}
		wg.Wait()

		for i, store := range stores {
			models[i].check(t, store.Snapshot(), "group1", "item1")
		}
		first.check(t, base, "group1", "item1")
		require.Equal(t, before, fileOf(t, Fork(base), Reader.Persist))
		require.Equal(t, 200, hooked, "only the commits of the store itself")
	}
}

func TestForkDoesNotWaitForATransaction(t *testing.T) {
	t.Parallel()
	s := NewStore()
	tx := s.Begin(1)
	defer tx.Abort()
	writeRandomly(Fork(s.Snapshot()), model{}, 1, 1)
	require.Panics(t, func() { Fork(tx) })
}

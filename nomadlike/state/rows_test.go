package state

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

type item struct {
	structs.Meta
	ID, Group string
	Tags      []string
	Times     []structs.Time
}

var itemTable = NewTable("test_items", func(v *item) []string { return []string{v.ID} },
	NewIndex("group", func(v *item, keys *Keys) {
		if v.Group != "" {
			keys.Add(v.Group)
		}
	}),
	NewIndex("tag", func(v *item, keys *Keys) {
		for _, tag := range v.Tags {
			keys.Add(tag)
		}
	})).Packed()

// model is what the table must contain.
type model map[string]*item

func (m model) where(match func(*item) bool) (all []*item) {
	for _, id := range slices.Sorted(maps.Keys(m)) {
		if match(m[id]) {
			all = append(all, m[id])
		}
	}
	return all
}

func (m model) check(t *testing.T, r Reader, word, id string) {
	require.Equal(t, m[id], itemTable.Get(r, id))
	require.Len(t, m, Len(itemTable, r))
	from := slices.Collect(ScanFrom(itemTable, r, "id", id))
	require.Equal(t, m.where(func(v *item) bool { return v.ID >= id }), from)
	inGroup := m.where(func(v *item) bool { return v.Group == word && word != "" })
	require.Equal(t, inGroup, slices.Collect(itemTable.Scan(r, "group", word)))
	require.Equal(t, m.where(func(v *item) bool { return slices.Contains(inGroup, v) && v.ID >= id }),
		slices.Collect(ScanWithin(itemTable, r, "group", []string{word}, IDComponent(itemTable, id))))
	require.Len(t, inGroup, Count(itemTable, r, "group", word))
	require.Equal(t, m.where(func(v *item) bool { return slices.Contains(v.Tags, word) }),
		slices.Collect(itemTable.Scan(r, "tag", word)))
}

// writers are the ways to write a state for Load.
var writers = []func(Reader, io.Writer) error{Reader.Persist, DumpAs(This()), DumpAs("another")}

func fileOf(t *testing.T, s *Store, write func(Reader, io.Writer) error) []byte {
	var b bytes.Buffer
	require.NoError(t, write(s.Snapshot(), &b))
	return b.Bytes()
}

func snapshotOf(t *testing.T, s *Store) []byte { return fileOf(t, s, Reader.Persist) }

// TestTableAgreesWithModel writes, rolls back and restores stores that pack all, some or none of their
// entities. Their snapshots must be equal.
func TestTableAgreesWithModel(t *testing.T) {
	t.Parallel()
	var snapshots [][]byte
	for _, keep := range []int{0, 20, defaultDecoded} {
		rng, s, want := rand.New(rand.NewPCG(1, 1)), NewStore(), model{}
		s.KeepDecoded(keep)
		follower, followed := Follower[item]{}, model{}
		word := func() string { return strings.Repeat("a", rng.IntN(4)) }
		id := func() string { return strings.TrimPrefix(fmt.Sprint(rng.IntN(150)), "0") }
		for index := range uint64(200) {
			before, old := s.Snapshot(), maps.Clone(want)
			tx := s.Begin(index + 1)
			for range 5 {
				mark, v := tx.Mark(), &item{ID: id(), Group: word(), Tags: []string{word(), word()}}
				if itemTable.Put(tx, v); rng.IntN(4) == 0 {
					itemTable.Delete(tx, id())
					tx.Rollback(mark)
				} else if want[v.ID] = v; rng.IntN(3) == 0 {
					gone := id()
					require.Equal(t, want[gone], itemTable.Delete(tx, gone))
					delete(want, gone)
					require.Nil(t, itemTable.Get(tx, gone))
				}
				want.check(t, tx, word(), v.ID)
			}
			tx.Commit()
			require.LessOrEqual(t, btree.Len(&itemTable.untyped.in(s.newest.Load()).rows.decoded), keep)
			if index%20 == 0 {
				require.NoError(t, s.Load(bytes.NewReader(fileOf(t, s, writers[index/20%3])), This))
			}
			old.check(t, before, word(), id())
			want.check(t, s.Snapshot(), word(), id())
			for before, now := range Changes(itemTable, s.Snapshot(), &follower) {
				changed := cmp.Or(now, before).ID
				require.Equal(t, followed[changed], before)
				require.True(t, index%20 == 0 || !reflect.DeepEqual(before, now), "packing is no change")
				if followed[changed] = now; now == nil {
					delete(followed, changed)
				}
			}
			require.Equal(t, want, followed)
		}
		snapshots = append(snapshots, snapshotOf(t, s))
		require.Equal(t, snapshots[0], snapshots[len(snapshots)-1])
	}
}

func TestScanDoesNotSeeItsOwnWrites(t *testing.T) {
	t.Parallel()
	tx := NewStore().Begin(1)
	for i := range 100 {
		itemTable.Put(tx, &item{ID: fmt.Sprint(100 + i), Group: "old"})
	}
	n := 0
	for v := range itemTable.Scan(tx, "group") {
		require.Equal(t, "old", v.Group)
		n++
		itemTable.Put(tx, &item{ID: fmt.Sprint(100 + n), Group: "written"})
	}
	require.Equal(t, 100, n)
}

func TestWatchOfAnEntityIgnoresOthers(t *testing.T) {
	t.Parallel()
	for _, keep := range []int{0, defaultDecoded} {
		s := NewStore()
		s.KeepDecoded(keep)
		put := func(id string) {
			tx := s.Begin(s.Index() + 1)
			itemTable.Put(tx, &item{ID: id})
			tx.Commit()
		}
		watch := NewWatchSet()
		itemTable.Get(s.Snapshot().Watching(watch), "watched")
		for range 2 { // before it exists, and after
			put("other")
			require.False(t, watch.Changed())
			put("watched")
			require.NoError(t, watch.Wait(t.Context()))
			watch = NewWatchSet()
			itemTable.Get(s.Snapshot().Watching(watch), "watched")
		}
	}
}

// Load reads a snapshot or dump of several chunks, and refuses one that is cut off or has a changed bit.
func TestRestoreOfManyChunks(t *testing.T) {
	t.Parallel()
	s := NewStore()
	s.KeepDecoded(100)
	tx := s.Begin(1)
	itemTable.Put(tx, &item{ID: strings.Repeat("0", 300), Tags: []string{strings.Repeat("x", 3*chunkBytes)}})
	for i := range 1000 {
		itemTable.Put(tx, &item{ID: fmt.Sprint(i), Group: strings.Repeat("g", 1000)})
	}
	tx.Commit()
	for _, write := range writers {
		data, restored := fileOf(t, s, write), NewStore()
		require.NoError(t, restored.Load(bytes.NewReader(data), This))
		for at := len(data) - 1; at > 0; at -= 1 + at/2 {
			require.Error(t, restored.Load(bytes.NewReader(data[:at]), This))
			damaged := slices.Clone(data)
			damaged[at] ^= 0x40
			require.Error(t, restored.Load(bytes.NewReader(damaged), This))
		}
		require.True(t, bytes.Equal(snapshotOf(t, s), snapshotOf(t, restored)))
		require.Len(t, itemTable.First(restored.Snapshot(), "tag").ID, 300)
	}
}

// packedItems returns a store with n items in the group "all", which are all packed.
func packedItems(n int) *Store {
	s := NewStore()
	s.KeepDecoded(0)
	tx := s.Begin(1)
	for i := range n {
		itemTable.Put(tx, &item{ID: fmt.Sprint(i), Group: "all"})
	}
	tx.Commit()
	return s
}

func TestRememberingUnpacksOnce(t *testing.T) {
	t.Parallel()
	plain := packedItems(2).Snapshot()
	require.NotSame(t, itemTable.Get(plain, "0"), itemTable.Get(plain, "0"))
	r := Remembering(plain)
	require.Same(t, itemTable.Get(r, "0"), itemTable.First(r, "group", "all"))
	require.Equal(t, itemTable.Get(plain, "1"), itemTable.Get(r, "1"))
	require.Nil(t, itemTable.Get(r, "2"))
}

func TestReplaceKeepsALargeTablePacked(t *testing.T) {
	t.Parallel()
	const n, index = 10_000, 77
	s := packedItems(0)
	tx := s.Begin(2)
	tx.Replace(packedItems(n), index)
	require.Less(t, btree.Len(&itemTable.untyped.in(tx.view()).rows.decoded), n/2)
	require.Less(t, len(tx.journal), 10)
	tx.Commit()
	require.Equal(t, n, Count(itemTable, s.Snapshot(), "group", "all"))
	for v := range itemTable.All(s.Snapshot()) {
		require.Equal(t, structs.Meta{CreateIndex: 1, ModifyIndex: index}, v.Meta)
	}
}

var pathTable = NewTable("test_paths", func(v *item) []string { return v.Tags },
	NewIndex("group", func(v *item, keys *Keys) { keys.Add(v.Group) }))

func TestIndexHasAnIDBeforeThoseThatExtendIt(t *testing.T) {
	t.Parallel()
	tx, long := NewStore().Begin(1), strings.Repeat("x", 200)
	want := []*item{{Tags: []string{long}}, {Tags: []string{long, "inherited"}}}
	for _, v := range want {
		pathTable.Put(tx, v)
	}
	require.Equal(t, want, slices.Collect(pathTable.Scan(tx, "group")))
}

// Creating an instance reads the state about 200 times, so allocations here add up. The test is not
// parallel, because AllocsPerRun counts the allocations of all goroutines.
func TestReadsOfDecodedEntitiesDoNotAllocate(t *testing.T) {
	const id, group = "0b6f2c1e-7d0a-4c55-9b1e-3f5a8e2d4c60", "5d1c9a7e-2b3f-4e88-a6d0-91c4f7b2e835"
	s := NewStore()
	tx := s.Begin(1)
	itemTable.Put(tx, &item{ID: id, Group: group})
	tx.Commit()
	r, same := s.Snapshot(), false
	require.Zero(t, testing.AllocsPerRun(100, func() {
		for v := range itemTable.Scan(r, "group", group) {
			same = v == itemTable.Get(r, id) && v == itemTable.First(r, "group", group)
		}
	}))
	require.True(t, same)
}

func TestUnchangedKeysCostNoAllocation(t *testing.T) {
	v := &item{ID: "a", Group: "g", Tags: []string{"x", "y"}}
	var tree entries
	var scratch [2]Keys
	require.Zero(t, testing.AllocsPerRun(10, func() {
		itemTable.untyped.indexes[1].update(&tree, v.ID, v, v, &scratch)
	}))
}

package btree

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// version is a tree with the map that it must equal.
type version struct {
	tree Tree[int]
	want map[string]int
}

// randomKey returns keys that share prefixes, are prefixes of each other, and have zero bytes.
func randomKey(rng *rand.Rand, parts int) string {
	var b strings.Builder
	for range rng.IntN(parts + 1) {
		b.WriteString([]string{"\x00", "a", "b", "\xff", "a-long-shared-part"}[rng.IntN(5)])
	}
	if rng.IntN(50) == 0 { // two of these need wide offsets
		b.WriteString(strings.Repeat("z", maxNarrow/2-rng.IntN(500)))
	}
	return b.String()
}

func (v *version) items(r Range) (all []Item[int]) {
	for _, k := range slices.Sorted(maps.Keys(v.want)) {
		if k >= r.From && (r.To == "" || k < r.To) {
			all = append(all, Item[int]{k, v.want[k]})
		}
	}
	return all
}

func (v *version) check(t *testing.T, r Range) {
	var got []Item[int]
	Each(&v.tree, r, func(k Key, value int) bool {
		got = append(got, Item[int]{k.String(), value})
		return true
	})
	require.True(t, slices.Equal(v.items(r), got), "range %q", r)
	require.Len(t, got, Count(&v.tree, r))
	require.Len(t, v.want, Len(&v.tree))
	require.Equal(t, v.want[r.From], Get(&v.tree, r.From))
}

func (v *version) checkChanges(t *testing.T, old *version) {
	both := maps.Clone(old.want)
	maps.Copy(both, v.want)
	var want, got [][2]int
	for _, k := range slices.Sorted(maps.Keys(both)) {
		if old.want[k] != v.want[k] {
			want = append(want, [2]int{old.want[k], v.want[k]})
		}
	}
	for c := range Changes(&old.tree, &v.tree) {
		got = append(got, [2]int{c.Old, c.Now})
		require.Equal(t, v.want[c.Key.String()], c.Now)
	}
	require.True(t, slices.Equal(want, got))
}

// write sets and deletes random keys. deletes is the share of deletions.
func (v *version) write(t *testing.T, rng *rand.Rand, parts int, deletes float64) {
	present := slices.Sorted(maps.Keys(v.want))
	for range rng.IntN(400) {
		key, value := randomKey(rng, parts), 1+rng.IntN(1000)
		if len(present) > 0 && rng.Float64() < deletes+0.1 {
			key = present[rng.IntN(len(present))]
		}
		want, got := v.want[key], 0
		if rng.Float64() < deletes {
			got = Delete(&v.tree, key)
			delete(v.want, key)
		} else {
			got, v.want[key] = Set(&v.tree, key, value), value
		}
		if got != want {
			t.Fatalf("key %q had the value %d, want %d", key, got, want)
		}
	}
}

// TestAgreesWithMap grows trees to three levels and empties them. Older versions must stay as they were.
func TestAgreesWithMap(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		rng, parts := rand.New(rand.NewPCG(seed, 1)), 3+int(seed%4)*3
		versions := []*version{{want: map[string]int{}}}
		for round := range 60 {
			last := versions[round]
			v := &version{Clone(&last.tree), maps.Clone(last.want)}
			switch rng.IntN(10) {
			case 0:
				v.tree, _ = Build(v.items(Range{}))
			case 1:
				var b Builder[int]
				for leaf := range Leaves(&last.tree) {
					b.Add(leaf)
				}
				v.tree = b.Tree()
			}
			v.write(t, rng, parts, []float64{0.1, 0.95, 1}[round/20])
			old := versions[rng.IntN(len(versions))]
			v.check(t, Range{})
			v.check(t, Range{randomKey(rng, parts), randomKey(rng, parts)})
			old.check(t, Range{From: randomKey(rng, parts)})
			v.checkChanges(t, last)
			v.checkChanges(t, old)
			versions = append(versions, v)
		}
	}
}

// Build may leave nodes with a single child at the end of each level.
func TestBuiltTreesCanBeEmptied(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, 1, builtItems + 1, builtItems*builtItems + 1, builtItems*builtItems*builtItems + 1} {
		var all []Item[int]
		for i := range n {
			all = append(all, Item[int]{fmt.Sprintf("%06d", i), i + 1})
		}
		tree, _ := Build(all)
		for i, item := range slices.Backward(all) {
			old := tree
			tree = Clone(&old)
			if Delete(&tree, item.Key) != item.Value || Len(&tree) != i {
				t.Fatalf("key %s of %d was lost", item.Key, n)
			}
			require.Len(t, slices.Collect(Changes(&old, &tree)), 1, "also with an empty leaf")
		}
		require.Zero(t, Count(&tree, Range{}))
	}
}

func TestOwnLeafIsChangedInPlace(t *testing.T) {
	old := BuildSet([]string{"a", "c"})
	tree := Clone(&old)
	require.Zero(t, testing.AllocsPerRun(10, func() { // the first run, which copies the leaf, does not count
		Set(&tree, "b", struct{}{})
		Delete(&tree, "b")
	}))
}

func TestStringOfAKeySurvivesWrites(t *testing.T) {
	t.Parallel()
	tree := BuildSet([]string{"a", "b", "c"})
	Delete(&tree, "c")
	var kept []string
	Each(&tree, Range{}, func(k Key, _ struct{}) bool {
		kept = append(kept, k.String())
		return true
	})
	Delete(&tree, "a")
	Set(&tree, "z", struct{}{})
	require.Equal(t, []string{"a", "b"}, kept)
}

func TestBuildSet(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	for _, prefix := range []string{"", "shared"} {
		var keys, got []string
		for range 2000 {
			keys = append(keys, prefix+randomKey(rng, 6))
		}
		tree := BuildSet(keys)
		Each(&tree, Range{}, func(k Key, _ struct{}) bool {
			got = append(got, k.String())
			return true
		})
		slices.Sort(keys)
		require.Equal(t, slices.Compact(keys), got)
	}
	_, sorted := Build([]Item[int]{{"a", 1}, {"a", 2}})
	require.False(t, sorted)
}

// BenchmarkSet adds keys of the size of ids to a million, in transactions of 50.
func BenchmarkSet(b *testing.B) {
	rng := rand.New(rand.NewPCG(1, 1))
	key := func() string { return fmt.Sprintf("%016x----%016x", rng.Uint64(), rng.Uint64()) }
	var tree Tree[*int]
	for range 1_000_000 {
		Set(&tree, key(), nil)
	}
	for i := 0; b.Loop(); i++ {
		if i%50 == 0 {
			tree = Clone(&tree)
		}
		Set(&tree, key(), nil)
	}
}

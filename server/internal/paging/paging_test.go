package paging

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func sameHundred(a, b int) bool { return a/100 == b/100 }

func TestPageIsPartOfTheSortedList(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		items := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0)).Perm(rapid.IntRange(0, 500).Draw(t, "n"))
		q := Query[int]{Match: func(v int) bool { return v%7 != 0 }, Compare: cmp.Compare[int],
			Marker: rapid.IntRange(0, 500).Draw(t, "marker"), Limit: rapid.IntRange(NoLimit, 120).Draw(t, "limit")}
		if rapid.Bool().Draw(t, "in order") {
			q.Tied = sameHundred
			slices.SortStableFunc(items, func(a, b int) int { return a/100 - b/100 })
		}
		var want []int
		for v := q.Marker + 1; v < len(items) && len(want) != q.Limit; v++ {
			if q.Match(v) {
				want = append(want, v)
			}
		}
		require.Equal(t, want, q.Page(slices.Values(items)))
	})
}

func TestPageStopsAfterTiedItems(t *testing.T) {
	t.Parallel()
	page := Query[int]{Compare: cmp.Compare[int], Limit: 2, Tied: sameHundred}.Page(func(yield func(int) bool) {
		require.True(t, yield(3) && yield(2) && yield(1))
		require.False(t, yield(100))
	})
	require.Equal(t, []int{1, 2}, page)
}

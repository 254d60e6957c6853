package state

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUntil(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	require.NoError(t, Interrupted(ctx))
	var seen []int
	for n := range Until(ctx, slices.Values([]int{1, 2, 3})) {
		if seen = append(seen, n); n == 2 {
			cancel()
		}
	}
	require.Equal(t, []int{1, 2}, seen)
	require.Error(t, Interrupted(ctx))
}

package hub

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHubOfStatesKeepsTheNewest(t *testing.T) {
	t.Parallel()
	h := New[int](1)
	early := h.Subscribe(t.Context())
	for i := range 5 {
		h.Publish(i)
	}
	require.Equal(t, 4, <-early)
	require.Equal(t, 4, <-h.Subscribe(t.Context()), "a late subscriber gets the last value at once")
	h.Close()
	_, open := <-early
	require.False(t, open)
	_, open = <-h.Subscribe(t.Context())
	require.False(t, open)
}

func TestHubOfHappeningsCutsOffWhoFallsBehind(t *testing.T) {
	t.Parallel()
	h := New[int](3)
	slow, quick := h.Subscribe(t.Context()), h.Subscribe(t.Context())
	for i := range 4 {
		h.Publish(i)
		require.Equal(t, i, <-quick)
	}
	var got []int
	for i := range slow {
		got = append(got, i)
	}
	require.Equal(t, []int{0, 1, 2}, got)

	ctx, cancel := context.WithCancel(t.Context())
	ended := h.Subscribe(ctx)
	cancel()
	_, open := <-ended
	require.False(t, open)
	h.Publish(9)
	require.Equal(t, 9, <-quick)
}

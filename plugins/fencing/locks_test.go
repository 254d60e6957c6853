package fencing

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInstanceLocks(t *testing.T) {
	t.Parallel()
	var l Locks
	unlock, err := l.Lock(t.Context(), "a")
	require.NoError(t, err)
	other, err := l.Lock(t.Context(), "b")
	require.NoError(t, err)
	other()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = l.Lock(ctx, "a")
	require.ErrorIs(t, err, context.Canceled)
	unlock()
	unlock, err = l.Lock(t.Context(), "a")
	require.NoError(t, err)
	unlock()
	require.Empty(t, l.locks)
}

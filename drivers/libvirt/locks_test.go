package libvirt

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInstanceLocks(t *testing.T) {
	t.Parallel()
	l := newInstanceLocks()
	unlock, err := l.lock(t.Context(), "a")
	require.NoError(t, err)
	other, err := l.lock(t.Context(), "b")
	require.NoError(t, err)
	other()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = l.lock(ctx, "a")
	require.ErrorIs(t, err, context.Canceled)
	unlock()
	unlock, err = l.lock(t.Context(), "a")
	require.NoError(t, err)
	unlock()
	require.Empty(t, l.locks)
}

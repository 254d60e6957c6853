package diskspace

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReserveSuitsEachSize(t *testing.T) {
	t.Parallel()
	for total, want := range map[int64]int64{200: 66, 400: 133, 1000: 256, 10_000: 1000, 1 << 20: 2048} {
		require.Equal(t, want, Space{Total: total * mib}.Reserve()/mib, total)
	}
	s := Space{Total: 1000 * mib, Free: 300 * mib}
	require.True(t, s.NearlyFull())
	require.NoError(t, s.Check(44*mib, 0))
	require.EqualError(t, s.Check(45*mib, mib), "45 MiB needed, but the disk has 300 MiB free and must keep 256 MiB")
	require.ErrorIs(t, s.Check(0, 301*mib), syscall.ENOSPC)
	require.False(t, s.Exhausted(268*mib))
	require.True(t, s.Exhausted(269*mib))
}

func TestMissingDirectoryIsMeasured(t *testing.T) {
	t.Parallel()
	s, err := Measure(filepath.Join(t.TempDir(), "not", "yet"))
	require.NoError(t, err)
	require.Positive(t, s.Total)
}

func TestGuardEndsWorkAtTheReserve(t *testing.T) {
	t.Parallel()
	var used atomic.Int64
	dir := t.TempDir()
	defer Pretend(dir, func() Space { return Space{300 * mib, 300*mib - used.Load()} })()
	scratch := filepath.Join(dir, "scratch")
	require.NoError(t, Guard(t.Context(), scratch, func(context.Context) error { return nil }))
	err := Guard(t.Context(), scratch, func(ctx context.Context) error {
		used.Store(201 * mib)
		<-ctx.Done()
		return ctx.Err()
	})
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorIs(t, Guard(t.Context(), scratch, nil), syscall.ENOSPC, "the work does not begin")
	require.NoError(t, GuardFreeing(t.Context(), scratch, func(context.Context) error { return nil }))
	used.Store(290 * mib)
	require.ErrorIs(t, GuardFreeing(t.Context(), scratch, nil), syscall.ENOSPC)
}

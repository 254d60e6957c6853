package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestSlowDiskIsAnErrorUntilWritesAreQuick(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(hclog.NewNullLogger())
		go d.watch(t.Context(), 2*time.Second)
		write := func(takes time.Duration) { _ = d.timed(func() error { time.Sleep(takes); return nil }) }
		write(time.Second)
		require.NoError(t, d.problem())
		write(3 * time.Second)
		require.NoError(t, d.failure(), "one slow write")
		write(3 * time.Second)
		require.ErrorIs(t, d.failure(), errSlowDisk, "two in a row")
		write(0)
		require.NoError(t, d.failure())
		write(5 * time.Second)
		require.ErrorIs(t, d.failure(), errSlowDisk, "one that hangs")
		for range 3 {
			time.Sleep(probeInterval)
			write(time.Second)
			require.ErrorIs(t, d.problem(), errSlowDisk, "between two slow writes")
			write(3 * time.Second)
		}
		time.Sleep(5 * time.Second)
		require.NoError(t, d.problem())
	})
}

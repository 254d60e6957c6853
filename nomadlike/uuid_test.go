package nomadlike

import (
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"
)

func TestClusteredUUIDs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		run.left = 0
		runs := map[string]bool{}
		for range 20 {
			shared, short := map[string]bool{}, map[string]bool{}
			for range runLength {
				id := NewClusteredUUID()
				require.EqualValues(t, 4, uuid.MustParse(id)[6]>>4, "version")
				runs[id[:4]], shared[id[:4]], short[id[:6]] = true, true, true
			}
			require.Len(t, shared, 1)
			require.Len(t, short, runLength, "short ids and device names must differ")
		}
		require.Greater(t, len(runs), 10)

		clear(runs)
		for range 20 {
			time.Sleep(2 * runTime)
			runs[NewClusteredUUID()[:4]] = true
		}
		require.Greater(t, len(runs), 10, "the ids of a quiet server have nothing in common")
	})
}

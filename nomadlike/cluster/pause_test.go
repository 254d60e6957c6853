package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestManyRetriersMakeFewAttempts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var all retriers
		var attempts atomic.Int64
		var wg sync.WaitGroup
		for range 4000 {
			wg.Go(func() {
				for attempt := 0; all.pause(ctx, attempt); attempt++ {
					attempts.Add(1)
				}
			})
		}
		wg.Wait()
		require.InDelta(t, 11_000, attempts.Load(), 4000, "with pause alone there are 64,000")
	})
}

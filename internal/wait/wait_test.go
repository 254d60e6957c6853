package wait

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPausesDoubleUpToTheLimit(t *testing.T) {
	t.Parallel()
	b := Backoff{Min: time.Second, Max: 5 * time.Second}
	for range 2 {
		for _, seconds := range []time.Duration{1, 2, 4, 5, 5} {
			pause := b.Next()
			require.LessOrEqual(t, pause, seconds*time.Second)
			require.GreaterOrEqual(t, pause, seconds*time.Second*3/4)
		}
		b.Reset()
	}
}

func TestPollEndsWithSuccessErrorOrContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		calls := 0
		require.NoError(t, Poll(ctx, Every(time.Second), func() (bool, error) {
			calls++
			return calls == 3, nil
		}))
		require.ErrorIs(t, Poll(ctx, Every(time.Hour), func() (bool, error) { return false, io.EOF }), io.EOF)
		never := func() (bool, error) { return false, nil }
		require.ErrorIs(t, Poll(ctx, Every(time.Hour), never), context.DeadlineExceeded)
		require.Equal(t, time.Minute, time.Since(began))
	})
}

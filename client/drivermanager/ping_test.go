package drivermanager

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSlowAnswersAndPausesAreNoHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ticks, answers, hung, kill := make(chan time.Time), make(chan error), make(chan bool, 99), make(chan bool, 1)
		ping := func(ctx context.Context) error {
			select {
			case err := <-answers:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		go func() { kill <- awaitHang(t.Context(), ticks, ping, func(h bool) { hung <- h }) }()
		tick := func(n int, apart time.Duration) {
			synctest.Wait()
			for range n {
				ticks <- <-time.After(apart)
			}
			synctest.Wait()
		}

		for range 20 {
			tick(hungAfter-1, time.Second)
			answers <- nil
		}
		require.Empty(t, hung, "every answer is slow")
		tick(2, time.Hour)
		require.Empty(t, hung, "the agent was paused during a ping")
		answers <- nil

		tick(hungAfter, time.Second)
		require.True(t, <-hung)
		answers <- errors.New("an error is no answer")
		tick(killAfter-hungAfter, time.Second)
		require.True(t, <-kill)
		require.Empty(t, hung)
	})
}

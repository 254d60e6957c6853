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
		go func() { kill <- awaitHang(t.Context(), ticks, ping, func(h bool) { hung <- h }, nil) }()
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

func TestHungDriverIsReplacedWhenGuestsMustStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		for _, lease := range []time.Duration{0, 30 * time.Second} {
			began := time.Now()
			ended := func() bool { return time.Since(began) >= lease }
			require.True(t, awaitHang(t.Context(), time.Tick(time.Second), hang, func(bool) {}, ended))
			require.Equal(t, max(lease, urgentAfter*time.Second), time.Since(began))
		}
	})
}

package gctune

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestHugePagesPauseAfterAFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 625*time.Second)
		defer cancel()
		began, seconds := time.Now(), []float64{}
		keepHugePages(ctx, func(context.Context) error {
			if seconds = append(seconds, time.Since(began).Seconds()); len(seconds) == 1 {
				return syscall.ENOMEM
			}
			return nil
		}, hclog.NewNullLogger())
		require.Equal(t, []float64{10, 610, 620}, seconds)
	})
}

package command

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/clock"
)

func TestAcceptClockEndsAHold(t *testing.T) {
	c := newCloud(t)
	c.login()
	step := -time.Hour
	c.core.Guard = clock.New(func() time.Time { return time.Now().Add(step) }, "")
	step = 0
	trusted := func() bool {
		_, ok := c.core.Guard.Trusted()
		return ok
	}

	c.core.Guard.Compare(nil, time.Minute)
	require.Contains(t, refused(t, "operator accept-clock"), "differs from the others by 1m0s")
	c.core.Guard.Compare(nil, 0)
	require.False(t, trusted())

	require.Contains(t, run(t, "operator", "accept-clock").err, "Deletions by time go on.")
	require.True(t, trusted())
	require.Contains(t, run(t, "operator", "accept-clock").err, "holds no deletions")
}

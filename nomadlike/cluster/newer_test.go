package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// On every server, Newer returns the writes that were acknowledged since the given state, or
// reports that there are none.
func TestNewerHasAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	ctx := testContext(t)
	for i := range 20 {
		id := fmt.Sprint(i)
		l := c.leader()
		var before []uint64
		for _, m := range c.members {
			before = append(before, m.Stale().Index())
		}
		require.NoError(t, flavor(ctx, l, id))
		for n, m := range c.members {
			st := m.Stale()
			if instances.GetFlavor(st, structs.FlavorID(id)) != nil {
				require.Greater(t, st.Index(), before[n])
				continue
			}
			r, newer := m.Newer(ctx, st)
			require.True(t, newer, "%s lags and does not learn it", m.id)
			require.NotNil(t, instances.GetFlavor(r, structs.FlavorID(id)))
		}
	}
	for _, m := range c.members {
		r, err := m.Read(ctx)
		require.NoError(t, err)
		require.Eventually(t, func() bool { // the leader's duties may write in between
			_, newer := m.Newer(ctx, r)
			r = m.Stale()
			return !newer
		}, testwait.Timeout, time.Millisecond)
	}
}

// On a server without contact to the leader, Newer returns after its timeout.
func TestNewerWithoutLeader(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{net: newFaultNet(t)}
	c := newClusterWith(t, 3, o)
	f := c.follower()
	o.net.isolate(c, f, refused, refused)
	require.Eventually(t, func() bool {
		_, newer := f.Newer(testContext(t), f.Stale())
		id, _ := f.node.Leader()
		return !newer && id == ""
	}, testwait.Timeout, time.Millisecond)
}

// However many callers there are, the function is called only once per pause, and every caller gets
// the result of a call that began after its request.
func TestSharedWithPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var asked []time.Duration
		s := nomadlike.NewCombined(secondLookPause, func(context.Context) (time.Time, error) {
			asked = append(asked, time.Since(began))
			return time.Now(), nil
		})
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				for time.Since(began) < time.Second {
					at := time.Now()
					got, err := s.Ask(testContext(t))
					require.NoError(t, err)
					require.False(t, got.Before(at))
				}
			})
		}
		wg.Wait()
		s.Stop()
		require.LessOrEqual(t, len(asked), int(time.Second/secondLookPause)+2)
		require.Greater(t, len(asked), 10)
	})
}

package viewfeed

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/networks/networkstest"
)

// crowd has five streams of one host, on a feed whose budgets have room for one view.
type crowd struct {
	m       *fsmtest.Machine
	feed    *Feed
	offered atomic.Int64  // number of messages that were passed to a stream
	read    chan struct{} // lets one stream finish its message
}

func newCrowd(ctx context.Context, t *testing.T) *crowd {
	m := fsmtest.New()
	c := &crowd{m: m, feed: New(m.Store), read: make(chan struct{})}
	c.feed.firstViews, c.feed.newSettings = newBudget(1), newBudget(1)
	_, ids := follow(t, m, 1)
	networkstest.NewLargeNetwork(t, m).AddPorts(ids[0], 1)
	for range 5 {
		go func() {
			for range c.feed.Changes(ctx, networks.WatchRequest{HostSession: networks.HostSession{HostID: ids[0]}}) {
				c.offered.Add(1)
				select {
				case <-c.read:
				case <-ctx.Done():
				}
			}
		}()
	}
	return c
}

func (c *crowd) requireOffered(t *testing.T, n int) {
	t.Helper()
	settle()
	require.EqualValues(t, n, c.offered.Load())
}

func TestFirstViewsWaitForRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := newCrowd(ctx, t)
		c.requireOffered(t, 1)
		require.EqualValues(t, 2, c.feed.readers.Load(), "only one more view is built")
		c.read <- struct{}{}
		c.requireOffered(t, 2)
		<-time.After(patience) // this host has stopped reading
		c.requireOffered(t, 3)

		cancel()
		settle()
		require.Zero(t, c.feed.readers.Load())
		require.True(t, c.feed.firstViews.bytes.TryAcquire(1), "the budget must be free again")
	})
}

func TestNewSettingsHaveTheirOwnBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t.Context(), t)
		for range 3 {
			c.read <- struct{}{}
		}
		c.requireOffered(t, 4)
		r := c.m.Store.Snapshot()
		n := *networks.GetNetwork(r, networks.ViewOf(r, "host-0").Networks[0].ID)
		n.MTU--
		require.NoError(t, fsmtest.Propose(c.m, networks.NetworkUpdate, &networks.NetworkUpdateRequest{Network: n}))
		c.requireOffered(t, 5) // one of the three that have their first view
	})
}

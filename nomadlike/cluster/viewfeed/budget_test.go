package viewfeed

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks/networkstest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
)

// crowd has five streams of one host, on a feed whose budgets allow one view.
type crowd struct {
	m       *fsmtest.Machine
	feed    *Feed
	offered atomic.Int64  // number of messages that were passed to a stream
	read    chan struct{} // lets one stream finish its message
}

func newCrowd(ctx context.Context, t *testing.T, ports int) *crowd {
	m := fsmtest.New()
	c := &crowd{m: m, feed: New(m.Store), read: make(chan struct{})}
	c.feed.firstViews, c.feed.resends = newBudget(1), newBudget(1)
	_, ids := follow(t, m, 1)
	networkstest.NewLargeNetwork(t, m).AddPorts(ids[0], ports)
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

func TestFirstViewsWaitForTheBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := newCrowd(ctx, t, 1)
		c.requireOffered(t, 1)
		require.EqualValues(t, 2, c.feed.readers.Load(), "only one more view is built")
		c.read <- struct{}{}
		c.requireOffered(t, 2)
		time.Sleep(countedFor) // this host has stopped reading
		c.requireOffered(t, 3)

		cancel()
		settle()
		require.Zero(t, c.feed.readers.Load())
		require.True(t, c.feed.firstViews.bytes.TryAcquire(1), "the budget must be free again")
	})
}

func TestOnlyLargeChangesWait(t *testing.T) {
	t.Parallel()
	for ports, changes := range map[int]int{1: 3, manyPorts: 1} {
		synctest.Test(t, func(t *testing.T) {
			c := newCrowd(t.Context(), t, ports)
			for range 3 {
				c.read <- struct{}{}
			}
			c.requireOffered(t, 4)
			r := c.m.Store.Snapshot()
			n := *networks.GetNetwork(r, networks.ViewOf(r, "host-0").Networks[0].ID)
			n.MTU--
			update := &networks.NetworkUpdateRequest{Network: n}
			require.NoError(t, fsmtest.Propose(c.m, networks.NetworkUpdate, update))
			c.requireOffered(t, 4+changes) // three streams have their first view
		})
	}
}

package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
)

func TestThirdStreamOfAHostEndsItsOldest(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	ctx, l, f := testContext(t), c.leader(), c.follower()
	c.host("host-1")
	var h *instances.Host
	require.Eventually(t, func() bool {
		h = instances.HostByName(l.Stale(), "host-1")
		return h != nil
	}, testwait.Timeout, time.Millisecond)
	request := &networks.WatchRequest{HostSession: networks.HostSession{HostID: h.ID, Epoch: h.Epoch}}
	var streams []rpc.Stream
	for range streamsPerHost + 1 {
		stream, err := f.pool.OpenStream(ctx, l.addr, "Network.Watch")
		require.NoError(t, err)
		require.NoError(t, stream.Send(request))
		require.NoError(t, stream.Recv(&networks.HostViewChange{}))
		streams = append(streams, stream)
	}
	ended := make(chan error, 1)
	go func() { ended <- streams[0].Recv(&networks.HostViewChange{}) }()
	require.Error(t, testwait.Receive(t, ended))
	require.NoError(t, ctx.Err())

	for _, stream := range streams {
		stream.Close()
	}
	require.Eventually(t, func() bool {
		l.viewStreams.mu.Lock()
		defer l.viewStreams.mu.Unlock()
		return len(l.viewStreams.open) == 0
	}, testwait.Timeout, time.Millisecond)
}

type cancelingStream struct {
	rpc.Stream
	cancel context.CancelFunc
}

func (s cancelingStream) Close() { s.cancel() }

// Close does not end a handler that writes to a full connection.
func TestStreamsWaitForTheHandlersOfClosedOnes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var streams hostStreams
		var handled atomic.Int64
		written := make(chan struct{})
		for range 20 {
			ctx, cancel := context.WithCancel(t.Context())
			go streams.serve(ctx, "host-1", cancelingStream{cancel: cancel}, func() error {
				handled.Add(1)
				<-written
				return nil
			})
			synctest.Wait()
		}
		require.EqualValues(t, streamsPerHost, handled.Load())
		close(written)
		synctest.Wait()
		require.EqualValues(t, 2*streamsPerHost, handled.Load(), "the newest streams follow")
		require.Empty(t, streams.open)
	})
}

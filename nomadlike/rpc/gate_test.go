package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// endless always has data.
type endless struct{ net.Conn }

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestMessagesOfHostsWaitOnlyWhileRaftIsInDanger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &gate{ctx: t.Context(), messages: make(chan struct{})}
		var electing atomic.Bool
		var waiting atomic.Uint64
		go g.watch(electing.Load)
		go g.admit(1, waiting.Load)
		const hosts = 800
		crowd := func(ofServer bool) time.Duration {
			time.Sleep(2 * watchInterval)
			began := time.Now()
			var wg sync.WaitGroup
			for range hosts {
				c := &gatedConn{Conn: endless{}, g: g}
				c.ofServer.Store(ofServer)
				wg.Go(func() { _, _ = c.Read(nil) })
			}
			wg.Wait()
			return time.Since(began)
		}
		require.Zero(t, crowd(false))
		electing.Store(true)
		require.InEpsilon(t, hosts/idleAllowance*gateTick, crowd(false), 0.05)
		require.Zero(t, crowd(true))
		electing.Store(false)
		waiting.Store(1)
		require.InEpsilon(t, hosts/busyAllowance*gateTick, crowd(false), 0.05, "the new leader is busy")
		waiting.Store(backlog + 1)
		require.InEpsilon(t, hosts*gateTick, crowd(false), 0.05, "Raft would wait behind more")
		time.Sleep(settleTime)
		require.Zero(t, crowd(false))
	})
}

func TestHandshakesOfServersSkipTheGate(t *testing.T) {
	t.Parallel()
	config, err := NewTLS(newAuthority(t).issue(t, "server.RegionOne.kilonova"))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	admit := (&gate{ctx: ctx}).beforeHandshakes(&tls.Config{}).GetConfigForClient
	_, err = admit(&tls.ClientHelloInfo{SupportedProtos: config.outgoing(false).NextProtos})
	require.NoError(t, err)
	_, err = admit(&tls.ClientHelloInfo{})
	require.ErrorIs(t, err, errBusy)
}

func TestHandshakesLeaveHalfOfTheGateToMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &gate{ctx: t.Context(), handshakes: make(chan struct{}), messages: make(chan struct{})}
		const hosts = 800
		var handshakes, messages sync.WaitGroup
		for range hosts {
			handshakes.Go(func() { g.handshakes <- struct{}{} })
			messages.Go(func() { g.messages <- struct{}{} })
		}
		synctest.Wait()
		began := time.Now()
		go g.admit(1, func() uint64 { return 1 })
		messages.Wait()
		require.InEpsilon(t, 2*hosts/busyAllowance*gateTick, time.Since(began), 0.15)
		handshakes.Wait()
	})
}

func TestSpareConnectionsPassLast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &gate{ctx: t.Context(), handshakes: make(chan struct{}), spares: make(chan struct{})}
		admit := g.beforeHandshakes(&tls.Config{}).GetConfigForClient
		const hosts = 20
		passed := make(chan bool, 2*hosts)
		for i := range 2 * hosts {
			spare, config := i < hosts, &tls.Config{}
			if spare {
				config = asSpare(config)
			}
			go func() {
				if _, err := admit(&tls.ClientHelloInfo{SupportedProtos: config.NextProtos}); err == nil {
					passed <- spare
				}
			}()
			synctest.Wait()
		}
		go g.admit(1, func() uint64 { return 1 })
		for i := range 2 * hosts {
			require.Equal(t, i >= hosts, <-passed)
		}
	})
}

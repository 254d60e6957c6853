package rpc

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/yamux"
	"github.com/stretchr/testify/require"
)

// The other side never answers. So the session stays open until its first ping, and ends when that times out.
func TestSilentSessionIsCheckedWhenPatienceEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var patience atomic.Int64
		patience.Store(int64(time.Hour))
		p := NewPool(nil)
		p.SetPatience(func(string) time.Duration { return time.Duration(patience.Load()) })
		here, there := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, there) }()
		s, err := startSession(here, yamux.Client, func() time.Duration { return p.silence("server") })
		require.NoError(t, err)

		<-time.After(time.Hour / 2)
		require.False(t, s.IsClosed())
		patience.Store(0)
		<-time.After(acceptorSilence + 11*time.Second)
		require.True(t, s.IsClosed())
	})
}

package rpc

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/yamux"
	"github.com/stretchr/testify/require"
)

// silentSession fails every ping. A real one cannot run on a fake clock, because yamux shares its
// timers with the sessions of other tests.
type silentSession struct{ closed atomic.Bool }

func (*silentSession) Ping() (time.Duration, error) { return 0, yamux.ErrTimeout }

func (s *silentSession) IsClosed() bool { return s.closed.Load() }

func (s *silentSession) Close() error {
	s.closed.Store(true)
	return nil
}

// The other side never answers. So the session stays open until its first ping, and ends when that fails.
func TestSilentSessionIsCheckedWhenPatienceEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var patience atomic.Int64
		patience.Store(int64(time.Hour))
		p := NewPool(nil)
		p.SetPatience(func(string) time.Duration { return time.Duration(patience.Load()) })
		c, s := &sessionConn{opened: time.Now()}, &silentSession{}
		c.keepAlive(s, func() time.Duration { return p.silence("server") })

		<-time.After(time.Hour / 2)
		require.False(t, s.IsClosed())
		patience.Store(0)
		<-time.After(acceptorSilence + time.Second)
		require.True(t, s.IsClosed())
	})
}

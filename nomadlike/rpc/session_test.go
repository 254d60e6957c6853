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

		time.Sleep(time.Hour / 2)
		require.False(t, s.IsClosed())
		patience.Store(0)
		time.Sleep(acceptorSilence + time.Second)
		require.True(t, s.IsClosed())
	})
}

// startImpatient starts a session that waits only briefly for the answer to a ping.
func startImpatient(t *testing.T, conn net.Conn) *mux {
	m, err := startSession(conn, func(c io.ReadWriteCloser, cfg *yamux.Config) (*yamux.Session, error) {
		cfg.ConnectionWriteTimeout = 50 * time.Millisecond
		return yamux.Client(c, cfg)
	}, func() time.Duration { return time.Hour })
	require.NoError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	return m
}

func TestUnansweredPingEndsTheSession(t *testing.T) {
	t.Parallel()
	here, there := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, there) }()
	m := startImpatient(t, here)
	m.conn.keepAlive(m, func() time.Duration { return 0 })
	require.True(t, m.IsClosed())
}

func TestFailedDelayedWriteEndsTheSession(t *testing.T) {
	t.Parallel()
	here, _ := net.Pipe()
	require.NoError(t, here.SetWriteDeadline(time.Unix(1, 0)))
	m := startImpatient(t, here)
	m.conn.out.corked.Store(true)
	_, err := m.conn.Write([]byte("a frame"))
	require.NoError(t, err)
	m.conn.out.uncork()
	require.True(t, m.IsClosed())
}

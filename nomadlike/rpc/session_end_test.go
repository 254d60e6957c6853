package rpc

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/yamux"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// watchedConn counts the closes and failed reads that end after its session has begun to close.
type watchedConn struct {
	net.Conn
	session    atomic.Pointer[mux]
	late       atomic.Int64
	failWrites atomic.Bool
}

func (c *watchedConn) check() {
	if c.session.Load().IsClosed() {
		c.late.Add(1)
	}
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.check()
	}
	return n, err
}

func (c *watchedConn) Write(p []byte) (int, error) {
	if c.failWrites.Load() {
		return 0, errors.New("broken pipe")
	}
	return c.Conn.Write(p)
}

func (c *watchedConn) Close() error {
	defer c.check()
	return c.Conn.Close()
}

// The readers of streams spin while yamux waits for its connection, so it must never have to. See mux.
func TestConnectionEndsBeforeItsSession(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(m *mux, here *watchedConn, there net.Conn){
		"by this side":      func(m *mux, _ *watchedConn, _ net.Conn) { _ = m.Close() },
		"by the other side": func(_ *mux, _ *watchedConn, there net.Conn) { _ = there.Close() },
		"by a failed write": func(m *mux, here *watchedConn, _ net.Conn) {
			here.failWrites.Store(true)
			_, _ = m.Ping()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn, there := net.Pipe()
			defer there.Close()
			here := &watchedConn{Conn: conn}
			m, err := startSession(here, yamux.Server, func() time.Duration { return time.Hour })
			require.NoError(t, err)
			here.session.Store(m)
			end(m, here, there)
			testwait.Returns(t, "the end of the session", func() { <-m.CloseChan() })
			require.NoError(t, m.Close())
			require.Zero(t, here.late.Load())
		})
	}
}

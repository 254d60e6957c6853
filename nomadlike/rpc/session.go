package rpc

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
)

// A side of a session sends a ping when it has received nothing for at least this long. The accepting
// side waits longer, so that one ping serves both.
const (
	dialerSilence   = 10 * time.Second
	acceptorSilence = 15 * time.Second
	// silencePerSession makes a server with many sessions wait longer, which limits the rate of its pings.
	silencePerSession = 15 * time.Millisecond
)

// startSession starts yamux on a connection. start is yamux.Client or yamux.Server. silence returns the
// present limit for the time without a ping.
func startSession(conn net.Conn, start func(io.ReadWriteCloser, *yamux.Config) (*yamux.Session, error),
	silence func() time.Duration) (*mux, error) {
	cfg := yamux.DefaultConfig()
	cfg.LogOutput = io.Discard
	cfg.EnableKeepAlive = false // it pings from both sides, even while data arrive
	cfg.ConnectionWriteTimeout = 10 * time.Second
	cfg.MaxStreamWindowSize = 1 << 20
	cfg.AcceptBacklog = 1024
	c := &sessionConn{Conn: conn, opened: time.Now(), closeConn: sync.OnceValue(conn.Close),
		ended: make(chan struct{})}
	c.out = output{conn: conn, failed: c.end}
	s, err := start(c, cfg)
	if err != nil {
		return nil, err
	}
	m := &mux{s, c}
	time.AfterFunc(dialerSilence, func() { c.keepAlive(m, silence) })
	return m, nil
}

// mux is a yamux session that always ends by an error of its reader.
//
// While yamux closes a session, the readers of its streams spin until it has closed the connection and
// its own reader has returned. When thousands of sessions end at once, these loops starve the goroutines
// that would end them, for minutes. So both steps are done before yamux begins to close.
type mux struct {
	*yamux.Session
	conn *sessionConn
}

// Close ends the session and waits for its goroutines.
func (m *mux) Close() error {
	m.conn.end()
	return m.Session.Close()
}

// sessionConn is the connection below a yamux session.
type sessionConn struct {
	net.Conn
	opened    time.Time
	received  atomic.Int64  // time of the last read, since opened
	closeConn func() error  // closes Conn once
	ended     chan struct{} // closed by Close
	out       output
}

func (c *sessionConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.received.Store(int64(time.Since(c.opened))); err != nil {
		_ = c.closeConn()
	}
	return n, err
}

// Close is for yamux, which calls it once.
func (c *sessionConn) Close() error {
	close(c.ended)
	return c.closeConn()
}

// end makes yamux's reader fail, and waits until that has begun to close the session.
func (c *sessionConn) end() {
	_ = c.closeConn()
	<-c.ended
}

// pinger is the part of a session that keepAlive uses.
type pinger interface {
	Ping() (time.Duration, error)
	Close() error
	IsClosed() bool
}

// keepAlive closes the session when it has been silent and a ping gets no answer. It repeats itself until
// the session is closed.
func (c *sessionConn) keepAlive(s pinger, silence func() time.Duration) {
	rest := silence() + time.Duration(c.received.Load()) - time.Since(c.opened)
	if rest <= 0 {
		if _, err := s.Ping(); err != nil {
			_ = s.Close()
		}
		rest = dialerSilence
	}
	if !s.IsClosed() {
		time.AfterFunc(min(rest, acceptorSilence), func() { c.keepAlive(s, silence) }) // the limit may fall
	}
}

func (c *sessionConn) Write(p []byte) (int, error) {
	n, err := c.out.Write(p)
	if err != nil {
		c.end()
	}
	return n, err
}

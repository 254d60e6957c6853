package simnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"time"
)

var errRefused = errors.New("connection refused")

// Dial connects to a listener.
func (e *Endpoint) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	e.n.mu.Lock()
	out, back := e.n.link(e.addr, to.Addr()), e.n.link(to.Addr(), e.addr)
	handshake := lanDelay + max(out.reliableDelay(), back.reliableDelay())
	e.n.mu.Unlock()
	select {
	case <-time.After(handshake):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	peer := e.n.endpoints[to.Addr()]
	if e.closed || peer == nil || peer.closed {
		return nil, errRefused
	}
	l := peer.listeners[to.Port()]
	if l == nil || len(l.accepted) == backlog {
		return nil, errRefused
	}
	here, there := e.newConn(out), peer.newConn(back)
	here.peer, there.peer = there, here
	l.accepted <- there
	return here, nil
}

// conn is one end of a connection. Writes never block. One goroutine at a time may read.
type conn struct {
	e        *Endpoint
	out      *link
	peer     *conn
	incoming []segment
	deadline time.Time // of reads
	closed   bool
	wake     *time.Timer // fires when a reader must look again
}

type segment struct {
	data    []byte // nil is the end of the connection
	arrives time.Time
}

func (e *Endpoint) newConn(out *link) *conn {
	c := &conn{e: e, out: out, wake: time.NewTimer(0)}
	e.conns[c] = true
	return c
}

func (c *conn) Read(p []byte) (int, error) {
	c.e.n.mu.Lock()
	defer c.e.n.mu.Unlock()
	for {
		switch now := time.Now(); {
		case c.closed:
			return 0, net.ErrClosed
		case !c.deadline.IsZero() && !now.Before(c.deadline):
			return 0, os.ErrDeadlineExceeded
		case len(c.incoming) > 0 && !now.Before(c.incoming[0].arrives):
			return c.take(p)
		}
		c.schedule()
		c.e.n.mu.Unlock()
		<-c.wake.C
		c.e.n.mu.Lock()
	}
}

func (c *conn) take(p []byte) (int, error) {
	s := &c.incoming[0]
	if s.data == nil {
		return 0, io.EOF
	}
	n := copy(p, s.data)
	if s.data = s.data[n:]; len(s.data) == 0 {
		c.incoming = c.incoming[1:]
	}
	return n, nil
}

// schedule sets wake to the next time at which Read can return.
func (c *conn) schedule() {
	next := c.deadline
	if len(c.incoming) > 0 && (next.IsZero() || c.incoming[0].arrives.Before(next)) {
		next = c.incoming[0].arrives
	}
	if c.closed {
		c.wake.Reset(0)
	} else if !next.IsZero() {
		c.wake.Reset(time.Until(next))
	}
}

func (c *conn) Write(p []byte) (int, error) {
	c.e.n.mu.Lock()
	defer c.e.n.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	if len(p) > 0 {
		c.send(bytes.Clone(p))
	}
	return len(p), nil
}

func (c *conn) send(data []byte) {
	c.peer.incoming = append(c.peer.incoming, segment{data, time.Now().Add(c.out.reliableDelay())})
	if len(c.peer.incoming) == 1 {
		c.peer.schedule()
	}
}

func (c *conn) Close() error {
	c.e.n.mu.Lock()
	defer c.e.n.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if !c.closed {
		c.closed = true
		delete(c.e.conns, c)
		c.send(nil)
		c.schedule()
	}
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.e.n.mu.Lock()
	defer c.e.n.mu.Unlock()
	c.deadline = t
	c.schedule()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: c.e.addr.AsSlice()} }
func (c *conn) RemoteAddr() net.Addr             { return c.peer.LocalAddr() }

// Package connlimit bounds the connections of an HTTP server, in total and for each address, so that
// its clients cannot use up the file descriptors of the process.
//
// At a limit, a new connection replaces the one that has been idle for the longest time. A request
// without valid credentials counts as idle, so an anonymous client cannot block the port with open
// or slow connections. A connection is refused only if all others serve an authenticated request.
package connlimit

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
)

// Limits configure a Listener.
type Limits struct {
	Total, PerAddress int
	// Proxies count towards Total only.
	Proxies []netip.Prefix
	// Refuse, if set, is called with each connection that is refused, before it is closed.
	Refuse func(net.Conn)
}

// Listener is a TCP listener with limits. The http.Server needs its Track as ConnState, and
// WithConn as ConnContext.
type Listener struct {
	net.Listener
	limits Limits

	mu      sync.Mutex // guards the pools and the fields of connections
	all     pool
	sources map[netip.Prefix]*pool // that have connections
}

// pool is a set of connections.
type pool struct {
	size int
	idle list.List // of *conn, the oldest first
}

type conn struct {
	*net.TCPConn
	listener *Listener
	source   netip.Prefix
	pools    []*pool          // the source's and the listener's; nil when it no longer counts
	idle     [2]*list.Element // in the pools; nil after Keep
}

// New limits the connections of a TCP listener.
func New(l net.Listener, limits Limits) *Listener {
	return &Listener{Listener: l, limits: limits, sources: map[netip.Prefix]*pool{}}
}

// Source returns the addresses that count as one client with a host:port. In IPv6 that is a /64,
// because a single machine usually has one.
func Source(address string) netip.Prefix {
	peer, _ := netip.ParseAddrPort(address)
	a := peer.Addr().Unmap()
	source, _ := a.Prefix(min(a.BitLen(), 64))
	return source
}

// Accept returns the next connection that the limits allow.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &conn{TCPConn: accepted.(*net.TCPConn), listener: l, source: Source(accepted.RemoteAddr().String())}
		replaced, admitted := l.admit(c)
		if replaced != nil {
			_ = replaced.Close()
		}
		if admitted {
			return c, nil
		}
		if l.limits.Refuse != nil {
			l.limits.Refuse(accepted)
		}
		_ = accepted.Close()
	}
}

// admit counts a new connection, if necessary instead of an idle one, which the caller closes.
func (l *Listener) admit(c *conn) (replaced *conn, admitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	full := &l.all
	if own := l.sources[c.source]; own != nil && own.size >= l.limits.PerAddress && !l.isProxy(c) {
		full = own
	} else if l.all.size < l.limits.Total {
		full = nil
	}
	if full != nil {
		if full.idle.Len() == 0 {
			return nil, false
		}
		replaced = full.idle.Front().Value.(*conn)
		replaced.forget()
	}
	if l.sources[c.source] == nil {
		l.sources[c.source] = &pool{}
	}
	c.pools = []*pool{l.sources[c.source], &l.all}
	for _, p := range c.pools {
		p.size++
	}
	c.setIdle(true)
	return replaced, true
}

func (l *Listener) isProxy(c *conn) bool {
	a := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	return slices.ContainsFunc(l.limits.Proxies, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Track tells the listener when a connection was last used. One that a handler takes over, for a
// WebSocket, is kept.
func (l *Listener) Track(c net.Conn, state http.ConnState) {
	if c := own(c); c != nil && state != http.StateNew && state != http.StateClosed {
		l.mu.Lock()
		defer l.mu.Unlock()
		c.setIdle(state != http.StateHijacked)
	}
}

// own returns the connection of a Listener below c, or nil.
func own(c net.Conn) *conn {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	limited, _ := c.(*conn)
	return limited
}

type connKey struct{}

// WithConn returns the context for the requests of a connection.
func WithConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, own(c))
}

// Keep protects the connection of an authenticated request from being replaced until Release.
func Keep(ctx context.Context) { mark(ctx, false) }

// Release ends the protection of Keep. A handler calls it at its end, because the server may then
// wait for a body that was not read, which the client need never send.
func Release(ctx context.Context) { mark(ctx, true) }

func mark(ctx context.Context, idle bool) {
	if c, _ := ctx.Value(connKey{}).(*conn); c != nil {
		c.listener.mu.Lock()
		defer c.listener.mu.Unlock()
		c.setIdle(idle)
	}
}

// Open returns the number of connections.
func (l *Listener) Open() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.size
}

func (c *conn) setIdle(idle bool) {
	for i, p := range c.pools {
		if c.idle[i] != nil {
			p.idle.Remove(c.idle[i])
			c.idle[i] = nil
		}
		if idle {
			c.idle[i] = p.idle.PushBack(c)
		}
	}
}

// forget stops counting the connection.
func (c *conn) forget() {
	c.setIdle(false)
	for _, p := range c.pools {
		p.size--
	}
	if c.pools != nil && c.pools[0].size == 0 {
		delete(c.listener.sources, c.source)
	}
	c.pools = nil
}

func (c *conn) Close() error {
	c.listener.mu.Lock()
	c.forget()
	c.listener.mu.Unlock()
	return c.TCPConn.Close()
}

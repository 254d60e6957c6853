package service

import (
	"net"
	"net/netip"
	"sync"
)

// maxPerInstance limits the connections, and the forwarded DNS queries, of one address. An instance
// cannot use up the files of the agent.
const maxPerInstance = 32

// quota counts what each address uses.
type quota struct {
	mu   sync.Mutex
	used map[netip.Addr]int
}

func newQuota() *quota { return &quota{used: map[netip.Addr]int{}} }

// take reports whether the address may use one more. If so, give must follow.
func (q *quota) take(a netip.Addr) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.used[a] >= maxPerInstance {
		return false
	}
	q.used[a]++
	return true
}

func (q *quota) give(a netip.Addr) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.used[a]--; q.used[a] == 0 {
		delete(q.used, a)
	}
}

// sourceOf returns the IP address of a client.
func sourceOf(a net.Addr) netip.Addr {
	p, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Addr{}
	}
	return p.Addr().Unmap().WithZone("")
}

// listener limits the connections of each address, and closes them all with itself.
type listener struct {
	net.Listener
	quota *quota

	mu     sync.Mutex
	conns  map[*conn]bool
	closed bool
}

func limitListener(l net.Listener) *listener {
	return &listener{Listener: l, quota: newQuota(), conns: map[*conn]bool{}}
}

// conn is a connection of a listener.
type conn struct {
	net.Conn
	listener *listener
	source   netip.Addr
	once     sync.Once
}

// Accept returns the next connection of a client that does not have too many.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		accepted := &conn{Conn: c, listener: l, source: sourceOf(c.RemoteAddr())}
		if !l.quota.take(accepted.source) {
			_ = c.Close()
			continue
		}
		l.mu.Lock()
		l.conns[accepted] = true
		closed := l.closed
		l.mu.Unlock()
		if closed {
			_ = accepted.Close()
			return nil, net.ErrClosed
		}
		return accepted, nil
	}
}

func (l *listener) Close() error {
	err := l.Listener.Close()
	l.mu.Lock()
	l.closed = true
	var open []*conn
	for c := range l.conns {
		open = append(open, c)
	}
	l.mu.Unlock()
	for _, c := range open {
		_ = c.Close()
	}
	return err
}

// NetConn returns the socket, for its options.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Close() error {
	c.once.Do(func() {
		c.listener.quota.give(c.source)
		c.listener.mu.Lock()
		defer c.listener.mu.Unlock()
		delete(c.listener.conns, c)
	})
	return c.Conn.Close()
}

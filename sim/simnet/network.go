// Package simnet is a network in memory that delays, reorders and loses packets, in each direction
// separately. It has connections that behave like TCP, and datagrams.
package simnet

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Network connects machines. Its methods may be called concurrently.
type Network struct {
	mu        sync.Mutex // guards the network with all its endpoints and connections
	links     map[[2]netip.Addr]*link
	endpoints map[netip.Addr]*Endpoint
}

// New returns a network without machines.
func New() *Network {
	return &Network{links: map[[2]netip.Addr]*link{}, endpoints: map[netip.Addr]*Endpoint{}}
}

// Quality describes the way from one machine to another. The zero value is a good LAN.
type Quality struct {
	Delay time.Duration // each packet is delayed by a random time up to this
	Loss  float64       // share of lost packets, below 1
}

const (
	lanDelay       = 300 * time.Microsecond
	retransmission = 200 * time.Millisecond
)

type link struct {
	Quality
	cutUntil time.Time
}

func (n *Network) link(from, to netip.Addr) *link {
	key := [2]netip.Addr{from, to}
	if n.links[key] == nil {
		n.links[key] = &link{}
	}
	return n.links[key]
}

// SetQuality changes one direction between two machines.
func (n *Network) SetQuality(from, to netip.Addr, q Quality) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).Quality = q
}

// Cut loses all packets in one direction for some time. Connections deliver their data afterwards.
func (n *Network) Cut(from, to netip.Addr, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.link(from, to); d > time.Until(l.cutUntil) {
		l.cutUntil = time.Now().Add(d)
	}
}

func (l *link) delay() time.Duration { return lanDelay + rand.N(lanDelay+l.Delay) }

func (l *link) loses() bool { return time.Now().Before(l.cutUntil) || rand.Float64() < l.Loss }

// reliableDelay returns the delay of a packet that is repeated until it arrives.
func (l *link) reliableDelay() time.Duration {
	d := l.delay()
	if cut := time.Until(l.cutUntil); cut > 0 {
		d += cut + rand.N(retransmission)
	}
	for rand.Float64() < l.Loss {
		d += retransmission
	}
	return d
}

// Endpoint has the sockets of one process.
type Endpoint struct {
	n         *Network
	addr      netip.Addr
	listeners map[uint16]*Listener
	conns     map[*conn]bool
	gossip    *Gossip
	closed    bool
}

// Attach returns an endpoint for a new process on the machine at addr, which replaces the last one.
func (n *Network) Attach(addr netip.Addr) *Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.endpoints[addr] = &Endpoint{n: n, addr: addr, listeners: map[uint16]*Listener{}, conns: map[*conn]bool{}}
	return n.endpoints[addr]
}

// Close closes all sockets, as the kernel does for a killed process.
func (e *Endpoint) Close() {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	e.closed = true
	for c := range e.conns {
		c.closeLocked()
	}
}

// backlog is the number of connections or datagrams that can wait in a socket.
const backlog = 256

// Listener implements net.Listener.
type Listener struct {
	addr     netip.AddrPort
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

// Listen accepts connections on a port.
func (e *Endpoint) Listen(port uint16) *Listener {
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	e.listeners[port] = &Listener{addr: netip.AddrPortFrom(e.addr, port), accepted: make(chan net.Conn, backlog),
		closed: make(chan struct{})}
	return e.listeners[port]
}

// Accept waits for a connection.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close makes Accept fail.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr returns the address that the listener accepts connections on.
func (l *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

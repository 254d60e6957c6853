package simnet

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/kilonova-cloud/kilonova/sim/seeded"
)

// Gossip implements memberlist.Transport.
type Gossip struct {
	e       *Endpoint
	streams *Listener
	packets chan *memberlist.Packet
}

// Gossip opens a port for connections and datagrams. An endpoint can have one such port.
func (e *Endpoint) Gossip(port uint16) *Gossip {
	g := &Gossip{e, e.Listen(port), make(chan *memberlist.Packet, backlog)}
	e.n.mu.Lock()
	defer e.n.mu.Unlock()
	e.gossip = g
	return g
}

// WriteTo sends a datagram. It may be lost, or overtake earlier ones.
func (g *Gossip) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return time.Time{}, err
	}
	g.e.n.mu.Lock()
	defer g.e.n.mu.Unlock()
	l, peer := g.e.n.link(g.e.addr, to.Addr()), g.e.n.endpoints[to.Addr()]
	if g.e.closed || peer == nil || peer.closed || peer.gossip == nil || l.loses() {
		return time.Now(), nil
	}
	delay, socket := l.delay(), peer.gossip.packets
	p := &memberlist.Packet{Buf: bytes.Clone(b), From: net.UDPAddrFromAddrPort(g.streams.addr),
		Timestamp: time.Now().Add(delay)}
	seeded.Main.Go(func() { // the packet travels on if its sender pauses
		time.Sleep(delay)
		select {
		case socket <- p:
		default:
		}
	})
	return time.Now(), nil
}

// DialTimeout opens a connection.
func (g *Gossip) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return g.e.Dial(ctx, address)
}

// FinalAdvertiseAddr returns the address of the port.
func (g *Gossip) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return g.e.addr.AsSlice(), int(g.streams.addr.Port()), nil
}

// PacketCh returns the received datagrams.
func (g *Gossip) PacketCh() <-chan *memberlist.Packet { return g.packets }

// StreamCh returns the accepted connections.
func (g *Gossip) StreamCh() <-chan net.Conn { return g.streams.accepted }

// Shutdown does nothing: the port closes with its endpoint.
func (g *Gossip) Shutdown() error { return nil }

package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// Go has no priorities: it runs goroutines in the order in which they become ready, and looks at the
// network rarely while it is busy. When a server is lost, thousands of hosts connect and retry at once. On
// servers with little processor time, Raft's messages would wait behind them for longer than an election
// may take. So the work of hosts waits at a gate, outside of the runtime's queues.

const (
	// gateTick is the interval in which the gate gets an allowance. Its unit is one message of a host.
	gateTick = time.Millisecond
	// busyAllowance and idleAllowance are for each processor, if other goroutines wait for one and if not.
	busyAllowance, idleAllowance = 4, 16
	// With more than backlog waiting goroutines for each processor, a tick allows only one message.
	backlog       = 8
	handshakeCost = 32
	// A timer that is more than lateTimer late shows that the process has had no processor.
	watchInterval, lateTimer = 50 * time.Millisecond, 100 * time.Millisecond
	// settleTime is how long messages pass the gate after that, and after an election.
	settleTime = 5 * time.Second
	// serverProtocol is offered by servers in their TLS handshakes, which then skip the gate. It proves
	// nothing, and gives no other right.
	serverProtocol = "kilonova-server"
	// spareProtocol is offered by a host that has a connection to another server, or is waiting for one. Hosts try
	// the next server when one is slow, and these handshakes would crowd out those of hosts without any server.
	spareProtocol = "kilonova-spare"
)

// gate lets hosts have the processor time that the rest of a server leaves, and a minimum. All their
// handshakes pass it, and their messages while Raft is in danger.
type gate struct {
	ctx                  context.Context
	handshakes, messages chan struct{} // a send passes the gate
	spares               chan struct{} // likewise, for handshakes with spareProtocol
	inDanger             atomic.Bool
}

// PreferServers puts the work of hosts behind that of servers. electing reports whether the server knows
// no leader. It must be called before Serve.
func (s *Server) PreferServers(electing func() bool) {
	s.gate = &gate{ctx: s.ctx, handshakes: make(chan struct{}), messages: make(chan struct{}),
		spares: make(chan struct{})}
	s.wg.Go(func() { s.gate.watch(electing) })
	s.wg.Go(func() { s.gate.admit(runtime.GOMAXPROCS(0), waitingGoroutines()) })
}

// watch sets inDanger.
func (g *gate) watch(electing func() bool) {
	var until time.Time
	for before := time.Now(); wait.Sleep(g.ctx, watchInterval); before = time.Now() {
		if electing() || time.Since(before) > watchInterval+lateTimer {
			until = time.Now().Add(settleTime)
		}
		g.inDanger.Store(time.Now().Before(until))
	}
}

// admit lets handshakes and messages pass, each in the order of their arrival. While both wait, each kind gets half
// of the allowance. With less, the heartbeats of connected hosts would time out, and these hosts would dial, too.
func (g *gate) admit(processors int, waiting func() uint64) {
	owed := 0 // messages that go before the next handshake, if they wait
	for allowance := 0; ; {
		if owed > 0 && g.passWaitingMessage() {
			owed--
			allowance--
		} else {
			cost := g.passNext()
			if cost == 0 {
				return
			}
			if cost == handshakeCost {
				owed = cost
			}
			allowance -= cost
		}
		for allowance <= 0 && wait.Sleep(g.ctx, gateTick) {
			switch n := waiting(); {
			case n > uint64(backlog*processors):
				allowance++
			case n > 0:
				allowance += busyAllowance * processors
			default:
				allowance += idleAllowance * processors
			}
		}
	}
}

// passNext lets one handshake or message pass, and returns its cost, or 0 when the server closes. A spare
// connection passes only if no other handshake waits. It does not yield to messages, because the other server of
// its host may have died without closing its connections.
func (g *gate) passNext() int {
	select {
	case <-g.handshakes:
		return handshakeCost
	default:
	}
	select {
	case <-g.handshakes:
		return handshakeCost
	case <-g.spares:
		return handshakeCost
	case <-g.messages:
		return 1
	case <-g.ctx.Done():
		return 0
	}
}

func (g *gate) passWaitingMessage() bool {
	select {
	case <-g.messages:
		return true
	default:
		return false
	}
}

// waitingGoroutines returns a function that counts those which wait for a processor.
func waitingGoroutines() func() uint64 {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	return func() uint64 {
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
}

// beforeHandshakes returns a configuration whose handshakes wait before their costly part. One fails when
// its host is about to give up, and not earlier, because the host would only dial again. g may be nil.
func (g *gate) beforeHandshakes(c *tls.Config) *tls.Config {
	if g == nil {
		return c
	}
	c = c.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, serverProtocol) {
			return nil, nil
		}
		queue := g.handshakes
		if slices.Contains(hello.SupportedProtos, spareProtocol) {
			queue = g.spares
		}
		ctx, cancel := context.WithTimeout(g.ctx, handshakeTimeout-time.Second)
		defer cancel()
		select {
		case queue <- struct{}{}:
			return nil, nil
		case <-ctx.Done():
			return nil, errBusy
		}
	}
	return c
}

// asSpare returns a configuration that offers spareProtocol.
func asSpare(c *tls.Config) *tls.Config {
	c = c.Clone()
	c.NextProtos = append(slices.Clone(c.NextProtos), spareProtocol)
	return c
}

var errBusy = errors.New("this server is busy with other hosts")

// gatedConn is the connection of a host.
type gatedConn struct {
	net.Conn
	g        *gate
	ofServer atomic.Bool // without TLS, only its calls tell
}

func (c *gatedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.g.inDanger.Load() && !c.ofServer.Load() {
		select {
		case c.g.messages <- struct{}{}:
		case <-c.g.ctx.Done():
		}
	}
	return n, err
}

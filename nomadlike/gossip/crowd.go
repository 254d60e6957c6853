package gossip

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
)

// Crowd is a group of simulated members that share one port and one member list. Real members cannot
// tell them from agents: they answer probes, refute suspicions and exchange their state.
//
// Together they send each server what as many agents would: one probe per second, and one exchange of
// the whole state per period. They do not pass on the news of other members, or probe each other.
type Crowd struct {
	pool      *Pool
	logger    hclog.Logger
	transport *memberlist.NetTransport
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	ip        net.IP
	port      uint16
	index     map[string]int // of the nodes by name

	mu      sync.Mutex
	nodes   []nodeState
	clock   uint64 // Serf's Lamport time: the highest that was seen
	changed uint64 // the time at which the members joined or began to leave
	leaving bool
	relays  [256]relay // by the last byte of the sequence number
	seq     uint32
}

// relay is a probe that was sent for another member.
type relay struct {
	seq, theirs uint32
	to          string
}

// NewCrowd listens on a free port of bindHost for members with the given names and tags. They use the
// pool's keys and advertised IP address. Call Join next, and Close at the end.
func (p *Pool) NewCrowd(bindHost string, members []Member, logger hclog.Logger) (*Crowd, error) {
	t, err := openPorts(bindHost, 0, logger.StandardLogger(&hclog.StandardLoggerOptions{InferLevels: true}))
	if err != nil {
		return nil, fmt.Errorf("gossip: cannot start on %s: %w", bindHost, err)
	}
	self := p.serf.LocalMember()
	c := &Crowd{pool: p, logger: logger, transport: t, ip: self.Addr, port: uint16(t.GetAutoBindPort()),
		index: map[string]int{}}
	versions := []byte{self.ProtocolMin, self.ProtocolMax, self.ProtocolCur, self.DelegateMin, self.DelegateMax,
		self.DelegateCur}
	for i, m := range members {
		c.index[m.Name] = i
		c.nodes = append(c.nodes, nodeState{Name: m.Name, Addr: c.ip, Port: c.port, Incarnation: 1, Vsn: versions,
			Meta: encode(serfTags, m.Tags.encode())})
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.wg.Go(func() { c.serve(ctx) })
	c.wg.Go(func() { c.visitServers(ctx) })
	return c, nil
}

// Join announces the members to the servers that the pool knows. It fails if none of them answers.
// Members with the same names at another address, as after a crash, are replaced.
func (c *Crowd) Join() error {
	return c.withServers(func(addr string) error {
		remote, err := c.exchange(addr, &memberState{})
		if err != nil {
			return err
		}
		if former := c.former(remote); len(former.nodes) > 0 {
			if _, err := c.exchange(addr, former); err != nil {
				return err
			}
		}
		return c.announce(addr, func() { c.changed = c.clock + 2 }) // Serf adds 1 to the time of a leave
	})
}

// Leave announces that the members leave on purpose. Call Close afterwards.
func (c *Crowd) Leave() error {
	// Serf counts a member as failed unless it has the intent first.
	err := c.withServers(func(addr string) error {
		return c.announce(addr, func() { c.leaving, c.changed = true, c.clock+2 })
	})
	if err != nil {
		return err
	}
	err = c.withServers(func(addr string) error {
		return c.announce(addr, func() {
			for i := range c.nodes {
				c.nodes[i].State = memberlist.StateLeft
			}
		})
	})
	// The pool leaves next. If it took the members for alive, it would tell them, and might miss the servers.
	return errors.Join(err, c.refresh(c.pool.Addr()))
}

// Close stops the members. Without a previous Leave, the other agents see failures.
func (c *Crowd) Close() {
	_ = c.transport.Shutdown() // first, because its listeners block until serve has read their messages
	c.cancel()
	c.wg.Wait()
}

func (c *Crowd) withServers(f func(addr string) error) error {
	var errs []error
	servers := c.pool.Servers()
	for _, s := range servers {
		if err := f(s.Addr); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) < len(servers) {
		return nil
	}
	return errors.Join(append(errs, errors.New("gossip: no server answers"))...)
}

// announce calls change with the lock held, and sends the new state to addr. A member answers before it
// merges a state, so announce repeats the exchange until the answer shows the change.
func (c *Crowd) announce(addr string, change func()) error {
	c.mu.Lock()
	change()
	c.mu.Unlock()
	for pause := 10 * time.Millisecond; pause < 5*time.Second; pause *= 2 {
		own := c.state()
		remote, err := c.exchange(addr, own)
		if err != nil || remote.includes(own) {
			return err
		}
		time.Sleep(pause + time.Duration(len(own.nodes))*20*time.Microsecond)
	}
	return fmt.Errorf("gossip: %s does not accept the simulated members (do other agents have their names?)", addr)
}

// former returns a state in which the members that had the crowd's names at another address have left.
func (c *Crowd) former(remote *memberState) *memberState {
	s := &memberState{}
	for _, n := range remote.nodes {
		if _, ours := c.index[n.Name]; ours && n.State != memberlist.StateLeft && !c.isAt(&n) {
			n.State = memberlist.StateLeft
			s.nodes = append(s.nodes, n)
		}
	}
	return s
}

func (c *Crowd) isAt(n *nodeState) bool { return n.Port == c.port && c.ip.Equal(n.Addr) }

// state returns the members, or none before Join.
func (c *Crowd) state() *memberState {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &memberState{serf: serfMembers{LTime: c.clock, StatusLTimes: make(map[string]uint64, len(c.nodes))}}
	if c.changed == 0 {
		return s
	}
	s.nodes = append(s.nodes, c.nodes...)
	for _, n := range c.nodes {
		if s.serf.StatusLTimes[n.Name] = c.changed; c.leaving {
			s.serf.LeftMembers = append(s.serf.LeftMembers, n.Name)
		}
	}
	return s
}

// merge makes the next state of the crowd win over what another member believes.
func (c *Crowd) merge(remote *memberState) {
	c.mu.Lock()
	c.clock = max(c.clock, remote.serf.LTime)
	c.mu.Unlock()
	for _, n := range remote.nodes {
		if n.State != memberlist.StateAlive || !c.isAt(&n) {
			c.refute(n.Name, n.Incarnation)
		}
	}
}

// refute raises the incarnation of a member above the given one, and returns the member. It returns
// nil for members of others, and while the crowd leaves.
func (c *Crowd) refute(name string, incarnation uint32) *nodeState {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, ours := c.index[name]
	if !ours || c.leaving {
		return nil
	}
	c.nodes[i].Incarnation = max(c.nodes[i].Incarnation, incarnation+1)
	return new(c.nodes[i])
}

// visitServers sends the servers their share of the members' probes and exchanges, until ctx ends.
func (c *Crowd) visitServers(ctx context.Context) {
	lan := memberlist.DefaultLANConfig()
	// memberlist lengthens the period by its base with each doubling of the members above 32.
	scale := max(1, math.Ceil(math.Log2(float64(len(c.index)+1)/32))+1)
	probes, exchanges := time.NewTicker(lan.ProbeInterval), time.NewTicker(time.Duration(scale)*lan.PushPullInterval)
	defer probes.Stop()
	defer exchanges.Stop()
	for {
		select {
		case <-probes.C:
			for _, s := range c.pool.Servers() {
				c.send(s.Addr, encode(pingType, &probe{SeqNo: c.nextProbe(relay{}), Node: s.Name}))
			}
		case <-exchanges.C:
			if err := c.withServers(c.refresh); err != nil {
				c.logger.Debug("cannot exchange the state of simulated members", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (c *Crowd) refresh(addr string) error {
	_, err := c.exchange(addr, c.state())
	return err
}

// nextProbe returns a new sequence number, and records who gets the answer.
func (c *Crowd) nextProbe(r relay) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seq++
	r.seq = c.seq
	c.relays[byte(c.seq)] = r
	return c.seq
}

func (c *Crowd) serve(ctx context.Context) {
	for {
		select {
		case p := <-c.transport.PacketCh():
			for _, message := range openPacket(c.pool.keys(), p.Buf) {
				c.handle(message, p.From.String())
			}
		case conn := <-c.transport.StreamCh():
			c.wg.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
				if err := c.serveStream(conn); err != nil {
					c.logger.Debug("cannot answer for simulated members", "from", conn.RemoteAddr(), "error", err)
				}
			})
		case <-ctx.Done():
			return
		}
	}
}

// handle answers one message of a datagram.
func (c *Crowd) handle(message []byte, from string) {
	var p probe
	if kind := message[0]; kind == aliveType || kind > deadType || decodeBytes(message[1:], &p) != nil {
		return
	}
	if len(p.SourceAddr) > 0 {
		from = hostPort(p.SourceAddr, p.SourcePort)
	}
	switch message[0] {
	case pingType:
		if _, ours := c.index[p.Node]; ours {
			c.send(from, encode(ackType, &probe{SeqNo: p.SeqNo}))
		}
	case indirectType:
		seq := c.nextProbe(relay{theirs: p.SeqNo, to: from})
		c.send(hostPort(p.Target, p.Port), encode(pingType, &probe{SeqNo: seq, Node: p.Node}))
	case ackType:
		c.mu.Lock()
		r := c.relays[byte(p.SeqNo)]
		c.mu.Unlock()
		if r.seq == p.SeqNo && r.to != "" {
			c.send(r.to, encode(ackType, &probe{SeqNo: r.theirs}))
		}
	case suspectType, deadType:
		if n := c.refute(p.Node, p.Incarnation); n != nil {
			c.send(from, encode(aliveType, &aliveMessage{n.Incarnation, n.Name, n.Addr, n.Port, n.Meta, n.Vsn}))
		}
	}
}

func hostPort(ip net.IP, port uint16) string {
	return net.JoinHostPort(ip.String(), strconv.Itoa(int(port)))
}

// send sends a datagram. It may be lost, like every other.
func (c *Crowd) send(addr string, message []byte) {
	_, _ = c.transport.WriteTo(encrypt(c.pool.keys(), message, nil), addr)
}

// streamTimeout limits a TCP connection, as in memberlist.
const streamTimeout = 10 * time.Second

// serveStream answers a probe or an exchange of the state over TCP.
func (c *Crowd) serveStream(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(streamTimeout))
	kind, r, err := openStream(c.pool.keyring, conn)
	if err != nil {
		return err
	}
	if kind == pingType {
		var p probe
		if err := decode(r, &p); err != nil {
			return err
		}
		return writeStream(c.pool.keys(), conn, encode(ackType, &probe{SeqNo: p.SeqNo}))
	}
	remote, err := readState(kind, r)
	if err != nil {
		return err
	}
	c.merge(remote)
	return writeStream(c.pool.keys(), conn, c.state().encode())
}

// exchange sends a state to the member at addr, and returns the state that the member had before.
func (c *Crowd) exchange(addr string, own *memberState) (*memberState, error) {
	conn, err := c.transport.DialTimeout(addr, streamTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(streamTimeout))
	if err := writeStream(c.pool.keys(), conn, own.encode()); err != nil {
		return nil, err
	}
	kind, r, err := openStream(c.pool.keyring, conn)
	if err != nil {
		return nil, err
	}
	remote, err := readState(kind, r)
	if err == nil {
		c.merge(remote)
	}
	return remote, err
}

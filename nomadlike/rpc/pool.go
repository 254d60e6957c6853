package rpc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"hash/maphash"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/yamux"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Pool makes calls to other agents. It keeps one session per address and reconnects when a session
// breaks. It closes a session that is not used. Its methods may be called concurrently.
type Pool struct {
	tls      *TLS
	patience atomic.Pointer[func(addr string) time.Duration]
	idleTime time.Duration // see defaultIdleTime
	seed     maphash.Seed  // of the order in Rank

	mu       sync.Mutex
	sessions map[string]*session
	local    map[string]*Server   // servers in this process, by address
	avoided  map[string]time.Time // of the last Avoid, by address
	closed   bool
	dialer   Dialer
	anyAgent bool   // accept the certificate of any agent, not only of servers
	clients  *Pool  // see Clients; nil before its first call
	region   string // of this agent, in a result of Regions
	trust    Trust  // likewise
}

// Dialer opens a connection to the RPC port at addr.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// session is the connection to one address. The first caller creates it. ready is closed once conn
// or err is set, and other callers wait for it.
type session struct {
	ready chan struct{}
	conn  *mux
	peer  Identity
	err   error
	idle  chan *callStream
	spare bool // see spareProtocol

	users   atomic.Int32 // running calls and streams; it grows only under Pool.mu
	streams atomic.Int32 // those of them that are open streams
	used    bool         // since the last check of closeIfIdle; guarded by Pool.mu
}

// defaultIdleTime is the interval of closeIfIdle.
const defaultIdleTime = time.Minute

func (s *session) connecting() bool {
	select {
	case <-s.ready:
		return false
	default:
		return true
	}
}

func (s *session) connected() bool { return !s.connecting() && s.err == nil && !s.conn.IsClosed() }

func (s *session) release() { s.users.Add(-1) }

// NewPool returns a pool that uses tlsConfig, or plain TCP if it is nil.
func NewPool(tlsConfig *TLS) *Pool {
	return &Pool{tls: tlsConfig, sessions: map[string]*session{}, local: map[string]*Server{}, dialer: dialTCP,
		avoided: map[string]time.Time{}, idleTime: defaultIdleTime, seed: maphash.MakeSeed()}
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", addr)
}

// SetDialer replaces the TCP dialer. It must be called before the first call. Tests use it to
// simulate network partitions.
func (p *Pool) SetDialer(d Dialer) { p.dialer = d }

// SetPatience lets sessions be silent for more than ten seconds before a ping checks them. Each session
// calls f every few seconds for its present limit.
func (p *Pool) SetPatience(f func(addr string) time.Duration) { p.patience.Store(&f) }

func (p *Pool) silence(addr string) time.Duration {
	if f := p.patience.Load(); f != nil {
		return max(dialerSilence, (*f)(addr))
	}
	return dialerSilence
}

// SetLocal makes calls to addr go directly to s, without the network or encoding.
func (p *Pool) SetLocal(addr string, s *Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.local[addr] = s
}

// Clients returns a pool for calls to compute hosts. p itself may require a server's certificate
// from the called agent, and compute hosts have client certificates. Close of p closes the returned
// pool, too.
func (p *Pool) Clients() *Pool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.clients == nil {
		p.clients = NewPool(p.tls)
		p.clients.local, p.clients.dialer, p.clients.anyAgent, p.clients.closed = p.local, p.dialer, true, p.closed
	}
	return p.clients
}

// Close closes all sessions. Running calls fail with KindUnavailable.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.clients != nil {
		p.clients.Close()
	}
	for _, s := range p.sessions {
		if !s.connecting() && s.conn != nil {
			_ = s.conn.Close()
		}
	}
}

// dial opens a connection for the protocol first.
func (p *Pool) dial(ctx context.Context, addr string, first byte, spare bool) (net.Conn, error) {
	conn, err := p.dialer(ctx, addr)
	if err != nil {
		return nil, err
	}
	if p.trust != nil {
		conn, err = p.beginRegion(conn, func(c *tls.Conn) error {
			_, err := p.trust.peerOf(c)
			return err
		})
		if err != nil {
			_ = conn.Close()
			return nil, err
		}
	} else if p.tls != nil {
		config := p.tls.outgoing(p.anyAgent)
		if spare {
			config = asSpare(config)
		}
		tc := tls.Client(conn, config)
		if err := tc.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}
		conn = tc
	}
	_ = conn.SetWriteDeadline(time.Now().Add(5 * time.Second))
	if _, err := conn.Write([]byte{first}); err != nil {
		_ = conn.Close()
		return nil, err
	}
	_ = conn.SetWriteDeadline(time.Time{})
	return conn, nil
}

// session returns the session for addr. It opens one if there is none or if the last one broke.
// After a success the caller must release it.
func (p *Pool) session(ctx context.Context, addr string) (*session, error) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil, errClosed
	}
	s := p.sessions[addr]
	if s == nil || !s.connecting() && !s.connected() {
		s = &session{ready: make(chan struct{}), idle: make(chan *callStream, maxIdle), spare: p.hasServer()}
		p.sessions[addr] = s
		go p.connect(addr, s)
	}
	s.used = true
	s.users.Add(1)
	p.mu.Unlock()
	select {
	case <-s.ready:
		return s, s.err
	case <-ctx.Done():
		s.release()
		return nil, ctx.Err()
	}
}

// hasServer reports whether a session with a server is open, or is being opened with priority. The caller holds mu.
func (p *Pool) hasServer() bool {
	if p.anyAgent {
		return false
	}
	for _, s := range p.sessions {
		if s.connected() || (s.connecting() && !s.spare) {
			return true
		}
	}
	return false
}

// connect opens a session. It does not use the context of the first caller, because others may
// still wait for the session when that context ends.
func (p *Pool) connect(addr string, s *session) {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	defer close(s.ready)
	conn, err := p.dial(ctx, addr, byteRPC, s.spare)
	if err == nil {
		if s.peer, _ = p.tls.peerOf(conn); p.trust != nil {
			s.peer, _ = p.trust.peerOf(conn)
		}
		s.conn, err = startSession(conn, yamux.Client, func() time.Duration { return p.silence(addr) })
	}
	if err != nil {
		s.err = err
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		_ = s.conn.Close()
		s.conn, s.err = nil, errClosed
		return
	}
	time.AfterFunc(p.idleTime, func() { p.closeIfIdle(addr, s) })
	if p.trust != nil {
		go s.conn.watchRegion(func() bool { return p.tls == nil || p.trust.accepts(s.peer) })
	}
}

// closeIfIdle closes a session on which no call is running, and none has begun since the last
// check. Otherwise it checks again later.
func (p *Pool) closeIfIdle(addr string, s *session) {
	p.mu.Lock()
	idle := !s.used && s.users.Load() == 0
	s.used = false
	if idle && p.sessions[addr] == s {
		delete(p.sessions, addr)
	}
	p.mu.Unlock()
	if idle {
		_ = s.conn.Close()
	} else if !s.conn.IsClosed() {
		time.AfterFunc(p.idleTime, func() { p.closeIfIdle(addr, s) })
	}
}

func (p *Pool) localServer(addr string) *Server {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.local[addr]
}

// unavailable returns the error for a call that got no answer: KindTimeout if its context ended,
// otherwise KindUnavailable.
func unavailable(addr string, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return structs.Errorf(structs.KindTimeout, "no answer from %s in time", addr)
	}
	if errors.Is(err, context.Canceled) {
		return structs.Errorf(structs.KindTimeout, "call to %s canceled: %w", addr, err)
	}
	return structs.Errorf(structs.KindUnavailable, "cannot reach %s: %w", addr, err)
}

// checkedSession is session for an agent that VerifyCallee accepts.
func (p *Pool) checkedSession(ctx context.Context, addr string) (*session, error) {
	sess, err := p.session(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err := checkCallee(ctx, sess.peer); err != nil {
		sess.release()
		return nil, err
	}
	return sess, nil
}

// open starts a call and sends first. The stream is closed when ctx ends.
//
// yamux opens and writes streams without a context. If the other machine hangs, a write blocks
// until yamux's own timeout of ten seconds. So a goroutine does both, and open returns without it
// when ctx ends.
func (p *Pool) open(ctx context.Context, addr string, first []byte) (*yamux.Stream, error) {
	sess, err := p.checkedSession(ctx, addr)
	if err != nil {
		return nil, unavailable(addr, err)
	}
	sess.streams.Add(1)
	context.AfterFunc(ctx, func() {
		sess.streams.Add(-1)
		sess.release()
	})
	type opened struct {
		conn *yamux.Stream
		err  error
	}
	c := make(chan opened, 1)
	go func() {
		conn, err := sess.conn.OpenStream()
		if err == nil {
			context.AfterFunc(ctx, func() { abort(conn) })
			_, err = conn.Write(first)
		}
		c <- opened{conn, err}
	}()
	select {
	case o := <-c:
		if o.err != nil {
			return nil, unavailable(addr, cmp.Or(ctx.Err(), o.err))
		}
		return o.conn, nil
	case <-ctx.Done():
		return nil, unavailable(addr, ctx.Err())
	}
}

// head encodes the first frames of a call: its header and the values.
func (p *Pool) head(ctx context.Context, method string, values ...any) ([]byte, error) {
	h := callHeader{Method: method, For: forwardedFor(ctx, method), Region: p.region}
	if dl, ok := ctx.Deadline(); ok {
		h.TimeoutMS = max(1, time.Until(dl).Milliseconds())
	}
	var b bytes.Buffer
	if err := writeFrames(&b, append([]any{&h}, values...)...); err != nil {
		return nil, structs.Errorf(structs.KindInternal, "cannot encode the request of %s: %w", method, err)
	}
	return b.Bytes(), nil
}

// Call calls a unary method of the agent at addr and returns its result. After KindUnavailable or
// KindTimeout the call may or may not have been executed.
func Call[Resp any](ctx context.Context, p *Pool, addr, method string, req any) (*Resp, error) {
	if addr == "" {
		return nil, structs.Errorf(structs.KindUnavailable, "cannot call %s: the address of the agent is not known yet",
			method)
	}
	if s := p.localServer(addr); s != nil {
		if s.relay.takes(method) {
			return Call[Resp](ctx, s.relay.pool, s.relay.addr, method, req)
		}
		v, err := s.CallLocal(ctx, method, req)
		if err != nil {
			return nil, err
		}
		p.stopAvoiding(addr)
		return v.(*Resp), nil
	}
	first, err := p.head(ctx, method, req)
	if err != nil {
		return nil, err
	}
	sess, err := p.checkedSession(ctx, addr)
	if err != nil {
		return nil, unavailable(addr, err)
	}
	defer sess.release()
	resp := new(Resp)
	if err = sess.call(ctx, first, p.replyLimits(), resp); err == nil {
		p.stopAvoiding(addr)
		return resp, nil
	}
	var typed *structs.Error
	if errors.As(err, &typed) {
		return nil, err
	}
	return nil, unavailable(addr, cmp.Or(ctx.Err(), err))
}

// OpenStream calls a stream method of the agent at addr. The caller must close the stream, which
// also ends with ctx.
func (p *Pool) OpenStream(ctx context.Context, addr, method string) (Stream, error) {
	if s := p.localServer(addr); s != nil {
		if s.relay.takes(method) {
			return s.relay.pool.OpenStream(ctx, s.relay.addr, method)
		}
		return s.StreamLocal(ctx, method)
	}
	first, err := p.head(ctx, method)
	if err != nil {
		return nil, err
	}
	sctx, cancel := context.WithCancel(ctx)
	conn, err := p.open(sctx, addr, first)
	if err != nil {
		cancel()
		return nil, err
	}
	return newNetStream(conn, newReader(conn), conn, p.replyLimits(), cancel), nil
}

// Dial opens a Raft connection to another server.
func (l *RaftLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, errClosed
	default:
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := l.pool.dial(ctx, string(addr), byteRaft, false)
	if err != nil {
		return nil, err
	}
	return l.keep(conn)
}

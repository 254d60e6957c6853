package rpc

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/yamux"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Peer says which agents may call a method. Mutual TLS identifies them. Without TLS every caller
// counts as a server.
type Peer uint8

// Kinds of callers.
const (
	AnyAgent   Peer = iota // servers, and the agents that the method's rule accepts: see Authorize
	ServerOnly             // agents with a certificate for a DNS name that begins with "server."
)

// handler is a registered method. Unary methods set unary, for calls over the network, and local,
// for calls within the process. Stream methods set stream.
type handler struct {
	who    Peer
	rule   *rule // nil allows only servers
	unary  func(ctx context.Context, request []byte) (any, error)
	local  func(ctx context.Context, req any) (any, error)
	stream func(ctx context.Context, s Stream) error
	conn   func(ctx context.Context, conn net.Conn) // see HandleConn

	mayDelay bool // see AllowDelay
}

// Server accepts connections from other agents and runs the handlers of their calls. Methods must
// be registered before Serve.
type Server struct {
	logger   hclog.Logger
	methods  map[string]*handler
	listener net.Listener
	tls      *TLS
	raft     chan net.Conn
	join     func(context.Context, *bufio.Reader) (any, error) // nil without HandleJoin
	refusals refusals
	gate     *gate        // nil without PreferServers
	sessions atomic.Int64 // number of the open ones
	regions  *Server      // see Regions; nil without it
	trust    Trust        // set in the result of Regions
	relay    *relay       // nil without Relay

	calls       chan func() // see goReusing
	idleWorkers atomic.Int64

	mu     sync.Mutex
	conns  map[io.Closer]struct{}
	closed bool
	wg     sync.WaitGroup
	ctx    context.Context // parent of all handlers' contexts; canceled by Close
	cancel context.CancelFunc
}

// NewServer listens on addr. It uses plain TCP if tlsConfig is nil. Call Serve to accept
// connections.
func NewServer(addr string, tlsConfig *TLS, logger hclog.Logger) (*Server, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("rpc: cannot listen: %w", err)
	}
	return NewServerOn(l, tlsConfig, logger), nil
}

// NewServerOn is NewServer for an open listener, which Close closes.
func NewServerOn(l net.Listener, tlsConfig *TLS, logger hclog.Logger) *Server {
	ctx, cancel := context.WithCancel(context.Background())
	return &Server{logger: logger.Named("rpc"), methods: map[string]*handler{}, listener: l, tls: tlsConfig,
		raft: make(chan net.Conn), calls: make(chan func()),
		conns: map[io.Closer]struct{}{}, ctx: ctx, cancel: cancel}
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Handle registers a unary method. A caller in the same process gets the handler's result without a
// copy, so neither side may change it afterwards.
func Handle[Req, Resp any](s *Server, method string, who Peer, f func(ctx context.Context, req *Req) (*Resp, error)) {
	s.register(method, &handler{
		who: who,
		unary: func(ctx context.Context, request []byte) (any, error) {
			req := new(Req)
			if err := structs.Decode(request, req); err != nil {
				return nil, undecodable(method, err)
			}
			if err := s.methods[method].authorize(ctx, req); err != nil {
				return nil, err
			}
			return f(ctx, req)
		},
		local: func(ctx context.Context, req any) (any, error) { return f(ctx, req.(*Req)) },
	})
}

// HandleStream registers a stream method. The stream ends when f returns, and the caller receives
// f's error.
func HandleStream(s *Server, method string, who Peer, f func(ctx context.Context, s Stream) error) {
	s.register(method, &handler{who: who, stream: f})
}

func (s *Server) register(method string, h *handler) {
	if _, taken := s.methods[method]; taken {
		panic("rpc: method registered twice: " + method)
	}
	s.methods[method] = h
}

// Serve accepts connections until Close.
func (s *Server) Serve() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			if s.ctx.Err() != nil {
				return
			}
			s.logger.Error("cannot accept connections, retrying", "error", err)
			select {
			case <-time.After(100 * time.Millisecond):
				continue
			case <-s.ctx.Done():
				return
			}
		}
		if !s.track(conn) {
			return
		}
		go func() {
			defer s.wg.Done()
			s.serveConn(conn)
		}()
	}
}

// track registers a connection or stream so that Close can close it, and adds its goroutine to the
// wait group. It returns false if the server is closed already.
func (s *Server) track(c io.Closer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return false
	}
	s.conns[c] = struct{}{}
	s.wg.Add(1)
	return true
}

// forget undoes the registration by track. The caller calls wg.Done itself.
func (s *Server) forget(c io.Closer) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
}

// Close stops accepting connections, cancels all handlers and waits for them to return.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	conns := s.conns
	s.conns = map[io.Closer]struct{}{}
	s.mu.Unlock()
	s.cancel()
	_ = s.listener.Close()
	for c := range conns {
		_ = c.Close()
	}
	if s.regions != nil {
		s.regions.Close()
	}
	if s.relay != nil {
		s.relay.pool.Close()
	}
	s.wg.Wait()
}

// handshakeTimeout limits the time from the connection to the first byte after the TLS handshake.
const handshakeTimeout = 10 * time.Second

// serveConn selects the protocol of a new connection by its first byte. Raft connections are passed
// to the RaftLayer, which then owns them.
func (s *Server) serveConn(raw net.Conn) {
	keep := false
	defer func() {
		s.forget(raw)
		if !keep {
			_ = raw.Close()
		}
	}()
	_ = raw.SetDeadline(time.Now().Add(handshakeTimeout))
	conn := raw
	var first [1]byte
	if s.regions != nil {
		if _, err := io.ReadFull(raw, first[:]); err != nil {
			return
		} else if first[0] == byteRegion {
			s.regions.serveRegion(raw)
			return
		}
		conn = &peekedConn{raw, []byte{first[0]}}
	}
	if s.tls != nil {
		tc := tls.Server(conn, s.gate.beforeHandshakes(s.tls.incoming(s.join != nil)))
		if err := tc.Handshake(); err != nil {
			s.logRefusal(raw, "TLS handshake failed", "error", err)
			return
		}
		conn = tc
	}
	if _, err := io.ReadFull(conn, first[:]); err != nil {
		return
	}
	_ = conn.SetDeadline(time.Time{})
	peer, certified := s.tls.peerOf(conn)
	if !certified {
		if first[0] == byteJoin {
			s.serveJoin(conn)
		}
		return
	}
	switch first[0] {
	case byteRaft:
		if !peer.Server {
			s.logRefusal(raw, "Raft connection refused: the certificate is not a server's")
			return
		}
		select {
		case s.raft <- conn:
			keep = true // Raft closes it
		case <-s.ctx.Done():
		}
	case byteRPC:
		if s.gate != nil && (!peer.Server || s.tls == nil) {
			conn = &gatedConn{Conn: conn, g: s.gate}
		}
		s.serveSession(conn, peer)
	default:
		s.logRefusal(raw, "unknown protocol on the RPC port (is TLS enabled on only one side?)",
			"first_byte", first[0])
	}
}

func (s *Server) serveSession(conn net.Conn, peer Identity) {
	s.sessions.Add(1)
	defer s.sessions.Add(-1)
	session, err := startSession(conn, yamux.Server, func() time.Duration {
		return max(acceptorSilence, time.Duration(s.sessions.Load())*silencePerSession)
	})
	if err != nil {
		s.logger.Error("cannot start an RPC session", "error", err)
		return
	}
	defer session.Close()
	if s.trust != nil {
		go session.watchRegion(func() bool { return s.tls == nil || s.trust.accepts(peer) })
	}
	for {
		stream, err := session.AcceptStream()
		if err != nil {
			return
		}
		if !s.track(stream) {
			return
		}
		go func() {
			defer s.wg.Done()
			defer s.forget(stream)
			defer stream.Close()
			for r := newReader(stream); s.serveCall(&session.conn.out, stream, r, peer); {
			}
		}()
	}
}

// serveCall reads the header of a call, checks the caller's permission and runs the handler. It
// returns true when another call has begun on the stream.
func (s *Server) serveCall(out *output, conn *yamux.Stream, r *bufio.Reader, peer Identity) bool {
	var call callHeader
	if err := requestLimits(peer).readFrame(r, &call); err != nil {
		return false
	}
	if s.trust != nil {
		if s.tls == nil {
			peer.Region = call.Region
		}
		if !s.trust.accepts(peer) {
			_ = writeFrames(conn, replyOf(errForeign))
			return false
		}
	} else if peer.Server && call.For != nil {
		peer = *call.For
	}
	if s.relay.takes(call.Method) {
		s.relay.pass(s.ctx, call, peer, conn, r)
		return false
	}
	h, ok := s.methods[call.Method]
	if !ok || h.rule == nil && !peer.Server {
		err := structs.Errorf(structs.KindNotFound, "unknown RPC method %q", call.Method)
		if ok {
			err = structs.Errorf(structs.KindForbidden,
				"RPC method %q may only be called by servers, and the caller has a client certificate", call.Method)
		}
		_ = writeFrames(conn, replyOf(err))
		return false
	}
	if c, gated := out.conn.(*gatedConn); gated && h.who == ServerOnly {
		c.ofServer.Store(true)
	}
	ctx, cancel := s.callContext(call.TimeoutMS)
	defer cancel()
	if !peer.Server {
		ctx = context.WithValue(ctx, hostCallKey{}, &hostCall{call.Method, peer})
	}
	if peer.Region != "" {
		ctx = context.WithValue(ctx, regionKey{}, peer.Region)
	}
	if h.conn != nil {
		_ = s.guard(call.Method, func() error { h.conn(ctx, streamConn{conn, r}); return nil }) // it logs a panic
		return false
	}
	w := &replyWriter{s, h, out, conn}
	if h.stream != nil {
		s.serveStream(ctx, call.Method, h, newNetStream(conn, r, w, requestLimits(Caller(ctx)), cancel))
		return false
	}
	request, err := requestLimits(peer).readBytes(r)
	if err != nil {
		_ = writeFrames(conn, replyOf(undecodable(call.Method, err)))
		return false
	}
	if len(request) > keptBytes {
		conn.Shrink()
	}
	done := make(chan struct{})
	s.goReusing(func() {
		defer close(done)
		defer cancel()
		if s.answer(ctx, &call, h, request, w) != nil {
			abort(conn)
		}
	})
	if _, err = r.Peek(1); err != nil { // the caller has closed the stream
		cancel()
	}
	<-done
	return err == nil && !call.Last
}

func undecodable(method string, err error) error {
	return structs.Errorf(structs.KindInvalid, "cannot decode the request of %s: %w", method, err)
}

// answer runs a unary handler and sends its result. It returns the error of the write.
func (s *Server) answer(ctx context.Context, call *callHeader, h *handler, request []byte, w io.Writer) error {
	var value any
	err := s.guard(call.Method, func() (err error) {
		value, err = h.unary(ctx, request)
		return err
	})
	reply := replyOf(err)
	reply.Reusable = !call.Last
	if err != nil {
		return writeFrames(w, &reply)
	}
	return writeFrames(w, &reply, value)
}

// callContext returns the context of a call. It ends with the server, and after timeoutMS if that
// is not 0. The caller must cancel it, because the server's context refers to it until then.
func (s *Server) callContext(timeoutMS int64) (context.Context, context.CancelFunc) {
	if timeoutMS > 0 {
		return context.WithTimeout(s.ctx, time.Duration(timeoutMS)*time.Millisecond)
	}
	return context.WithCancel(s.ctx)
}

// guard runs f and turns a panic into an error, so that a bad request cannot end the agent.
func (s *Server) guard(method string, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			s.logger.Error("panic in an RPC handler", "method", method, "panic", p, "stack", string(debug.Stack()))
			err = structs.Errorf(structs.KindInternal, "internal error in %s, see the server's log", method)
		}
	}()
	return f()
}

// sendGrace is the time that pending writes of a stream handler get after the call was canceled or
// timed out.
const sendGrace = time.Second

// serveStream runs a stream handler. It returns when the handler and the goroutine that reads for
// it have ended.
func (s *Server) serveStream(ctx context.Context, method string, h *handler, st *netStream) {
	st.ctx, st.ahead = ctx, make(chan received, 1)
	done := make(chan struct{})
	go func() {
		defer close(done)
		st.readAhead()
	}()
	// Send does not use ctx. Without a deadline it could block for minutes if the caller has
	// stopped reading.
	stop := context.AfterFunc(ctx, func() {
		_ = st.conn.SetWriteDeadline(time.Now().Add(sendGrace))
	})
	err := s.guard(method, func() error { return h.runStream(ctx, st) })
	st.finish(err)
	stop()
	st.cancel()
	_ = st.conn.SetReadDeadline(time.Now())
	<-done
}

// CallLocal calls a unary method of this process without encoding the request.
func (s *Server) CallLocal(ctx context.Context, method string, req any) (any, error) {
	h, ok := s.methods[method]
	if !ok || h.local == nil {
		return nil, structs.Errorf(structs.KindNotFound, "unknown RPC method %q", method)
	}
	return h.local(ctx, req)
}

// StreamLocal opens a stream to a method of this process.
func (s *Server) StreamLocal(ctx context.Context, method string) (Stream, error) {
	h, ok := s.methods[method]
	if !ok || h.stream == nil {
		return nil, structs.Errorf(structs.KindNotFound, "unknown RPC stream method %q", method)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errClosed
	}
	here, there, sctx := newLocalPair(ctx, s.ctx)
	s.wg.Add(1)
	go func() {
		defer s.wg.Done()
		there.finish(s.guard(method, func() error { return h.stream(sctx, there) }))
	}()
	return here, nil
}

var errClosed = structs.Errorf(structs.KindUnavailable, "this agent is shutting down")

// RaftLayer returns the stream layer for Raft's transport. Other servers reach this one at
// advertise.
func (s *Server) RaftLayer(pool *Pool, advertise net.Addr) *RaftLayer {
	return &RaftLayer{s: s, pool: pool, addr: advertise, conns: map[*raftConn]struct{}{}, closed: make(chan struct{})}
}

// RaftLayer implements raft.StreamLayer on the server's port.
type RaftLayer struct {
	s    *Server
	pool *Pool
	addr net.Addr

	mu     sync.Mutex
	conns  map[*raftConn]struct{}
	closed chan struct{}
}

// raftConn is a Raft connection that the layer can close.
type raftConn struct {
	net.Conn
	l *RaftLayer
}

func (c *raftConn) Close() error {
	c.l.mu.Lock()
	delete(c.l.conns, c)
	c.l.mu.Unlock()
	return c.Conn.Close()
}

// keep registers a connection for Close.
func (l *RaftLayer) keep(conn net.Conn) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.closed:
		_ = conn.Close()
		return nil, errClosed
	default:
	}
	c := &raftConn{conn, l}
	l.conns[c] = struct{}{}
	return c, nil
}

// Accept returns the next Raft connection from another server.
func (l *RaftLayer) Accept() (net.Conn, error) {
	select {
	case c := <-l.s.raft:
		return l.keep(c)
	case <-l.closed:
		return nil, errClosed
	case <-l.s.ctx.Done():
		return nil, errClosed
	}
}

// Close closes all Raft connections. The server's port stays open. Raft itself does not close
// connections that are in use: its shutdown would wait for unreachable servers until its own
// timeout.
func (l *RaftLayer) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.closed:
		return nil
	default:
	}
	close(l.closed)
	for c := range l.conns {
		_ = c.Conn.Close()
	}
	clear(l.conns)
	return nil
}

// Addr returns the address at which other servers reach this one.
func (l *RaftLayer) Addr() net.Addr { return l.addr }

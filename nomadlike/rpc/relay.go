package rpc

import (
	"context"
	"io"
	"strings"

	"github.com/hashicorp/yamux"
)

// relay leads to a process that serves some methods behind this one's port.
type relay struct {
	prefix string
	pool   *Pool
	addr   string
}

// Relay passes the calls of all methods with a prefix to the server at addr, which applies its rules to the original
// caller. It must be called before Serve. Close closes the pool.
func (s *Server) Relay(prefix string, pool *Pool, addr string) { s.relay = &relay{prefix, pool, addr} }

// takes reports whether a method is relayed. r may be nil.
func (r *relay) takes(method string) bool { return r != nil && strings.HasPrefix(method, r.prefix) }

// pass copies the rest of a call, and its answer. After a failure the caller sees the stream end, as if the agent
// had stopped.
func (r *relay) pass(ctx context.Context, call callHeader, caller Identity, conn *yamux.Stream, rest io.Reader) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call.For, call.Last = &caller, true
	behind, err := r.pool.open(ctx, r.addr, nil)
	if err != nil || writeFrames(behind, &call) != nil {
		return
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = io.Copy(behind, rest)
		_ = behind.Close() // cancels the handler
	}()
	_, _ = io.Copy(conn, behind)
	abort(behind)
	abort(conn)
	<-sent
}

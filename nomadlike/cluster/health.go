package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// healthTimeout is how long a healthy server needs at most to catch up with the leader.
	healthTimeout = 2 * time.Second
	// stallTimeout is how long the state may lag behind before the server refuses hosts.
	// It is longer than an election.
	stallTimeout = 5 * time.Second
)

// Health returns nil if this server can answer requests now, otherwise the reason. The reason names no
// server, address or file.
func (s *Server) Health(ctx context.Context) error {
	if err := s.problem(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	index, err := s.secondLooks.Ask(ctx) // limits the requests that anonymous callers cause
	if err != nil {
		return structs.Errorf(structs.KindUnavailable, "the leader is not ready or cannot be reached")
	}
	if s.store.Wait(ctx, index) != nil {
		return errCatchingUp
	}
	if err := s.requireClusterFormat(s.Stale()); err != nil {
		return err
	}
	s.synced.Store(true)
	s.current.Store(true)
	return nil
}

var errCatchingUp = structs.Errorf(structs.KindUnavailable, "this server is catching up with the leader")

// problem is the part of Health that waits for no other server.
func (s *Server) problem() error {
	switch leader, _ := s.node.Leader(); {
	case s.checks.diverged.Load():
		return errDiverged
	case s.node.DiskError() != nil:
		return structs.Errorf(structs.KindUnavailable, "this server cannot write to its disk")
	case s.tooFewDisks.Load():
		return structs.Errorf(structs.KindUnavailable, "too few servers can write to their disks")
	case leader == "":
		return structs.Errorf(structs.KindUnavailable, "there is no leader")
	case s.node.Abstains():
		return errCatchingUp
	}
	return s.clockError()
}

// condition is Health without waiting: it relies on the reads of watchProgress.
func (s *Server) condition() error {
	if err := s.problem(); err != nil || s.current.Load() {
		return err
	}
	return structs.Errorf(structs.KindUnavailable, "this server is behind the leader, or cannot reach it")
}

// Synced returns nil if the state has been up to date at some time since the server started. If not,
// it waits a short time for that.
func (s *Server) Synced(ctx context.Context) error {
	if s.checks.diverged.Load() {
		return errDiverged
	}
	if s.synced.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	if _, err := s.Read(ctx); err != nil {
		return structs.Errorf(structs.KindUnavailable,
			"This server has not caught up with the cluster's leader since its start. Try another server.")
	}
	return nil
}

// stalls cancels the calls of hosts while the state of this server does not follow the leader.
type stalls struct {
	mu      sync.Mutex
	current context.Context // canceled during a stall
	cancel  context.CancelFunc
}

// watch returns a context that ends at the next stall, or has ended if there is one now.
func (s *stalls) watch() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		s.current, s.cancel = context.WithCancel(context.Background())
	}
	return s.current
}

// set begins or ends a stall. Only one goroutine may call it.
func (s *stalls) set(stalled bool) {
	was := s.watch().Err() != nil
	s.mu.Lock()
	defer s.mu.Unlock()
	if stalled {
		s.cancel()
	} else if was {
		s.current = nil
	}
}

// watchProgress reads regularly, to notice when the state lags behind the leader's. The reads
// also renew the identityLease.
func (s *Server) watchProgress(ctx context.Context) {
	for {
		limited, cancel := context.WithTimeout(ctx, stallTimeout)
		_, err := s.Read(limited)
		s.stalls.set(err != nil)
		s.current.Store(err == nil)
		cancel()
		select {
		case <-time.After(identityLeaseTime / 3):
		case <-ctx.Done():
			return
		}
	}
}

// unlessStalled runs f, and cancels it when this server's state stalls, for example on a full disk or in a
// partition. During a stall it fails at once, so that a host turns to another server without waiting.
func (s *Server) unlessStalled(ctx context.Context, f func(context.Context) error) error {
	current := s.stalls.watch()
	if current.Err() != nil {
		return rpc.ErrStalled
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(current, cancel)()
	err := f(ctx)
	if err != nil && current.Err() != nil {
		return rpc.ErrStalled
	}
	return err
}

// whileCurrent ends a stream during a stall, because its host would miss work.
func (s *Server) whileCurrent(serve func(context.Context, rpc.Stream) error) func(context.Context, rpc.Stream) error {
	return func(ctx context.Context, stream rpc.Stream) error {
		return s.unlessStalled(ctx, func(ctx context.Context) error {
			s.renewals.yield(ctx)
			return serve(ctx, stream)
		})
	}
}

// failFast is unlessStalled on a follower. The leader runs f in any case: its state may only lag under
// load, and the other servers would pass the work back to it.
func (s *Server) failFast(ctx context.Context, f func(context.Context) error) error {
	if s.node.IsLeader() {
		return f(ctx)
	}
	return s.unlessStalled(ctx, f)
}

// handleHost registers a method for hosts that needs the leader. As after a timeout, a call that
// fails with rpc.ErrStalled may have had its effect.
func handleHost[Req, Resp any](s *Server, method string, f func(context.Context, *Req) (*Resp, error)) {
	rpc.Handle(s.rpc, method, rpc.AnyAgent, func(ctx context.Context, req *Req) (resp *Resp, err error) {
		err = s.failFast(ctx, func(ctx context.Context) (err error) {
			resp, err = f(ctx, req)
			return err
		})
		return resp, err
	})
}

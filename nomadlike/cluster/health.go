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
	// stallTimeout is how long the state may lag behind before the server ends the streams of hosts.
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
	index, err := s.secondLooks.ask(ctx) // limits the requests that anonymous callers cause
	if err != nil {
		return structs.Errorf(structs.KindUnavailable, "the leader is not ready or cannot be reached")
	}
	if s.store.Wait(ctx, index) != nil {
		return errCatchingUp
	}
	s.synced.Store(true)
	return nil
}

var errCatchingUp = structs.Errorf(structs.KindUnavailable, "this server is catching up with the leader")

// problem is the part of Health that needs no other server.
func (s *Server) problem() error {
	switch leader, _ := s.node.Leader(); {
	case s.checks.diverged.Load():
		return errDiverged
	case s.node.DiskError() != nil:
		return structs.Errorf(structs.KindUnavailable, "this server cannot write to its disk")
	case leader == "":
		return structs.Errorf(structs.KindUnavailable, "there is no leader")
	case s.node.Abstains():
		return errCatchingUp
	}
	return nil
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

// stalls tells streams that the state of this server has stopped following the leader.
type stalls struct {
	mu     sync.Mutex
	next   context.Context // ends at the next stall
	cancel context.CancelFunc
}

func (s *stalls) watch() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil || s.next.Err() != nil {
		s.next, s.cancel = context.WithCancel(context.Background())
	}
	return s.next
}

func (s *stalls) report() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel != nil {
		s.cancel()
	}
}

// watchProgress reads regularly, to notice when the state lags behind the leader's. The reads
// also renew the identityLease.
func (s *Server) watchProgress(ctx context.Context) {
	for {
		limited, cancel := context.WithTimeout(ctx, stallTimeout)
		if _, err := s.Read(limited); err != nil {
			s.stalls.report()
		}
		cancel()
		select {
		case <-time.After(identityLeaseTime / 3):
		case <-ctx.Done():
			return
		}
	}
}

// whileCurrent ends a stream from this server's state when that stalls, for example on a full disk. The
// host would miss its work, so it must turn to another server.
func (s *Server) whileCurrent(serve func(context.Context, rpc.Stream) error) func(context.Context, rpc.Stream) error {
	return func(ctx context.Context, stream rpc.Stream) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.stalls.watch(), cancel)()
		return serve(ctx, stream)
	}
}

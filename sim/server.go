package sim

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/all" // every server has all entities
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/sim/seeded"
)

// server is the machine of a server.
type server struct {
	machine
	disk   atomic.Pointer[disk]
	tuning consensus.Tuning
}

func newServer(w *world, number int) *server {
	// Short logs, so that servers start from snapshots and send them to each other.
	s := &server{tuning: consensus.Tuning{SnapshotThreshold: 64, SnapshotInterval: 5 * time.Second,
		TrailingLogs: pickWith[uint64](w.plan, 8, 64, 1024), Multiplier: pickWith(w.plan, 1, 1, 2)}}
	if number == 1 { // the first leader may take much longer than the others to notice that it is deposed
		s.tuning.Multiplier = pickWith(w.plan, 1, 8)
	}
	s.machine = machine{w: w, name: fmt.Sprint("server-", number),
		addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(number)}), boot: s.startServer, killed: s.dropUnsynced}
	s.disk.Store(newDisk(&w.history))
	return s
}

func (s *server) startServer(a *agent) (err error) {
	tuning, expect := s.tuning, len(s.w.servers)
	tuning.Storage = s.disk.Load()
	a.server, err = cluster.NewServer(cluster.Config{ID: structs.ServerID(s.name), Name: s.name, Region: region,
		DataDir: filepath.Join(s.w.Dir, s.name), BootstrapExpect: expect, Advertise: s.address(rpcPort),
		LeaseTTL: leaseTTL, TokenTTL: time.Hour, KeepFinished: 30 * 24 * time.Hour, Raft: tuning, Logger: a.logger,
		Duties: a.duties()}, a.rpc, a.pool)
	if err != nil {
		return err
	}
	a.jobs, a.admin = s.w.newJobs(a.server), s.w.newServices(a.server)
	s.w.serveBackups(a)
	a.closers = append(a.closers, func() { _ = a.server.Close(false) })
	if err := s.serve(a, gossip.Tags{Role: "server", Expect: expect, Bootstrap: a.server.HasState()}); err != nil {
		return err
	}
	a.server.Start(a.gossip)
	seeded.Main.Go(func() { s.follow(a) })
	return nil
}

// follow watches the changes of the agent's state until it is killed.
func (s *server) follow(a *agent) {
	for a.ctx.Err() == nil {
		sub, _ := a.server.Events().Subscribe(0)
		for op := range instances.ActiveOperations(a.server.Stale()) { // the commit of a restore has no events
			s.w.guests.note(a.server.Stale(), []event.Event{{Entity: op}})
		}
		for batch, ok, err := sub.Next(a.ctx); ok && err == nil; batch, ok, err = sub.Next(a.ctx) {
			s.w.trace.changes(s.name, batch)
			s.w.guests.note(a.server.Stale(), batch)
		}
	}
}

func (s *server) dropUnsynced() {
	image, lost := s.disk.Load().image()
	if s.disk.Store(image); lost {
		s.w.trace.printf(s.name, "lost a write that was not synced")
	}
}

// request runs f in the server's process, as an HTTP handler would, and waits for its result.
func request[T any](s *server, f func(*agent) (T, error)) (T, error) {
	var none, value T
	a := s.agent.Load()
	if a == nil {
		return none, structs.Errorf(structs.KindUnavailable, "%s is not running", s.name)
	}
	done := make(chan error, 1)
	a.Go(func() {
		var err error
		value, err = f(a)
		done <- err
	})
	select {
	case err := <-done:
		return value, err
	case <-a.ctx.Done():
		return none, structs.Errorf(structs.KindUnavailable, "%s was killed", s.name)
	case <-time.After(recoveryTimeout):
		s.w.verify(recovers, fmt.Errorf("%s does not answer a request", s.name))
		return none, context.DeadlineExceeded
	}
}

// read makes a linearizable read, and checks that it has everything that any user saw before.
func (s *server) read() (state.Reader, error) {
	seen := s.w.ledger.see(0)
	r, err := request(s, func(a *agent) (state.Reader, error) { return a.server.Read(a.ctx) })
	if err != nil {
		return nil, err
	}
	if s.w.ledger.see(r.Index()); r.Index() < seen {
		s.w.verify(readsNeverGoBack, fmt.Errorf("%s answered with the state #%d after a user had seen #%d", s.name,
			r.Index(), seen))
	}
	return r, nil
}

func (s *server) health() error {
	_, err := request(s, func(a *agent) (any, error) { return nil, a.server.Health(a.ctx) })
	if err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	return nil
}

// leader returns a server that considers itself the leader, or any server.
func (w *world) leader() *server {
	for _, s := range w.servers {
		if a := s.agent.Load(); a != nil && a.server.Cluster().IsLeader {
			return s
		}
	}
	return pick(w.servers...)
}

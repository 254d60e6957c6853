package sim

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/sim/seeded"
	"github.com/kilonova-cloud/kilonova/sim/simnet"
)

const (
	rpcPort    = 4747
	gossipPort = 4748
	region     = "RegionOne"
)

// machine is the computer of a server or a client. It outlives its agents.
type machine struct {
	w      *world
	name   string
	addr   netip.Addr
	boot   func(*agent) error // starts the server or the client in a new agent
	killed func()             // called after the agent was killed; may be nil

	agent atomic.Pointer[agent] // nil while none runs
	skew  atomic.Int64          // error of the wall clock
	// faulty is held by a fault that stops or pauses the agent.
	faulty sync.Mutex
}

// agent is a process on a machine. It has the parts that command/agent would create.
type agent struct {
	seeded.Process
	ctx      context.Context // ends when the process is killed
	cancel   context.CancelFunc
	logger   hclog.Logger
	endpoint *simnet.Endpoint
	rpc      *rpc.Server
	pool     *rpc.Pool
	gossip   *gossip.Pool
	server   *cluster.Server // nil on a client
	jobs     *job.Service    // nil on a client
	admin    *services       // nil on a client
	closers  []func()
}

func (m *machine) address(port uint16) string { return netip.AddrPortFrom(m.addr, port).String() }

// start starts an agent. It does not wait until the agent has joined the cluster.
func (m *machine) start() {
	a := &agent{Process: seeded.NewProcess(), logger: m.w.logger(m.name), endpoint: m.w.net.Attach(m.addr),
		pool: rpc.NewPool(nil)}
	a.ctx, a.cancel = context.WithCancel(m.w.ctx)
	a.SetSkew(time.Duration(m.skew.Load()))
	a.rpc = rpc.NewServerOn(a.endpoint.Listen(rpcPort), nil, a.logger)
	a.pool.SetDialer(a.endpoint.Dial)
	a.pool.SetLocal(m.address(rpcPort), a.rpc)
	booted := make(chan error)
	a.Go(func() { booted <- m.boot(a) })
	if m.w.verify(recovers, <-booted) {
		m.agent.Store(a)
		m.w.trace.printf(m.name, "started")
	}
}

// serve starts RPC and gossip, and joins the servers like retry_join.
func (m *machine) serve(a *agent, tags gossip.Tags) (err error) {
	go a.rpc.Serve()
	tags.ID, tags.Region, tags.RPCAddr = m.name, region, m.address(rpcPort)
	a.gossip, err = gossip.New(gossip.Config{NodeName: m.name, BindAddr: m.address(gossipPort), Tags: tags,
		Transport: a.endpoint.Gossip(gossipPort), Logger: a.logger})
	if err != nil {
		return err
	}
	a.closers = append(a.closers, a.pool.Close, a.rpc.Close, func() { _ = a.gossip.Close() })
	for _, s := range m.w.servers {
		if s.addr != m.addr {
			go a.join(s.address(gossipPort))
		}
	}
	return nil
}

func (a *agent) join(addr string) {
	for {
		if _, err := a.gossip.Join([]string{addr}); err == nil || !wait.Sleep(a.ctx, 2*time.Second) {
			return
		}
	}
}

// kill ends the agent like kill -9. The stock runtime cannot stop goroutines, so there the agent is
// disconnected first and then closed.
func (m *machine) kill() {
	a := m.agent.Swap(nil)
	if a == nil {
		return
	}
	a.Pause()
	a.endpoint.Close()
	a.cancel()
	if m.killed != nil {
		m.killed()
	}
	if !seeded.Enabled {
		for _, f := range slices.Backward(a.closers) {
			f()
		}
	}
}

// pause stops the agent for d. With the stock runtime, only its traffic stops.
func (m *machine) pause(d time.Duration) {
	a := m.agent.Load()
	if a == nil {
		return
	}
	if !seeded.Enabled {
		m.isolate(d)
	}
	a.Pause()
	m.w.sleep(d)
	m.w.trace.printf(m.name, "resumed")
	a.Resume()
}

func (m *machine) isolate(d time.Duration) {
	for _, other := range m.w.machines() {
		m.w.net.Cut(m.addr, other.addr, d)
		m.w.net.Cut(other.addr, m.addr, d)
	}
}

// moveClock sets the wall clock forward by d.
func (m *machine) moveClock(d time.Duration) {
	skew := time.Duration(m.skew.Add(int64(d)))
	if a := m.agent.Load(); a != nil {
		a.SetSkew(skew)
	}
}

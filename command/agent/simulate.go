package agent

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/sampler"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/gctune"
	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/version"
)

const (
	// MaxSimulatedHosts is the most hosts of a Simulation. The member list of gossip has room for
	// about 70,000.
	MaxSimulatedHosts = 50_000
	// hostsPerCertificate is the number of simulated hosts that share a certificate of the cluster and
	// an RPC port. Servers check each host of a certificate in every call, and each port is an open file.
	hostsPerCertificate = 16
	// simulatedAtOnce limits the hosts that register or leave at the same time.
	simulatedAtOnce = 128
	// stallInterval is the time without progress after which a starting simulator logs a warning.
	stallInterval = 10 * time.Second
)

// Simulation describes simulated hosts that join a cluster from a process of their own.
type Simulation struct {
	Hosts int
	Peers bool // see client.SimulatedNetwork
}

// simulator runs a Simulation. Each host has its own client and connection.
type simulator struct {
	Simulation
	// agents have the certificates and RPC ports of the hosts. They share the gossip pool of the first.
	agents []*agent
	crowd  *gossip.Crowd
	hosts  []*simulatedHost

	registered atomic.Int64 // number of hosts
}

type simulatedHost struct {
	agent      *agent
	pool       *rpc.Pool
	client     *client.Client
	driver     *fake.Driver
	registered chan struct{}
}

// Run runs the hosts until ctx ends. It writes a line to out when all of them have registered. c must
// come from config.LoadSimulator.
func (sim Simulation) Run(ctx context.Context, c *config.Config, out, log io.Writer) error {
	if c.TempDataDir {
		defer os.RemoveAll(c.DataDir)
	}
	s := &simulator{Simulation: sim}
	running, cancel := context.WithCancel(ctx)
	defer s.stop()
	defer cancel()
	first := newAgent(c, nil, log)
	defer gctune.Start(gctune.Options{}, first.logger).Stop()
	if err := s.start(running, first); err != nil && ctx.Err() == nil {
		return err
	}
	if ctx.Err() == nil {
		fmt.Fprintf(out, "All %d simulated hosts are registered. Ctrl-C stops them.\n", sim.Hosts)
	}
	<-ctx.Done()
	return nil
}

func (s *simulator) start(ctx context.Context, first *agent) error {
	s.agents = agentsFor(first, s.Hosts)
	if err := first.lockDataDir(); err != nil {
		return err
	}
	if err := eachAtOnce(ctx, s.agents, (*agent).openSimulated); err != nil {
		return err
	}
	if err := first.startGossip(ctx); err != nil {
		return err
	}
	first.goRun(func() { first.member.Run(ctx) })
	if err := first.awaitServer(ctx); err != nil {
		return err
	}
	for _, a := range s.agents[1:] {
		if err := a.member.SetGossip(first.gossip); err != nil {
			return err
		}
		a.goRun(func() { a.member.Run(ctx) })
	}
	if err := s.addHosts(ctx); err != nil {
		return err
	}
	if err := s.joinGossip(); err != nil {
		return err
	}
	first.goRun(func() { s.warnOfStalls(ctx) })
	return eachAtOnce(ctx, s.hosts, func(h *simulatedHost, starting context.Context) error {
		h.client.Start()
		h.agent.goRun(func() { h.agent.member.Poll(ctx, h.pool) })
		select {
		case <-h.registered:
			s.registered.Add(1)
			return nil
		case <-starting.Done():
			return starting.Err()
		}
	})
}

// awaitServer waits until gossip has a server.
func (a *agent) awaitServer(ctx context.Context) error {
	for stalled := time.Tick(stallInterval); a.lonely(); {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-stalled:
			a.logger.Warn("no server found yet: check -retry-join; a secured cluster needs -join")
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// warnOfStalls logs a warning for each stallInterval in which no host registers, until all have.
func (s *simulator) warnOfStalls(ctx context.Context) {
	for before := int64(0); before < int64(s.Hosts); {
		select {
		case <-time.After(stallInterval):
		case <-ctx.Done():
			return
		}
		now := s.registered.Load()
		if now == before {
			s.agents[0].logger.Warn("hosts are not registering: check -region, and ulimit -n here and on the servers; "+
				"with -join, further hosts need another -name and -data-dir", "registered", now, "hosts", s.Hosts)
		}
		before = now
	}
}

// agentsFor divides n hosts among first and as many further agents as their certificates need. The id of
// a host follows from its name, so that a restarted simulator continues with the same hosts.
func agentsFor(first *agent, n int) (agents []*agent) {
	hosts := make([]localHost, n)
	for i := range hosts {
		name := fmt.Sprintf("%s-%d", first.config.Name, i+1)
		hosts[i] = localHost{name: name, forDriver: name, id: derivedID(uuids.DNS, name)}
	}
	if first.config.TLS.Auto {
		n = hostsPerCertificate
	}
	for part := range slices.Chunk(hosts, n) {
		a := first
		if len(agents) > 0 {
			c := *first.config
			c.DataDir = filepath.Join(c.DataDir, "certificates", part[0].name)
			a = &agent{config: &c, now: &c, logger: first.logger}
		}
		a.hosts, agents = part, append(agents, a)
	}
	return agents
}

// eachAtOnce calls f for all elements, simulatedAtOnce at a time, until one call fails or ctx ends.
func eachAtOnce[T any](ctx context.Context, all []T, f func(T, context.Context) error) error {
	g, calls := errgroup.WithContext(ctx)
	g.SetLimit(simulatedAtOnce)
	for _, v := range all {
		if calls.Err() == nil {
			g.Go(func() error { return f(v, calls) })
		}
	}
	return cmp.Or(g.Wait(), ctx.Err())
}

// openSimulated gets the agent's certificate, and answers calls to its hosts.
func (a *agent) openSimulated(ctx context.Context) error {
	if err := os.MkdirAll(a.config.DataDir, 0o700); err != nil {
		return err
	}
	if err := a.newMember(ctx); err != nil {
		return err
	}
	if err := a.listenRPC(); err != nil {
		return err
	}
	cfg, err := a.clientConfig(a.config.DataDir)
	if err != nil {
		return err
	}
	a.client = client.New(cfg, uuid.NewV4().String())
	a.member.Register(a.rpc, a.pool, a.rpcAddr, nil)
	go a.rpc.Serve()
	return a.useCertificates(a.config.TLS)
}

func (s *simulator) addHosts(ctx context.Context) error {
	tunnel := netip.MustParseAddr("198.18.0.0") // reserved for benchmarks by RFC 2544
	for _, a := range s.agents {
		for _, local := range a.hosts {
			tunnel = tunnel.Next()
			h := &simulatedHost{agent: a, pool: rpc.NewPool(a.tls), registered: make(chan struct{}),
				driver: fake.New(a.logger.With("host", local.name))}
			h.client = a.client.Separate(h.pool)
			s.hosts = append(s.hosts, h)
			network := &client.SimulatedNetwork{Tunnel: tunnel, Peers: s.Peers}
			if err := h.open(ctx, local, network, s.usage()); err != nil {
				return err
			}
		}
	}
	return nil
}

// maxMeasuredHosts is the number of simulated hosts up to which they keep a history of usage. That of a large cloud
// does not fit into one process.
const maxMeasuredHosts = 50

// usage returns the sampler's configuration for a host, or nil if there are too many hosts to measure.
func (sim Simulation) usage() *sampler.Config {
	if sim.Hosts > maxMeasuredHosts {
		return nil
	}
	return &sampler.Config{}
}

// open connects the host to a fake driver in this process.
func (h *simulatedHost) open(ctx context.Context, local localHost, network *client.SimulatedNetwork,
	usage *sampler.Config) error {
	a := h.agent
	host := h.client.AddHost(client.HostConfig{ID: local.id, Name: local.name, Zone: a.config.Zone,
		DriverName: fake.Name, Usage: usage,
		Reserved: a.config.Client.Reserved.Resources(), Offer: a.config.Client.Offer, Simulated: network,
		Physical:   slices.Compact(slices.Sorted(slices.Values(append(a.physicalNetworks(), config.PublicNetwork)))),
		External:   a.externalVolumes(),
		Registered: sync.OnceFunc(func() { close(h.registered) })},
		func(*client.Host) driver.Driver { return h.driver })
	a.addStores(host, local.id, fake.Name)
	h.driver.Forward(host.Fingerprint, host.Event)
	return h.driver.Configure(ctx, &driver.Configuration{
		Settings: withDefaults(a.config.Plugin(fake.Name), map[string]any{"host": local.name, "vcpus": 256})})
}

// joinGossip makes each host a member.
func (s *simulator) joinGossip() (err error) {
	var members []gossip.Member
	for _, a := range s.agents {
		for _, h := range a.hosts {
			members = append(members, gossip.Member{Name: h.name, Tags: gossip.Tags{Role: "client",
				Region: a.config.Region, Zone: a.config.Zone, RPCAddr: a.rpcAddr, Version: version.Get().Version}})
		}
	}
	first := s.agents[0]
	bind, _, _ := net.SplitHostPort(first.config.Serf.Bind)
	if s.crowd, err = first.gossip.NewCrowd(bind, members, first.logger.Named("gossip")); err != nil {
		return err
	}
	return s.crowd.Join()
}

// leaveLimit is the time in which simulated hosts announce their end. The leases of the rest expire.
const leaveLimit = 10 * time.Second

// stop stops the parts that have started. The context of start must have ended.
func (s *simulator) stop() {
	deadline := time.Now().Add(leaveLimit)
	_ = eachAtOnce(context.Background(), s.hosts, func(h *simulatedHost, _ context.Context) error {
		h.client.Close(time.Now().Before(deadline))
		h.pool.Close()
		_ = h.driver.Close() // a journal has all changes already
		return nil
	})
	if s.crowd != nil {
		if err := s.crowd.Leave(); err != nil {
			s.agents[0].logger.Debug("cannot leave gossip", "error", err)
		}
		s.crowd.Close()
	}
	for _, a := range slices.Backward(s.agents) {
		a.stop()
	}
}

// derivedID returns the id of a simulated host.
func derivedID(space uuid.UUID, name string) structs.HostID {
	return structs.HostID(uuids.Derive(space, name))
}

package membership

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Config configures a Member.
type Config struct {
	Dir    Dir
	Region string
	Server bool
	// Auto is set if the cluster issues the certificates, each for Lifetime. Names are the additional
	// names in the certificate of a server.
	Auto     bool
	Lifetime time.Duration
	Names    []string
	// Renewed is called after the agent's certificate file was replaced.
	Renewed func() error
	// GossipKey is the configured key, or nil. A stored keyring replaces it.
	GossipKey []byte
	Logger    hclog.Logger
}

// Member keeps the files of one agent up to date. On a server it also admits other agents. Call
// Register, SetGossip and Run, in this order.
type Member struct {
	cfg       Config
	authority *authority      // nil on a client, and without Config.Auto
	server    *cluster.Server // nil on a client
	pool      *rpc.Pool
	self      string // RPC address
	gossip    atomic.Pointer[gossip.Pool]
	wake      chan struct{}
	rotating  sync.Mutex
	expiry    expiry
	periodMS  atomic.Int64 // from the last answer

	ringMu sync.Mutex // also held while the keyring is stored
	ring   keyring

	mu       sync.Mutex
	servers  []string // RPC addresses that a server has named
	answered string   // the server that answered last
	heard    []string // the result of Gossiped with Follow
	machines []string // the result of Machines with Follow

	olderRing keyring // from the last answer, if that was older than ring; only Run uses it
}

// New reads the agent's files. A server with Config.Auto gets a new certificate, because its names
// may have changed.
func New(cfg Config) (m *Member, err error) {
	m = &Member{cfg: cfg, wake: make(chan struct{}, 1),
		expiry: expiry{own: map[string]*watched{}, hosts: map[string]hostReport{}}}
	if cfg.GossipKey != nil {
		m.ring.Keys = [][]byte{slices.Clone(cfg.GossipKey)}
	}
	if err := errors.Join(readJSON(cfg.Dir.Keyring(), &m.ring), readJSON(cfg.Dir.servers(), &m.servers)); err != nil {
		return nil, err
	}
	if !cfg.Auto {
		return m, nil
	}
	if !cfg.Server {
		if m.ring.Keys == nil { // the file was lost: stay encrypted until a server sends the keys
			m.ring.Keys = [][]byte{newKey()}
		}
		return m, nil
	}
	if m.authority, err = loadAuthority(cfg.Dir); err != nil {
		return nil, err
	}
	if m.ring.Keys == nil {
		m.ring.Keys = [][]byte{m.authority.firstGossipKey()}
	}
	err = m.certifySelf()
	if _, missing := os.Stat(cfg.Dir.Cert()); secretfile.DiskFull(err) && missing == nil {
		cfg.Logger.Warn("keeping the previous certificate", "error", err)
		err = nil
	}
	return m, errors.Join(m.adopt(keyring{Version: max(m.ring.Version, 1), Keys: m.ring.Keys}), err)
}

// Register adds the RPC methods. self is the agent's RPC address; server is nil on a client.
func (m *Member) Register(r *rpc.Server, pool *rpc.Pool, self string, server *cluster.Server) {
	m.pool, m.self, m.server = pool, self, server
	rpc.Handle(r, "Keyring.Set", rpc.ServerOnly, m.rpcSetKeyring)
	if server == nil {
		return
	}
	rpc.Handle(r, "Keyring.Rotate", rpc.ServerOnly, m.rpcRotate)
	rpc.Handle(r, "Member.View", rpc.ServerOnly, m.rpcView)
	rpc.Handle(r, "Member.Sync", rpc.AnyAgent, m.rpcSync)
	rpc.Authorize(r, "Member.Sync", m.maySync)
	if m.authority != nil {
		rpc.HandleJoin(r, m.rpcJoin)
		rpc.Handle(r, "Member.CertifyMigration", rpc.AnyAgent, m.rpcCertifyMigration)
		cluster.AllowHost(server, "Member.CertifyMigration", func(r *migrationRequest) structs.HostID {
			return r.HostID
		})
	}
}

// SetGossip passes the pool that was started with GossipKey.
func (m *Member) SetGossip(g *gossip.Pool) error {
	m.gossip.Store(g)
	g.OnChange(func(changed []gossip.Member) {
		if slices.ContainsFunc(changed, func(x gossip.Member) bool { return x.Tags.IsServer() }) {
			select {
			case m.wake <- struct{}{}:
			default:
			}
		}
	})
	return m.adopt(keyring{})
}

// Run synchronizes with the servers after syncPeriod, or after syncPause if the last attempt has
// failed or a server has come or gone.
const syncPeriod, syncPause = 10 * time.Second, time.Second

// syncsPerSecond bounds the periodic calls of all hosts together. In a large cluster a server asks them
// for a longer period than syncPeriod, up to longestSyncPeriod.
const syncsPerSecond, longestSyncPeriod = 50, 5 * time.Minute

// period returns the time until the next synchronization. Long periods vary, so that hosts that have
// started together do not call together.
func (m *Member) period() time.Duration {
	asked := min(time.Duration(m.periodMS.Load())*time.Millisecond, longestSyncPeriod)
	if asked <= syncPeriod {
		return syncPeriod
	}
	return asked/2 + rand.N(asked)
}

// Poll makes the periodic calls of Run over another pool until ctx ends. It is for a simulated host that
// shares the files of m, so that servers have the same load as with an agent of its own.
func (m *Member) Poll(ctx context.Context, pool *rpc.Pool) {
	for wait.Sleep(ctx, m.period()) {
		if servers := pool.Rank(m.Servers()); len(servers) > 0 {
			if resp, err := call[syncResponse](ctx, pool, servers[0], "Member.Sync", &syncRequest{
				Expires: m.expiry.expires(CertRPC)}); err == nil {
				m.periodMS.Store(resp.PeriodMS)
			}
		}
	}
}

// Run keeps the files up to date until ctx ends.
func (m *Member) Run(ctx context.Context) {
	for logged := ""; ; {
		err := errors.Join(m.renewSelf(), m.sync(ctx))
		pause := m.period() - syncPause
		switch {
		case err == nil:
			logged = ""
		case errors.Is(err, errNoAnswer):
			pause = 0
		case err.Error() != logged:
			logged = err.Error()
			m.cfg.Logger.Warn("cannot update certificate, gossip keys or servers, retrying", "error", err)
		}
		m.expiry.warn(m.cfg.Logger, time.Now())
		if !wait.Sleep(ctx, syncPause) {
			return
		}
		select {
		case <-time.After(pause):
		case <-m.wake:
		case <-ctx.Done():
			return
		}
	}
}

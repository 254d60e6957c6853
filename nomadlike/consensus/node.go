// Package consensus runs this server's Raft node: the log, snapshots, elections and group commit.
// It applies committed entries with package fsm to a state.Store.
package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Config configures a Node.
type Config struct {
	ID      structs.ServerID
	DataDir string // the log and snapshots are in its "raft" directory; "" keeps them in memory
	Layer   raft.StreamLayer
	Store   *state.Store
	Logger  hclog.Logger
	// VerifyLeader checks the first leader of a node with an empty disk. It must be set.
	VerifyLeader VerifyFunc
	// RootKeyFile has the key that encrypts the files, and is created if needed; "" encrypts nothing.
	RootKeyFile string
	// OnRestore, if set, is called with the new index after a snapshot has replaced the state.
	OnRestore func(index uint64)
	// OnCheckpoint, if set, gets the state at each fsm.Checkpoint. It must not block.
	OnCheckpoint func(state.Reader)
	Tuning
}

// Tuning has the Raft settings that operators may change. Zero values select the defaults.
type Tuning struct {
	SnapshotThreshold uint64        // log entries between two snapshots; default: see growth.due
	SnapshotInterval  time.Duration // time between two checks of the threshold; default 2 minutes, or 5 s without one
	TrailingLogs      uint64        // entries kept after a snapshot for slow followers; default: see adaptTrailing
	Multiplier        int           // factor for election and heartbeat timeouts on slow machines; default 1
	LogStore          string        // StoreBolt or StoreWAL; default: the present one, or bolt
	SkipEntries       []string      // ids of entries that panic; the same on all servers
	Storage           Storage       // only for the simulator; default: files in Config.DataDir
}

// leaderTimeout is the silence after which followers give up on a leader. Raft checks it at random
// intervals of up to twice that time, so an election begins after 1.5 s at the latest.
const leaderTimeout = 500 * time.Millisecond

func (t Tuning) apply(rc *raft.Config) {
	rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout = leaderTimeout, leaderTimeout, leaderTimeout
	rc.SnapshotThreshold = cmp.Or(t.SnapshotThreshold, math.MaxUint64) // see scheduleSnapshots
	rc.SnapshotInterval = cmp.Or(t.SnapshotInterval, defaultInterval)
	rc.TrailingLogs = cmp.Or(t.TrailingLogs, defaultTrailing)
	if m := time.Duration(t.Multiplier); m > 1 {
		rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout = m*rc.HeartbeatTimeout, m*rc.ElectionTimeout,
			m*rc.LeaderLeaseTimeout
	}
}

// Node is one server of a Raft cluster. Its methods may be called concurrently.
type Node struct {
	raft      *raft.Raft
	store     *state.Store
	transport *edgeTransport
	logs      raft.LogStore
	files     io.Closer
	batch     *batcher
	terms     *termCheck
	verify    *verifier
	disk      *disk
	keys      *rootkey.Ring
	votes     *abstention
	id        structs.ServerID
	hasState  bool // see HasState
	dataDir   string
	closed    func() error // calls shutdown once

	logger   hclog.Logger
	skip     skipList
	trailing sync.Mutex // held while TrailingLogs is changed

	growth *growthMeter
	cancel context.CancelFunc // ends a snapshot and the loops
	loops  sync.WaitGroup
}

// stores are the parts of Raft's storage. closer closes all of them.
type stores struct {
	logs   raft.LogStore
	stable raft.StableStore
	snaps  raft.SnapshotStore
	closer io.Closer
	keys   *rootkey.Ring
}

// hasState reports whether the node belongs to a cluster. It first undoes an interrupted Bootstrap,
// which has written term 1 but no log. No election has that term.
func (st stores) hasState() (bool, error) {
	termKey := []byte("CurrentTerm")
	term, _ := st.stable.GetUint64(termKey) // HasExistingState reports the errors
	if last, err := st.logs.LastIndex(); err == nil && last == 0 && term == 1 {
		if err := st.stable.SetUint64(termKey, 0); err != nil {
			return false, err
		}
	}
	return raft.HasExistingState(st.logs, st.stable, st.snaps)
}

// New starts the node. With earlier state in its directory it rejoins its cluster. Otherwise it
// waits until Bootstrap is called here or another server adds it.
func New(cfg Config) (*Node, error) {
	m := newMachine(cfg)
	st, err := openStores(cfg, m.Restore)
	if err != nil {
		return nil, err
	}
	n, err := newNode(cfg, m, st)
	if err != nil {
		_ = st.closer.Close()
	}
	return n, err
}

// newNode starts the node on st. If it succeeds, Close closes the stores; otherwise the caller
// must.
func newNode(cfg Config, m *machine, st stores) (*Node, error) {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(cfg.ID)
	rc.Logger = &quietLogger{Logger: cfg.Logger.Named("raft")}
	rc.MaxAppendEntries = entriesPerMessage
	cfg.apply(rc)
	rc.NoLegacyTelemetry = true
	_, rc.NoSnapshotRestoreOnStart = st.snaps.(*fileSnapshots) // openStores has restored it
	n := &Node{id: cfg.ID, store: cfg.Store, logs: st.logs, files: st.closer, keys: st.keys,
		disk: newDisk(cfg.Logger.Named("raft")), logger: cfg.Logger, skip: cfg.SkipEntries}
	n.dataDir, n.closed = cfg.DataDir, sync.OnceValue(n.shutdown)
	if cfg.DataDir != "" && cfg.Storage == nil {
		n.disk.spare.Path = filepath.Join(cfg.DataDir, "raft", "spare")
	}
	var err error
	if n.hasState, err = st.hasState(); err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}
	if n.votes, err = newAbstention(st.stable, !n.hasState, rc.Logger); err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}
	// One RPC in flight disables pipelining. If a follower refuses an entry while the leader sends
	// the next one, the pipeline can deadlock (hashicorp/raft issue 612): the follower
	// gets heartbeats but no entries until the leader changes, and Close of the leader never
	// returns. Group commit makes up for the lost throughput, because the commands that arrive
	// during a round trip share the next entry.
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: cfg.Layer, MaxPool: 3, MaxRPCsInFlight: 1, Timeout: 10 * time.Second,
		Logger: cfg.Logger.Named("raft-net")})
	n.transport = newEdgeTransport(raft.ServerID(cfg.ID), n.votes, network)
	ctx, cancel := context.WithCancel(context.Background())
	n.growth, n.cancel = &m.growth, cancel
	m.pace = func(w io.Writer) io.Writer { return Paced(ctx, w) }
	n.raft, err = raft.NewRaft(rc, watchedMachine{m, n.disk}, watchedLogs{st.logs, n.disk},
		guardedStable{watchedStable{st.stable, n.disk}, n.votes}, st.snaps, n.transport)
	if err != nil {
		cancel()
		_ = n.transport.Close()
		return nil, fmt.Errorf("consensus: cannot start: %w", err)
	}
	go n.transport.relay(ctx, n.raft, st.logs, cfg.VerifyLeader)
	if cfg.SnapshotThreshold == 0 {
		n.loops.Go(func() { n.scheduleSnapshots(ctx, cfg.SnapshotInterval) })
	}
	if cfg.TrailingLogs == 0 {
		n.loops.Go(func() { every(ctx, scheduleTick, n.adaptTrailing) })
	}
	n.loops.Go(func() { n.disk.watch(ctx, slowWrite+rc.HeartbeatTimeout) })
	if n.disk.spare.Path != "" {
		n.loops.Go(func() { n.disk.probe(ctx, filepath.Join(cfg.DataDir, "raft")) })
	}
	n.batch = newBatcher(n.raft)
	n.terms = &termCheck{n.raft, n.transport, rc.LocalID, map[raft.Server]chan struct{}{}}
	n.verify = newVerifier(n.terms.majority)
	if peers, err := n.Peers(); err == nil && len(peers) == 1 && peers[0].ID == cfg.ID {
		n.transport.campaign() // no other leader can exist
	}
	return n, nil
}

// memoryLogs adds Close to the in-memory store.
type memoryLogs struct{ *raft.InmemStore }

func (memoryLogs) Close() error { return nil }

// openStores opens the storage below cfg.DataDir, or in memory. It passes the newest intact
// snapshot in the directory to load.
func openStores(cfg Config, load func(io.ReadCloser) error) (stores, error) {
	if s := cfg.Storage; s != nil {
		return stores{s, s, s, s, new(rootkey.Ring)}, nil
	}
	if cfg.DataDir == "" {
		m := memoryLogs{raft.NewInmemStore()}
		return stores{m, m, raft.NewInmemSnapshotStore(), m, new(rootkey.Ring)}, nil
	}
	dir := filepath.Join(cfg.DataDir, "raft")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return stores{}, fmt.Errorf("consensus: %w", err)
	}
	files := raftDir(dir)
	if err := files.guard(files.checkFile); err != nil {
		return stores{}, err
	}
	keys, err := files.loadKeys(cfg.RootKeyFile)
	if err != nil {
		return stores{}, err
	}
	path := files.log()
	// With the default list of free pages, each write takes time in proportion to the last compaction.
	bolt, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
		Timeout: 2 * time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}})
	if err != nil {
		return stores{}, fmt.Errorf("consensus: cannot open %s (is another agent using this data directory?): %w", path,
			err)
	}
	log := &logFiles{dir: files, bolt: bolt, logger: cfg.Logger.Named("raft")}
	var st stores
	if err := files.guard(func() (err error) { st, err = log.stores(cfg, keys, load); return err }); err != nil {
		_ = log.Close()
		return stores{}, err
	}
	return st, nil
}

// stores checks the log and the snapshots, and then converts the log if cfg wants another store.
func (f *logFiles) stores(cfg Config, keys *rootkey.Ring, load func(io.ReadCloser) error) (stores, error) {
	snaps, err := f.dir.openSnapshots(keys, cfg.Logger.Named("raft-snapshot"))
	if err != nil {
		return stores{}, fmt.Errorf("consensus: %w", err)
	}
	if err := f.open(); err != nil {
		return stores{}, err
	}
	logs := func() summedLogs {
		store, path := f.current()
		return summedLogs{steppedLogs{store}, f.dir, path, snaps, keys, f.logger}
	}
	if err := logs().checkHistory(snaps, load); err != nil {
		return stores{}, err
	}
	if err := f.use(cfg.LogStore); err != nil {
		return stores{}, err
	}
	cache, err := raft.NewLogCache(cachedLogs, logs())
	return stores{cache, f.bolt, snaps, f, keys}, err
}

// cachedLogs is the number of recent entries kept in memory for followers that are slightly behind.
// An entry can have 1 MiB, so the cache must be small.
const cachedLogs = 64

// HasState reports whether the node had a log or a snapshot when it started, which means that it
// already belongs to a cluster.
func (n *Node) HasState() bool { return n.hasState }

// Peer is one server of the Raft configuration.
type Peer struct {
	ID    structs.ServerID
	Addr  string
	Voter bool
}

// Bootstrap creates a new cluster with the given servers as voters. Only one of them may call it,
// after the others have called Consent. It does nothing if the node already belongs to a cluster.
func (n *Node) Bootstrap(peers []Peer) error {
	var c raft.Configuration
	for _, p := range peers {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
	}
	if !n.IsEmpty() {
		return nil
	}
	err := n.Consent()
	if err == nil {
		err = n.raft.BootstrapCluster(c).Error()
	}
	if err != nil {
		return fmt.Errorf("consensus: cannot bootstrap: %w", err)
	}
	n.transport.campaign()
	return nil
}

// IsEmpty reports whether the node has neither a log nor ever heard of a term.
func (n *Node) IsEmpty() bool { return n.raft.LastIndex() == 0 && n.Term() == 0 }

// Consent lets an empty node vote. The caller must know that the cluster is new.
func (n *Node) Consent() error { return n.votes.end() }

// Abstains reports whether the node started with an empty disk and has not caught up yet.
func (n *Node) Abstains() bool { return n.votes.active.Load() }

// Peers returns the servers of the cluster, from the latest Raft configuration that this node
// knows.
func (n *Node) Peers() ([]Peer, error) {
	f := n.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}
	var out []Peer
	for _, s := range f.Configuration().Servers {
		out = append(out, Peer{structs.ServerID(s.ID), string(s.Address), s.Suffrage == raft.Voter})
	}
	return out, nil
}

// AddServer adds a server without a vote, see PromoteServers. If the server is a peer already, only
// its address changes. Only the leader can do this.
func (n *Node) AddServer(id structs.ServerID, addr string) error {
	return wrap(n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, 10*time.Second).Error())
}

// RemoveServer removes a server from the cluster. Only the leader can do this.
func (n *Node) RemoveServer(id structs.ServerID) error {
	return wrap(n.raft.RemoveServer(raft.ServerID(id), 0, 10*time.Second).Error())
}

// TransferLeadership makes another server the leader. It fails if there is no other server.
func (n *Node) TransferLeadership() error { return wrap(n.raft.LeadershipTransfer().Error()) }

// Leader returns the id and the address of the leader as far as this server knows. Both are "" if
// there is none.
func (n *Node) Leader() (structs.ServerID, string) {
	addr, id := n.raft.LeaderWithID()
	if structs.ServerID(id) == n.id && n.transport.hasResigned(n.Term()) {
		return "", ""
	}
	return structs.ServerID(id), string(addr)
}

// IsLeader reports whether this server considers itself the leader. Another server may have taken
// over since; use Verify to rule that out.
func (n *Node) IsLeader() bool {
	return n.raft.State() == raft.Leader && !n.transport.hasResigned(n.Term())
}

// Term returns the current Raft term. A term has at most one leader.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// LeaderCh returns a channel that receives true when this server becomes the leader and false when
// it no longer is.
func (n *Node) LeaderCh() <-chan bool { return n.raft.LeaderCh() }

// Barrier waits until this server has applied all entries that are committed now.
func (n *Node) Barrier(timeout time.Duration) error { return wrap(n.raft.Barrier(timeout).Error()) }

// Verify returns nil if a majority of the servers confirms that this server is the leader.
func (n *Node) Verify(ctx context.Context) error {
	if n.terms.alone() {
		return nil
	}
	return n.verify.verify(ctx)
}

// Snapshot writes a snapshot now. It does nothing if the last one is up to date.
func (n *Node) Snapshot() error {
	if err := n.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return wrap(err)
	}
	return nil
}

// Stats returns Raft's own statistics.
func (n *Node) Stats() map[string]string { return n.raft.Stats() }

// CommitIndex returns the highest log index that this server knows to be committed.
func (n *Node) CommitIndex() uint64 {
	return n.raft.CommitIndex() + state.IndexOffset(n.store.Snapshot())
}

// LastCommandIndex returns the index of the newest command that this server knows to be committed. A
// caller can wait for the state to reach it. That is not so with CommitIndex, which may name one of
// Raft's own entries.
func (n *Node) LastCommandIndex() uint64 {
	r := n.store.Snapshot()
	offset := state.IndexOffset(r)
	for i := n.raft.CommitIndex(); i+offset > r.Index() && i > 0; i-- {
		var entry raft.Log
		if err := n.logs.GetLog(i, &entry); err != nil { // only applied entries are removed
			break
		}
		if entry.Type == raft.LogCommand {
			return i + offset
		}
	}
	return max(r.Index(), n.store.Index())
}

// LastContact returns the time of the last message from the leader. It is only meaningful on
// followers.
func (n *Node) LastContact() time.Time { return n.raft.LastContact() }

// Close stops the node, and closes its files and Config.Layer.
func (n *Node) Close() error { return n.closed() }

func (n *Node) shutdown() error {
	n.cancel()
	down := n.raft.Shutdown()
	n.transport.stop()
	n.disk.close()
	_ = n.transport.Close() // breaks requests to unreachable servers, which Raft would wait for
	err := down.Error()     // returns when all pending entries have failed, so that the batcher can stop
	n.loops.Wait()
	n.batch.stop()
	n.verify.stop()
	return errors.Join(wrap(err), n.files.Close())
}

// wrap converts an error of Raft into a structs.Error with the right kind.
func wrap(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return structs.Errorf(structs.KindNotLeader, "this server is not the leader")
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return structs.Errorf(structs.KindUnavailable,
			"the leader changed during the request; the change may have been applied")
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return structs.Errorf(structs.KindUnavailable, "the leader is overloaded, nothing was changed: try again")
	}
	var typed *structs.Error
	if errors.As(err, &typed) {
		return err
	}
	return structs.Errorf(structs.KindInternal, "consensus: %w", err)
}

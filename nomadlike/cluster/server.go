// Package cluster combines the state, Raft, RPC, gossip, the broker and the scheduler into a
// server, and runs the duties of the leader. Server implements nomadlike.Core.
package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/distribution"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/broker"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/viewfeed"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Config configures a server.
type Config struct {
	ID     structs.ServerID
	Name   string
	Region string
	// AWSRegion is the region that guests read in the EC2 layout of their metadata.
	AWSRegion string
	// DataDir has Raft's log and snapshots, and the images. If "", Raft keeps its data in memory,
	// which is for tests.
	DataDir string
	// RootKeyFile has the key that encrypts the log and the snapshots; "" encrypts nothing.
	RootKeyFile string
	// BootstrapExpect is the number of servers that found a new cluster. With 1, this server founds
	// a cluster alone; with 0, it only joins an existing one.
	BootstrapExpect int
	// MemberFile, if set, is created when the server belongs to a cluster. While it exists, the server
	// founds no other one, even without its Raft data.
	MemberFile string
	// DeadServerAfter is the absence after which the leader removes a server from Raft; 0 is never.
	DeadServerAfter time.Duration
	// Advertise is the address at which other agents reach this server's RPC listener.
	Advertise string
	// LeaseTTL is the length of a host's lease. The host is down a third of it later.
	LeaseTTL time.Duration
	// TokenTTL is the lifetime of a token. A token key is kept for at least this time after it was
	// last used to sign.
	TokenTTL time.Duration
	// Workers is the number of scheduler workers on this server; 0 is 1.
	Workers int
	// TaskLease is the duration of a server's claim on a task without a renewal; 0 is 15 s. It must
	// be the same on all servers.
	TaskLease time.Duration
	// KeepFinished is the time for which the records of finished operations and deleted instances
	// are kept.
	KeepFinished time.Duration
	// ReclaimAfter is the time after which soft-deleted instances are deleted permanently; 0
	// disables this.
	ReclaimAfter time.Duration
	// OffloadAfter is the time after which a shelved instance is removed from its host. 0 and
	// negative values disable this: an immediate offload is part of the shelve operation.
	OffloadAfter time.Duration
	// ConfirmResizeAfter and UnrescueAfter are the times after which the leader confirms a resize and
	// ends a rescue; 0 disables this.
	ConfirmResizeAfter, UnrescueAfter time.Duration
	// VolumeUsageInterval is how often the leader records the traffic of volumes; 0 is never.
	VolumeUsageInterval time.Duration
	// KeepDeleted, if set, returns a time. Instances that were deleted after it are kept even if
	// KeepFinished has passed.
	KeepDeleted func(r state.Reader, now structs.Time) structs.Time
	// HeartbeatInterval is the interval of the clients' heartbeats; 0 is a third of LeaseTTL.
	HeartbeatInterval time.Duration
	// MaxHeartbeats is the number of heartbeats per second above which the leader lengthens
	// HeartbeatInterval and LeaseTTL; 0 is no limit.
	MaxHeartbeats int
	// ImageCopies is the number of servers that store each image; 0 is all.
	ImageCopies int
	// ImageVerify is the interval at which a server verifies the hashes of its images; 0 is never.
	ImageVerify time.Duration
	// ImageSource opens an image whose data is not on the servers but in another store. It may be
	// nil.
	ImageSource func(ctx context.Context, i *images.Image) (r io.ReadCloser, size int64, err error)
	// ImageSink uploads an image that a host created to the external Image service. It returns nil
	// if that service already has the data. It may be nil if no external service is configured.
	ImageSink func(ctx context.Context, i *images.Image, format string, sums nomadlike.BlobSums, r io.ReadSeeker) error
	// CheckImage returns an error unless the external Image service has an image. It is nil without such a service.
	CheckImage func(ctx context.Context, id structs.ImageID) error
	// BackupSink is that of distribution.Config.
	BackupSink func(ctx context.Context, sums nomadlike.BlobSums) (stores []string, err error)
	// ObjectCopies, if set, says whether this server has its share of the objects. It counts as that of the images.
	ObjectCopies func() structs.ImageCopies
	// Expiring, if set, returns the certificates that this server knows to expire soon.
	Expiring func() []structs.ExpiringCertificate
	// BindPorts connects the ports of an instance to a host in an external Network service, and
	// returns the interfaces. It is nil if this cluster has the networks.
	BindPorts func(ctx context.Context, core nomadlike.Core, ins *instances.Instance, host *instances.Host,
		req *instances.BindPortsRequest) ([]instances.Interface, error)
	// ConnectVolume answers Volume.Connect for an external Block Storage service. It is nil if this
	// cluster has the volumes.
	ConnectVolume func(ctx context.Context, core nomadlike.Core,
		req *volumes.ExternalConnectRequest) (*volumes.ConnectionInfo, error)
	// ManualEvacuation keeps the leader from evacuating any instance by itself.
	ManualEvacuation bool
	// Fences has the fence agents of hosts.
	Fences fence.Devices
	// WallClock is the clock that the server's clock.Guard reads; nil is time.Now.
	WallClock func() time.Time
	// Duties are additional jobs of the leader. They start after its own.
	Duties []Duty
	Raft   consensus.Tuning
	Logger hclog.Logger
}

// Server is a server of the cluster and a Raft peer.
type Server struct {
	cfg    Config
	logger hclog.Logger
	store  *state.Store
	events *event.Broker
	grown  grownHistories
	rpc    *rpc.Server
	pool   *rpc.Pool
	node   *consensus.Node
	gossip *gossip.Pool // nil until Start
	blobs  *distribution.Store
	reads  *nomadlike.Combined[uint64]
	// secondLooks is like reads, for the callers of Newer. It limits their requests to the leader
	// to one per secondLookPause.
	secondLooks *nomadlike.Combined[uint64]
	leaderless  retriers // the reads that wait for a leader
	turns       turns
	viewStreams hostStreams // of Network.Watch

	broker         *broker.Broker
	plans          broker.PlanQueue
	leases         leases
	renewals       renewals
	reports        beatReports
	feed           *viewfeed.Feed
	work           *workFeed
	volumes        *volumeFeed
	followsGivenUp atomic.Int64 // for the metrics
	duties         duty.Runner
	signals        dutySignals
	// withoutDuties takes functions to run while the duties are stopped; see monitorLeadership.
	withoutDuties chan func()
	// repeats keeps a restore from coming between the check of a repeatable command and its log entry.
	// Such a command takes one unit, and a restore takes all.
	repeats *semaphore.Weighted

	consent consent
	started atomic.Bool // gossip is set
	synced  atomic.Bool // see Synced
	current atomic.Bool // the last read has succeeded
	stalls  stalls

	tooFewDisks   atomic.Bool // see watchPeers
	tooLittleRoom atomic.Bool // see watchPeers
	clock         *clock.Guard

	usedFormat       atomic.Uint32 // see format
	oldClusterLogged sync.Once     // see requireClusterFormat

	identities identityLease
	checks     stateChecks

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// peersMu is held while the leader checks and changes Raft's configuration, so that the result
	// of the checks is still valid when the change is made.
	peersMu sync.Mutex

	mu         sync.Mutex  // guards leadership
	leadership *leadership // last established leadership; see established

	unreachedTerm atomic.Uint64 // see probeLeader
}

// NewServer starts Raft with the data in DataDir and registers the server's RPC methods with r. The
// caller must then start r and gossip, and call Start.
func NewServer(cfg Config, r *rpc.Server, pool *rpc.Pool) (*Server, error) {
	s := &Server{cfg: cfg, logger: cfg.Logger.Named("server"), store: state.NewStore(),
		events: event.NewBroker(nomadlike.EventConfig()), rpc: r, pool: pool, withoutDuties: make(chan func())}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.duties = duty.Runner{Logger: s.logger, PassPanics: cfg.Raft.Storage != nil}
	s.clock = newClock(cfg)
	s.repeats = semaphore.NewWeighted(allRepeats)
	s.checks.pending = make(chan state.Reader, 1)
	s.identities.granted = map[string]time.Time{}
	s.leases.init(withMargin(cfg.LeaseTTL))
	s.leases.bound(cfg.MaxHeartbeats, time.Duration(s.beatMS())*time.Millisecond)
	s.broker = broker.New(broker.Config{Fail: s.evaluationFailed})
	s.store.OnCommit(s.formatCommitted)
	s.store.OnCommit(s.events.Publish)
	s.store.OnCommit(s.enqueueCommitted)
	s.store.OnCommit(s.leaseCommitted)
	s.feed = viewfeed.New(s.store)
	s.work = newWorkFeed(s.store)
	s.volumes = &volumeFeed{streams: map[structs.HostID][]*volumeStream{}}
	s.store.OnCommit(s.volumes.committed)
	s.store.OnCommit(s.gatewaysCommitted)
	s.store.OnCommit(s.grown.committed)
	var err error
	if s.blobs, err = distribution.New(distribution.Config{ID: cfg.ID, Advertise: cfg.Advertise, DataDir: cfg.DataDir,
		Pool: pool, Logger: cfg.Logger, Copies: cfg.ImageCopies, Verify: cfg.ImageVerify, Source: cfg.ImageSource,
		Sink: cfg.ImageSink, BackupSink: cfg.BackupSink}, s); err != nil {
		return nil, err
	}
	addr, err := net.ResolveTCPAddr("tcp", cfg.Advertise)
	if err != nil {
		return nil, fmt.Errorf("cluster: advertised RPC address: %w", err)
	}
	s.node, err = consensus.New(consensus.Config{ID: cfg.ID, DataDir: cfg.DataDir, Layer: r.RaftLayer(pool, addr),
		Store: s.store, RootKeyFile: cfg.RootKeyFile, VerifyLeader: s.verifyLeader,
		Logger: cfg.Logger, Tuning: cfg.Raft, OnRestore: s.restored, OnCheckpoint: s.checks.add})
	if err != nil {
		return nil, err
	}
	s.turns = newTurns()
	s.renewals.head = make(chan struct{}, 1)
	s.reads = nomadlike.NewCombined(0, s.askReadIndex)
	s.secondLooks = nomadlike.NewCombined(secondLookPause, s.askReadIndex)
	s.registerRPC()
	if cfg.Raft.Storage == nil { // in the simulator, the state of Go's runtime must not decide anything
		r.PreferServers(func() bool { id, _ := s.node.Leader(); return id == "" })
	}
	return s, nil
}

// restored is called after a snapshot has replaced the state. It was not announced as changes.
func (s *Server) restored(index uint64) {
	s.setFormat(settings.GetClusterSettings(s.Stale()).Format)
	s.events.Restored(index)
	s.feed.Restored()
	s.work.restored()
	s.volumes.restored()
}

// Start starts the server's goroutines. The RPC server must be serving, or begin to after AwaitReplay.
func (s *Server) Start(g *gossip.Pool) {
	s.gossip = g
	s.started.Store(true)
	g.OnChange(s.membersChanged)
	s.goRun(s.monitorLeadership)
	s.goRun(s.blobs.Run)
	s.goRun(s.events.Run)
	s.goRun(s.bootstrapLoop)
	s.goRun(s.watchProgress)
	s.goRun(s.probeLeader)
	s.goRun(s.watchPeers)
	s.goRun(s.runStateChecks)
	s.goDuty("clock", s.recordClock)
	if len(s.cfg.Raft.SkipEntries) > 0 {
		s.goDuty("skipped-entries", s.dropSkipped)
	}
	s.goDuty("tasks", func(ctx context.Context) { s.taskWorker().Run(ctx, s, s.cfg.ID) })
	for n := range max(1, s.cfg.Workers) {
		s.goDuty("scheduler", func(ctx context.Context) { s.runWorker(ctx, n) })
	}
}

// goDuty is goRun for work that starts again after a panic.
func (s *Server) goDuty(name string, run func(context.Context)) {
	s.goRun(func(ctx context.Context) { duty.Supervise(s.duties.ForServer(ctx, name), run) })
}

func (s *Server) goRun(f func(context.Context)) {
	s.wg.Add(1)
	go func() {
		defer s.wg.Done()
		f(s.ctx)
	}()
}

// HasState reports whether DataDir had Raft state when the server started.
func (s *Server) HasState() bool { return s.node.HasState() }

// Close stops the server, which remains a Raft peer. With leave, a leader first transfers its
// leadership, so that the cluster does not have to wait for an election.
func (s *Server) Close(leave bool) error {
	if leave {
		s.transferLeadership()
	}
	s.cancel()
	s.wg.Wait()
	s.reads.Stop()
	s.secondLooks.Stop()
	return s.node.Close()
}

func (s *Server) transferLeadership() {
	peers, err := s.Peers()
	if err != nil || len(peers) < 2 {
		return
	}
	if s.node.IsLeader() {
		if err := s.node.TransferLeadership(); err != nil {
			s.logger.Warn("leadership not transferred before shutdown", "error", err)
		}
	}
}

const (
	// proposeTimeout and readTimeout limit proposals and reads. They are long enough for an
	// election.
	proposeTimeout = 15 * time.Second
	readTimeout    = 10 * time.Second
	// secondLookPause is the minimum time between two requests of Newer to the leader.
	// secondLookTimeout is how long a caller of Newer waits for the leader.
	secondLookPause   = 50 * time.Millisecond
	secondLookTimeout = time.Second
)

// duringTerm returns the context for a call to the leader. It ends when an election has begun. A
// timeout would repeat the requests to a slow leader, and wait needlessly for a dead one.
func (s *Server) duringTerm(parent context.Context) (context.Context, context.CancelFunc) {
	const interval = 100 * time.Millisecond
	ctx, cancel := context.WithCancel(parent)
	term := s.node.Term()
	var check func()
	check = func() {
		if s.node.Term() != term {
			cancel()
		} else if ctx.Err() == nil {
			time.AfterFunc(interval, check)
		}
	}
	time.AfterFunc(interval, check)
	return ctx, cancel
}

// noLeader replaces an error of KindNotLeader, which is internal, with KindUnavailable and a
// message for users.
func (s *Server) noLeader(err error) error {
	if structs.IsKind(err, structs.KindNotLeader) {
		if disk := s.node.DiskError(); disk != nil {
			return structs.Errorf(structs.KindUnavailable,
				"the cluster has no leader at the moment, and server %s cannot become the leader because it cannot "+
					"write to its disk: %w", s.cfg.Name, disk)
		}
		return structs.Errorf(structs.KindUnavailable,
			"the cluster has no leader at the moment, or this server cannot reach it: nothing was done, try again")
	}
	return err
}

// Read returns a linearizable view of the state: it includes all writes that were acknowledged
// before the call. It requests the read index from the leader, waits until this server has applied
// the log up to it, and returns the local state. Concurrent reads share one request.
// Within a nomadlike.ReadScope, later calls skip the leader until the scope has a write.
func (s *Server) Read(ctx context.Context) (state.Reader, error) {
	if s.checks.diverged.Load() {
		return nil, errDiverged
	}
	if b := fsm.BatchOf(ctx); b != nil {
		return b.State(), nil
	}
	scope := nomadlike.ReadScopeOf(ctx)
	if scope.Current() {
		return s.store.Snapshot(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		asked := time.Now()
		ask := s.reads.Ask
		if s.node.IsLeader() { // Verify combines the leader's reads
			ask = s.readIndex
		}
		index, err := ask(ctx)
		if err == nil {
			if err := s.store.Wait(ctx, index); err != nil {
				return nil, structs.Errorf(structs.KindUnavailable,
					"this server is behind the leader and did not catch up in time")
			}
			err = s.requireClusterFormat(s.Stale())
		}
		if err == nil {
			s.synced.Store(true)
			s.current.Store(true)
			s.identities.renew(asked)
			scope.RecordRead()
			return s.store.Snapshot(), nil
		}
		if s.ctx.Err() != nil || !s.leaderless.pause(ctx, attempt) {
			return nil, s.noLeader(err)
		}
	}
}

// askReadIndex returns the leader's read index. All reads that began before the call can share the
// result.
func (s *Server) askReadIndex(ctx context.Context) (uint64, error) {
	if s.node.IsLeader() {
		return s.readIndex(ctx)
	}
	_, addr := s.node.Leader()
	if addr == "" || addr == s.cfg.Advertise {
		return 0, structs.Errorf(structs.KindNotLeader, "there is no leader now")
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	ctx, stop := s.duringTerm(ctx)
	defer stop()
	r, err := rpc.Call[structs.ReadIndexResponse](ctx, s.pool, addr, "Raft.ReadIndex",
		&structs.ReadIndexRequest{From: s.cfg.Advertise})
	if err != nil {
		return 0, err
	}
	return r.Index, nil
}

// readIndex is the leader's part of Read. The index must be read before the leadership is verified.
// The verification then proves that no other leader had committed anything newer. The index is that
// of the last committed command, not of the last applied one: a follower can apply a write before the
// leader does, and show it to a reader.
func (s *Server) readIndex(ctx context.Context) (uint64, error) {
	l := s.established()
	if l == nil {
		return 0, structs.Errorf(structs.KindNotLeader, "the leader is not ready yet")
	}
	index := s.node.LastCommandIndex()
	if err := s.node.Verify(ctx); err != nil {
		return 0, err
	}
	if s.node.Term() != l.term { // another leader may have acknowledged writes in between
		return 0, structs.Errorf(structs.KindNotLeader, "the leadership changed during the read")
	}
	return index, nil
}

// leadership is a period in which this server is the leader. It begins after the barrier, when all
// duties are running. Before that, the server does not answer linearizable reads.
type leadership struct {
	ctx   context.Context // ends when the server learns that it has lost the leadership
	term  uint64
	began time.Time
}

// established returns the present leadership, or nil if this server is not the leader as far as it
// knows. It also compares the term, because the server may have lost and regained the leadership
// before ctx ends.
func (s *Server) established() *leadership {
	s.mu.Lock()
	l := s.leadership
	s.mu.Unlock()
	if l == nil || l.ctx.Err() != nil || s.node.Term() != l.term {
		return nil
	}
	return l
}

func (s *Server) isEstablished() bool { return s.established() != nil }

// Stale returns the present state of this server, which may lag behind the leader's.
func (s *Server) Stale() state.Reader { return s.store.Snapshot() }

// Newer returns a state with all acknowledged writes and true, if st does not have all of them.
// Otherwise, or if the leader does not answer in time, it returns st and false. The leader uses its
// own state without asking its followers.
func (s *Server) Newer(ctx context.Context, st state.Reader) (state.Reader, bool) {
	if s.isEstablished() {
		r := s.store.Snapshot()
		return r, r.Index() > st.Index()
	}
	ctx, cancel := context.WithTimeout(ctx, secondLookTimeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		index, err := s.secondLooks.Ask(ctx)
		if err == nil {
			if index <= st.Index() || s.store.Wait(ctx, index) != nil {
				return st, false
			}
			return s.store.Snapshot(), true
		}
		if s.ctx.Err() != nil || !pause(ctx, attempt) {
			return st, false
		}
	}
}

// Events returns the change stream.
func (s *Server) Events() *event.Broker { return s.events }

// Blobs returns the store for the data of images.
func (s *Server) Blobs() nomadlike.Blobs { return s.blobs }

// Join joins the gossip pool of the agents at addrs. It returns how many of them it could reach.
func (s *Server) Join(addrs []string) (int, error) { return s.gossip.Join(addrs) }

// Cluster returns the status of the cluster as this server knows it.
func (s *Server) Cluster() nomadlike.ClusterInfo {
	id, addr := s.node.Leader()
	info := nomadlike.ClusterInfo{ServerID: s.cfg.ID, Region: s.cfg.Region, LeaderID: id, LeaderAddr: addr,
		IsLeader:     s.node.IsLeader(),
		AppliedIndex: s.store.Index(), CommitIndex: s.node.CommitIndex(), Stats: s.node.Stats(),
		Duties: s.duties.Status()}
	if at := s.node.LastContact(); !info.IsLeader && !at.IsZero() {
		info.LastContactMS = time.Since(at).Milliseconds()
	}
	info.Peers = s.AllPeers()
	return info
}

// Members returns the servers and clients in the gossip pool, including failed ones.
func (s *Server) Members() (all []nomadlike.Member) {
	for _, m := range s.gossip.Members() {
		all = append(all, nomadlike.Member{Name: m.Name, Addr: m.Addr, Role: m.Tags.Role,
			Status: m.Status, Tags: map[string]string{
				"id": m.Tags.ID, "region": m.Tags.Region, "zone": m.Tags.Zone, "rpc": m.Tags.RPCAddr,
				"http": m.Tags.HTTPAddr, "version": m.Tags.Version}})
	}
	return all
}

// ID returns the id of this server.
func (s *Server) ID() structs.ServerID { return s.cfg.ID }

// Peers returns the Raft peers that have a vote.
func (s *Server) Peers() ([]consensus.Peer, error) {
	peers, err := s.node.Peers()
	return slices.DeleteFunc(peers, func(p consensus.Peer) bool { return !p.Voter }), err
}

// PeerAddrs returns the RPC addresses of all Raft peers. It is empty until this server is in a cluster.
func (s *Server) PeerAddrs() (addrs []string) {
	for _, p := range s.AllPeers() {
		addrs = append(addrs, p.Addr)
	}
	return addrs
}

// OtherServers returns the RPC addresses of the other servers in the region that are alive.
func (s *Server) OtherServers() []string {
	var addrs []string
	for _, m := range s.gossip.Servers() {
		if m.Tags.ID != string(s.cfg.ID) && m.Tags.Region == s.cfg.Region {
			addrs = append(addrs, m.Tags.RPCAddr)
		}
	}
	return addrs
}

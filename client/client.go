// Package client is the agent of a compute host. It keeps the host's lease, receives its work from
// the cluster, and executes it with a runner and a hypervisor driver. One agent can run many
// simulated hosts, each with its own identity, lease and driver.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/configdrive"
	"github.com/kilonova-cloud/kilonova/client/console"
	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/client/program"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/client/sampler"
	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Config configures a Client.
type Config struct {
	RPC  *rpc.Server // New registers the client's methods here, before Serve is called
	Pool *rpc.Pool
	// Servers returns the RPC addresses of the servers that are alive. Pool.Rank chooses among them.
	Servers func() []string
	// Gossiped, if set, returns those that gossip considers alive. Servers may have more.
	Gossiped func() []string
	// CheckServers, if set, returns an error while hosts must not register with the servers.
	CheckServers func() error
	// Advertise is this agent's RPC address.
	Advertise string
	Version   string
	Images    runner.ImageSource
	// Upload uploads the file at path as the data of an image that a host created. Scratch is the
	// directory for such files.
	Upload  func(ctx context.Context, req blobstream.BlobWriteRequest, path string) error
	Scratch string
	// Clock guards the removal of old files; nil is one that remembers nothing of earlier processes.
	Clock *clock.Guard
	// HardwareNotes is the directory in which hosts note the hardware of their guests; "" is none.
	HardwareNotes string
	// ConfigDrives is the directory for config drives. "" is for simulated hosts, which need none.
	ConfigDrives      string
	ConfigDriveFormat configdrive.Format    // "" is ISO 9660
	VendorData        *guesthttp.VendorData // for config drives; may be nil
	// ConfigDriveInterfaces adds guestdata.Guest.NetworkConfig to config drives.
	ConfigDriveInterfaces bool
	// Outputs is the directory for the output of jobs' commands. It is set with ConfigDrives.
	Outputs string
	// VeNCrypt, if set, is required of VNC consoles on TCP ports. See console.Dialer.
	VeNCrypt func() (*tls.Config, error)
	// TrustPeers is runner.Config.TrustPeers.
	TrustPeers func(context.Context)
	// SecretKey decrypts the passwords in operations.
	SecretKey nomadlike.SecretKey
	// OpenImage opens an image in the local cache, so that other hosts can read it. It returns
	// KindNotFound if the cache does not have the image. If OpenImage is nil, this agent does not
	// send images.
	OpenImage func(sha512 string) (r io.ReadSeekCloser, size int64, err error)
	// Prune removes images from the cache that were not used for a long time. inUse has the hashes
	// of the images that must stay, because instances or disks on these hosts need them.
	Prune func(inUse map[string]bool) error
	// Metrics measures the CPU usage of this machine; nil disables the metrics. MetricsEvery is the
	// interval, by default one minute, as in Nova's resource tracker. Each measurement changes the
	// replicated state, so the interval should not be short.
	Metrics      func(now time.Time) (*instances.HostMetrics, error)
	MetricsEvery time.Duration
	// ReconcileEvery is the interval of reconciliations; 0 is ten minutes.
	ReconcileEvery time.Duration
	Logger         hclog.Logger
}

// HostConfig configures one host of the client.
type HostConfig struct {
	ID        structs.HostID
	IDFile    string // file that ID was read from; named in errors
	LeaseFile string // hands the lease to the next agent; "" for none
	// BootFile records the boot of the machine in which its guests were last seen; "" for none. After
	// another boot, the guests of active instances are started again if ResumeGuests is set.
	BootFile     string
	ResumeGuests bool
	Name         string
	Zone         string
	DriverName   string
	Reserved     instances.Resources
	Offer        hardware.Offer // processors and devices for guests
	MaxBuilds    int
	// Physical has the physical networks that a simulated host reports, sorted.
	Physical []string
	External ExternalVolumes
	// Simulated, if set, gives a host without a network agent a stream of its networks.
	Simulated *SimulatedNetwork
	// FakeChecks makes a host without a network agent answer the checks of jobs. Simulated includes that.
	FakeChecks bool
	// GuestDir, if set, has a note for each guest with the name, owner and flavor of its instance.
	GuestDir string
	// Usage, if set, makes the host measure itself and its guests.
	Usage *sampler.Config
	// Registered, if set, is called after each registration.
	Registered func()
}

// Client is the agent of one or more compute hosts.
type Client struct {
	cfg     Config
	logger  hclog.Logger
	session string // random for each process; a new one starts a new epoch of each host
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu    sync.Mutex
	hosts map[structs.HostID]*Host
	beat  time.Duration // interval of the heartbeats

	beatChanged chan struct{}
	unanswered  atomic.Bool // the last heartbeat has failed
	parent      *Client     // see Separate
	separate    sync.Map    // the hosts of the clients from Separate, by id
	consoles    console.Dialer

	fetched    chan string   // SHA-512 of fetched images to report to the servers
	imageReads chan struct{} // one element for each host that is reading an image
}

// New returns a client and registers its RPC methods. session must be a new random string for each
// process.
func New(cfg Config, session string) *Client {
	c := newClient(cfg, session)
	rpc.Handle(cfg.RPC, "Client.ConsoleOutput", rpc.ServerOnly, c.consoleOutput)
	c.registerHostCalls()
	return c
}

// Separate returns a client with its own connections and heartbeats, for a simulated host. c answers the
// calls to its hosts. The new client shares the image cache of c, and neither announces nor prunes images.
func (c *Client) Separate(pool *rpc.Pool) *Client {
	cfg := c.cfg
	cfg.Pool, cfg.OpenImage, cfg.Prune = pool, nil, nil
	s := newClient(cfg, c.session)
	s.parent = c
	return s
}

func newClient(cfg Config, session string) *Client {
	c := &Client{cfg: cfg, logger: cfg.Logger.Named("client"), session: session, hosts: map[structs.HostID]*Host{},
		beat: time.Second, beatChanged: make(chan struct{}, 1),
		fetched: make(chan string, 64), imageReads: make(chan struct{}, imageReaders)}
	c.consoles.VeNCrypt = cfg.VeNCrypt
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// AddHost adds a host with the driver that open returns. open must connect the driver's callbacks
// to the methods Fingerprint, Event and Restarted of the Host, which may be called at once. After
// Start, the host registers with the first fingerprint.
func (c *Client) AddHost(cfg HostConfig, open func(h *Host) driver.Driver) *Host {
	h := newHost(c, cfg)
	h.programs = program.New(h, c.cfg.Outputs, c.logger)
	h.setDriver(open(h))
	if cfg.Usage != nil {
		h.sampler = sampler.New(*cfg.Usage, h.driver, c.logger.With("host", cfg.Name))
	}
	c.mu.Lock()
	c.hosts[cfg.ID] = h
	c.mu.Unlock()
	if c.parent != nil {
		c.parent.separate.Store(cfg.ID, h)
	}
	return h
}

// Reserve changes the resources that each host keeps for itself, and reports the change to the
// cluster.
func (c *Client) Reserve(r instances.Resources) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.hosts {
		h.reserve(r)
	}
}

func (c *Client) allHosts() []*Host {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.hosts))
}

// Start starts the heartbeats and the loops of all hosts.
func (c *Client) Start() {
	for _, h := range c.allHosts() {
		c.goRun(h.ctx, h.run)
		c.goRun(h.ctx, h.reconcileLoop)
		c.goRun(h.ctx, h.reportLoop)
		c.goRun(c.ctx, h.leaseLoop)
		if h.sampler != nil {
			c.goRun(h.ctx, h.sampler.Run)
		}
	}
	c.cfg.Pool.SetPatience(c.patience)
	c.goRun(c.ctx, c.heartbeats)
	c.goRun(c.ctx, c.rebalanceLoop)
	if c.cfg.OpenImage != nil {
		c.goRun(c.ctx, c.announceFetched)
	}
	if c.cfg.Prune != nil {
		c.cfg.Clock = cmp.Or(c.cfg.Clock, clock.New(nil, ""))
		c.goRun(c.ctx, c.recordClock)
		c.goRun(c.ctx, c.pruneLoop)
	}
}

// prunePeriod is the interval between two cleanups of the image cache.
const prunePeriod = 30 * time.Minute

// PruneAge is the age at which unused images and scratch files are removed: Nova's
// remove_unused_original_minimum_age_seconds.
const PruneAge = 24 * time.Hour

// recordClock keeps the file with which the next start checks the clock.
func (c *Client) recordClock(ctx context.Context) {
	for running := true; running; running = wait.Sleep(ctx, time.Minute) {
		_ = c.cfg.Clock.Record() // without the file, the next start trusts the clock
	}
}

// pruneLoop removes unused images from the cache. It waits until all hosts have received their
// instances from the cluster, because any image may be in use before.
func (c *Client) pruneLoop(ctx context.Context) {
	for wait.Sleep(ctx, prunePeriod) {
		now, ok := c.cfg.Clock.TrustedFor(PruneAge)
		if !ok {
			continue
		}
		inUse, err := c.imagesInUse(ctx)
		if err != nil {
			c.logger.Warn("cannot list the images in use, image cache not pruned", "error",
				err)
			continue
		}
		if inUse == nil {
			continue
		}
		if err := runner.SweepScratch(c.cfg.Scratch, now); err != nil {
			c.logger.Warn("cannot remove files of earlier operations, retrying later", "dir", c.cfg.Scratch,
				"error", err)
		}
		if err := c.cfg.Prune(inUse); err != nil {
			c.logger.Warn("cannot prune the image cache, retrying later", "error", err)
		}
	}
}

// imagesInUse returns the hashes of the images that must stay in the cache: those of the cluster's
// instances on these hosts, and those that disks on the hosts are overlays of, because there may be
// guests that the cluster does not know. It returns nil before the first reconciliation of all
// hosts.
func (c *Client) imagesInUse(ctx context.Context) (map[string]bool, error) {
	hosts := c.allHosts()
	inUse := map[string]bool{}
	for _, h := range hosts {
		h.mu.Lock()
		images := h.images
		h.mu.Unlock()
		if images == nil {
			return nil, nil
		}
		files, err := h.backingFiles(ctx)
		if err != nil {
			return nil, err
		}
		for _, sha := range images {
			inUse[sha] = true
		}
		for _, file := range files {
			inUse[imagecache.HashOf(file)] = true
		}
	}
	return inUse, nil
}

func (c *Client) goRun(ctx context.Context, f func(context.Context)) { c.wg.Go(func() { f(ctx) }) }

// leaveTimeout is the maximum time for announcing a shutdown to the servers.
const leaveTimeout = 2 * time.Second

// Close stops the client. Guests continue to run. With leave, the client announces the shutdown, so
// that its hosts get no new instances from now on.
func (c *Client) Close(leave bool) {
	c.cancel()
	c.wg.Wait()
	hosts := c.allHosts()
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, h := range hosts {
		wg.Go(func() { h.close(ctx, leave) })
	}
	wg.Wait()
}

// callTimeout limits a call to one server, and the wait for a leader.
const callTimeout = 20 * time.Second

// call calls a method on one server after the other until one answers. It must only be used for
// calls that can be repeated. Stalled servers refuse at once, so it tries again while they may be
// electing a leader.
func call[Resp any](ctx context.Context, c *Client, method string, req any) (*Resp, error) {
	var down outage
	for began := time.Now(); ; {
		resp, stalled, err := callEach[Resp](ctx, c, method, req)
		if !stalled || time.Since(began) > callTimeout || !wait.Sleep(ctx, down.pause(minRetry)) {
			return resp, err
		}
	}
}

// callEach tries each server once. The remaining time is divided among the remaining servers, so that
// one that hangs does not use up all of it. stalled is set if none answered and one was stalled.
func callEach[Resp any](ctx context.Context, c *Client, method string, req any) (_ *Resp, stalled bool, _ error) {
	err := error(structs.Errorf(structs.KindUnavailable, "no server is known yet"))
	servers := c.servers()
	for i, addr := range servers {
		limit := callTimeout
		if dl, ok := ctx.Deadline(); ok {
			limit = min(limit, time.Until(dl)/time.Duration(len(servers)-i))
		}
		var resp *Resp
		actx, cancel := context.WithTimeout(ctx, limit)
		resp, err = rpc.Call[Resp](actx, c.cfg.Pool, addr, method, req)
		cancel()
		if err != nil && serverFailed(err) {
			c.cfg.Pool.Avoid(addr)
		}
		if err == nil || !transient(err) {
			return resp, false, err
		}
		if stalled = stalled || errors.Is(err, rpc.ErrStalled); ctx.Err() != nil {
			break
		}
	}
	return nil, stalled, err
}

// heartbeats renews the leases of all registered hosts with one message. The servers choose the
// interval, a third of a lease. After a failure the next attempt comes sooner.
func (c *Client) heartbeats(ctx context.Context) {
	failed := false
	monitor := monitor{every: cmp.Or(c.cfg.MetricsEvery, time.Minute)}
	for {
		c.mu.Lock()
		beat := c.beat
		c.mu.Unlock()
		wait := beat
		if failed {
			wait = max(beat/5, 50*time.Millisecond)
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-c.beatChanged: // the new interval may be over already
			timer.Stop()
		case <-ctx.Done():
			timer.Stop()
			return
		}
		req := &instances.HostHeartbeatRequest{}
		c.mu.Lock()
		for id, h := range c.hosts {
			h.mu.Lock()
			if h.epoch != 0 {
				req.Beats = append(req.Beats, instances.HostBeat{HostID: id, Epoch: h.epoch})
			}
			h.mu.Unlock()
		}
		c.mu.Unlock()
		if len(req.Beats) == 0 {
			continue
		}
		measured := c.measure(&monitor)
		for i := range req.Beats {
			req.Beats[i].Metrics = measured
		}
		sent := time.Now()
		bctx, cancel := context.WithTimeout(ctx, max(beat, time.Second))
		resp, err := call[instances.HostHeartbeatResponse](bctx, c, "Host.Heartbeat", req)
		cancel()
		if err != nil && !failed && ctx.Err() == nil {
			c.logger.Warn("no server answers heartbeats, retrying", "error", err)
		} else if err == nil && failed {
			c.logger.Info("a server answers heartbeats again")
		}
		c.unanswered.Store(err != nil)
		if failed = err != nil; failed {
			continue
		}
		if measured != nil {
			monitor.sent = monitor.measured
		}
		c.setBeat(resp.BeatMS)
		c.mu.Lock()
		for _, b := range req.Beats {
			if h := c.hosts[b.HostID]; slices.Contains(resp.Register, b.HostID) {
				h.reregister()
			} else {
				h.renewLease(sent, resp.LeaseTTLMS, nil)
			}
		}
		c.mu.Unlock()
	}
}

// patience returns how long the connection to a server may be silent before a ping checks it. That is a
// little longer than the interval of heartbeats, so a server gets no more pings than the leader gets
// heartbeats. It is 0 for a server that gossip has lost.
func (c *Client) patience(addr string) time.Duration {
	if c.cfg.Gossiped == nil || !slices.Contains(c.cfg.Gossiped(), addr) {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.beat + time.Second
}

func (c *Client) setBeat(ms int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := time.Duration(ms) * time.Millisecond; d > 0 && d != c.beat {
		c.beat = d
		wake(c.beatChanged)
	}
}

func (c *Client) consoleOutput(ctx context.Context,
	req *instances.ConsoleOutputRequest) (*instances.ConsoleOutputResponse, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	out, err := h.driver.ConsoleOutput(ctx, &driver.ConsoleOutputRequest{
		InstanceID: string(req.InstanceID), Lines: req.Lines})
	if err != nil {
		return nil, runner.Translate(err)
	}
	return &instances.ConsoleOutputResponse{Output: out[max(0, len(out)-maxConsoleOutput):]}, nil
}

// maxConsoleOutput is the most bytes of a console log in one answer, as in Nova.
const maxConsoleOutput = 100 << 10

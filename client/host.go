package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/client/backup"
	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/notes"
	"github.com/kilonova-cloud/kilonova/client/program"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/client/sampler"
	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Host is one host's session with the cluster.
type Host struct {
	c       *Client
	cfg     HostConfig
	ctx     context.Context // canceled by Close, and when another client has taken over the host
	stop    context.CancelFunc
	driver  driver.Driver
	runner  *runner.Runner
	mover   *backup.Mover
	lease   *hostLease
	volumes *volume.Agent
	sampler *sampler.Sampler // may be nil
	// At most one of network and switches is set.
	network  *network.Agent
	switches *network.Switches

	restoring atomic.Bool // missing base images are being fetched
	bootNoted atomic.Bool
	orphans   sync.Map // ids of the orphans that were logged
	origins   origins

	followed sync.Map    // the server of each stream, by its name in follow
	reopen   atomic.Bool // run must open the streams again

	kick     chan struct{} // wakes run
	compare  chan struct{} // wakes reconcileLoop
	out      outbox
	guests   guestData
	programs *program.Service

	mu          sync.Mutex
	fingerprint *driver.Fingerprint  // nil before the first one
	caps        *driver.Capabilities // nil before the driver has reported them
	askCaps     bool                 // request caps again, because the driver has restarted or has new settings
	// epoch is that of the lease. It is 0 before the first registration and after another client
	// has taken over the host.
	epoch      uint64
	registered time.Time // time of the first registration of this session
	retaken    int       // number of calls of takeBack that returned true
	register   bool      // the host must register, because it changed or has no lease
	// doubted is set after the cluster refused this session, because its lease has ended or another
	// session has the host.
	doubted bool
	// checks are the failed checks of the agent, see SetChecks.
	checks   []instances.FailedCheck
	reserved instances.Resources // resources that are not available to instances
	// system is what the driver has last said of the host, and knownSystem what the cluster has.
	system, knownSystem connectorSystem
	// images has the hashes of the images of this host's instances, from the last reconciliation.
	// It is nil before the first one.
	images      []string
	reconcile   bool // a reconciliation is needed
	periodic    bool // the period of reconciliations has passed
	reconciling bool

	// unrecordedMachines says that the last reconciliation found guests whose Machine the state lacks.
	// Only reconcileLoop uses it.
	unrecordedMachines bool
}

func newHost(c *Client, cfg HostConfig) *Host {
	h := &Host{c: c, cfg: cfg, reserved: cfg.Reserved, kick: make(chan struct{}, 1), compare: make(chan struct{}, 1),
		out: outbox{wake: make(chan struct{}, 1)}, askCaps: true, lease: newHostLease()}
	h.volumes = volume.New(volume.Config{HostID: cfg.ID, Upload: h.upload, Scratch: c.cfg.Scratch,
		Backups: backup.NewMover(nil, &backupServers{h: h}),
		Image: func(ctx context.Context, img *images.Image, formats []string) (*driver.Image, func(), error) {
			return c.cfg.Images.Get(ctx, img, formats)
		}, Logger: c.logger.With("host", cfg.Name)})
	h.loadLease()
	h.ctx, h.stop = context.WithCancel(c.ctx)
	h.lease.ended = h.logLeaseEnd
	h.origins.notes = notes.Open(cfg.GuestDir)
	return h
}

// ID returns the id of the host.
func (h *Host) ID() structs.HostID { return h.cfg.ID }

// setDriver sets the driver. It must be called once, before Start.
func (h *Host) setDriver(d driver.Driver) {
	cfg := runner.Config{Driver: d, Images: h.c.cfg.Images, MaxBuilds: h.cfg.MaxBuilds, Admit: h.admit,
		AwaitDriver: h.awaitDriver, TrustPeers: h.c.cfg.TrustPeers,
		Logger: h.c.logger.With("host", h.cfg.Name),
		Report: h.report, Sync: h.observe, Missing: h.wantReconcile, Upload: h.upload, Scratch: h.c.cfg.Scratch,
		HardwareNotes: h.hardwareNotes(),
		Fetch:         h.c.fetchDisks, Connect: h.connect, Disconnect: h.disconnect, SecretKey: h.c.cfg.SecretKey,
		Volumes: guestVolumes{h.volumes, h}, ReportSoon: h.reportSoon, InterfacesFile: h.interfacesFile}
	cfg.Backups = backup.NewMover(d, &backupServers{h: h})
	if h.c.cfg.ConfigDrives != "" {
		cfg.ConfigDrives = configDrives{h}
	}
	r := runner.New(cfg)
	h.mu.Lock()
	h.driver, h.runner = d, r
	h.mover = cfg.Backups
	h.mu.Unlock()
}

// driverRestart is how long a step waits for an unhealthy driver, as while its hypervisor restarts.
const driverRestart = 30 * time.Second

// awaitDriver is runner.Config.AwaitDriver.
func (h *Host) awaitDriver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, driverRestart)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		h.mu.Lock()
		healthy := h.fingerprint == nil || h.fingerprint.Healthy
		h.mu.Unlock()
		if healthy {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// upload uploads a file as the data of an image.
func (h *Host) upload(ctx context.Context, image structs.ImageID, format, path string, virtualSize int64) error {
	return h.c.cfg.Upload(ctx, blobstream.BlobWriteRequest{HostID: h.cfg.ID, Epoch: h.currentEpoch(), ImageID: image,
		DiskFormat: format, VirtualSize: virtualSize}, path)
}

// Fingerprint receives a new fingerprint from the driver. After the driver has become healthy
// again, the guests are reconciled, because it may have missed events.
func (h *Host) Fingerprint(fp *driver.Fingerprint) {
	h.mu.Lock()
	if h.fingerprint != nil && !h.fingerprint.Healthy && fp.Healthy {
		h.reconcile = true
	}
	old := cmp.Or(h.fingerprint, &driver.Fingerprint{})
	h.fingerprint, h.register = fp, true
	h.mu.Unlock()
	LogChecks(h.c.logger.With("host", h.cfg.Name), old.Checks, fp.Checks)
	wake(h.kick)
	wake(h.compare)
}

// Event receives an event of a guest from the driver. Events before the registration are dropped,
// because the first reconciliation determines the state of all guests.
func (h *Host) Event(e *driver.Event) {
	h.mu.Lock()
	r, epoch := h.runner, h.epoch
	h.mu.Unlock()
	if r != nil && epoch != 0 {
		r.Event(e)
	}
}

// Restarted must be called when the driver's process was restarted. The client then reconciles the
// guests and asks for the capabilities again, which another version of the driver may have changed.
func (h *Host) Restarted() {
	h.lease.driverRestarted()
	h.mu.Lock()
	h.askCaps, h.register = true, true
	switches := h.switches
	h.mu.Unlock()
	if switches != nil {
		switches.Refresh("") // the driver may have ended in the middle of a call
	}
	wake(h.kick)
	h.wantReconcile()
}

// Configured must be called when the driver has new settings. The client then asks for the capabilities again.
func (h *Host) Configured() {
	h.mu.Lock()
	h.askCaps, h.register = true, true
	h.mu.Unlock()
	wake(h.kick)
}

// wantReconcile requests a reconciliation.
func (h *Host) wantReconcile() {
	h.mu.Lock()
	h.reconcile = true
	h.mu.Unlock()
	wake(h.compare)
}

// periodPassed requests a reconciliation that has no other reason.
func (h *Host) periodPassed() {
	h.mu.Lock()
	h.periodic = true
	h.mu.Unlock()
	wake(h.compare)
}

// reregister requests a new registration and a reconciliation after the cluster refused this
// session.
func (h *Host) reregister() {
	h.mu.Lock()
	h.register, h.doubted = true, true
	h.mu.Unlock()
	wake(h.kick)
	h.wantReconcile()
}

// reserve changes the resources that the host keeps for itself. A new registration reports the
// change.
func (h *Host) reserve(r instances.Resources) {
	h.mu.Lock()
	changed := h.reserved != r
	h.reserved, h.register = r, h.register || changed
	h.mu.Unlock()
	if changed {
		wake(h.kick)
	}
}

// wake sends a signal to ch, which has capacity 1, unless one is pending.
func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func (h *Host) currentEpoch() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.epoch
}

// retry calls f after each signal on ch, and again after a delay if it fails. The delay follows outage
// while the servers are unreachable, and doubles after other errors. Each tick of period requests
// a reconciliation. what describes f in the log.
func (h *Host) retry(ctx context.Context, ch <-chan struct{}, period <-chan time.Time, what string,
	f func(context.Context) error) {
	var again <-chan time.Time
	var down outage
	backoff := wait.Backoff{Min: minRetry, Max: maxRetry}
	logged := ""
	for {
		select {
		case <-ch:
		case <-again:
		case <-period:
			h.periodPassed()
			continue
		case <-ctx.Done():
			return
		}
		err := f(ctx)
		if ctx.Err() != nil {
			return
		}
		again = nil
		if err == nil {
			backoff.Reset()
			logged, down = "", outage{}
			continue
		}
		pause := backoff.Next()
		if transient(err) {
			pause = down.pause(minRetry)
			h.c.logger.Debug("cannot "+what+", retrying", "host", h.cfg.Name, "error", err)
		} else if logged != err.Error() {
			logged = err.Error()
			h.c.logger.Warn("cannot "+what+", retrying", "host", h.cfg.Name, "error", err)
		}
		again = time.After(pause)
	}
}

const (
	minRetry = 250 * time.Millisecond
	maxRetry = 10 * time.Second
)

// transient reports whether an error means that no server could answer.
func transient(err error) bool {
	return structs.IsKind(err, structs.KindUnavailable) || structs.IsKind(err, structs.KindTimeout)
}

// run registers the host when necessary, and keeps its stream of work open.
func (h *Host) run(ctx context.Context) {
	var stopWatch func()
	var watched, watchedTerm uint64
	defer func() {
		if stopWatch != nil {
			stopWatch()
		}
	}()
	h.retry(ctx, h.kick, nil, "register the host", func(ctx context.Context) error {
		if err := h.catchUp(ctx); err != nil {
			return err
		}
		epoch, term := h.currentEpoch(), h.lease.currentTerm()
		if h.reopen.Swap(false) || epoch != watched || term != watchedTerm {
			if stopWatch != nil {
				stopWatch()
			}
			watched, watchedTerm, stopWatch = epoch, term, h.startWatch(ctx, epoch)
		}
		return nil
	})
}

// catchUp registers the host if that was requested. After an error the request remains. If another
// session has the host, the cluster refuses the registration with KindConflict. The client then
// takes the host back once or twice (see takeBack) or gives it up.
func (h *Host) catchUp(ctx context.Context) error {
	h.mu.Lock()
	fp, register, epoch := h.fingerprint, h.register, h.epoch
	h.mu.Unlock()
	if fp == nil || !register {
		return nil
	}
	err := h.doRegister(ctx, fp, epoch)
	if epoch == 0 || !structs.IsKind(err, structs.KindConflict) {
		return err
	}
	if h.takeBack() {
		return h.doRegister(ctx, fp, 0)
	}
	h.giveUp()
	return nil
}

const (
	// lateMessages is the time after the first registration in which a registration of the previous
	// process may still arrive at the cluster and replace this session.
	lateMessages = 30 * time.Second
	// maxRetaken is the maximum number of times that a session takes its host back. Otherwise two
	// clients with the same host id could take it from each other again and again.
	maxRetaken = 2
)

// takeBack reports whether this client should register again although another session has the host.
// That is the case shortly after its start: the other session is then probably that of the previous
// process, whose registration arrived late.
func (h *Host) takeBack() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.registered) > lateMessages || h.retaken == maxRetaken {
		return false
	}
	h.retaken++
	h.c.logger.Warn("another session has this host, probably a late registration of the previous process; "+
		"registering again", "host", h.cfg.Name,
		"host_id", h.cfg.ID, "id_file", h.cfg.IDFile)
	return true
}

// giveUp ends the host's session after another client has taken over. If both worked for the same
// host, instances could run twice. The guests continue to run.
func (h *Host) giveUp() {
	h.c.logger.Error("another client has taken over this host: this client has stopped its work, and the guests "+
		"continue to run. Both clients have the same host id from the file id_file: stop one of them, and give "+
		"each client its own data directory (not a copy); to take the host back, restart this client",
		"host", h.cfg.Name, "host_id", h.cfg.ID, "id_file", h.cfg.IDFile)
	h.mu.Lock()
	h.epoch = 0
	h.mu.Unlock()
	h.stop()
	h.runner.Close()
	h.volumes.Close()
}

// close cancels the running work. With leave it also tells the cluster that the host leaves. The
// host's loops must have ended.
func (h *Host) close(ctx context.Context, leave bool) {
	h.runner.Close()
	h.origins.notes.Close()
	h.volumes.Close()
	if h.switches != nil {
		h.switches.Close()
	}
	epoch := h.currentEpoch()
	if !leave {
		return
	}
	if epoch != 0 {
		resp, err := call[instances.HostLeaveResponse](ctx, h.c, "Host.Leave", &instances.HostLeaveRequest{
			HostID: h.cfg.ID, Epoch: epoch})
		if err != nil {
			h.c.logger.Warn("cannot deregister the host, its lease will expire", "host", h.cfg.Name, "error", err)
		} else {
			h.lease.setList(resp.Stop)
		}
	}
	if err := h.handOverLease(); err != nil {
		h.c.logger.Warn("cannot hand over the lease", "host", h.cfg.Name, "error", err)
	}
}

// capsTimeout limits the request for a driver's capabilities, which a running driver answers at
// once. capsTimeoutUnhealthy is the limit for an unhealthy driver.
const (
	capsTimeout          = 5 * time.Second
	capsTimeoutUnhealthy = time.Second
)

// capabilities returns the capabilities of the driver. If the driver is unhealthy and does not
// answer, they are empty, so that the host is registered all the same and operators can see the
// problem.
func (h *Host) capabilities(ctx context.Context, fp *driver.Fingerprint) (*driver.Capabilities, error) {
	h.mu.Lock()
	caps, ask := h.caps, h.askCaps
	h.askCaps = false
	h.mu.Unlock()
	if !ask {
		return caps, nil
	}
	limit := capsTimeout
	if !fp.Healthy {
		limit = capsTimeoutUnhealthy
	}
	cctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	now, err := h.driver.Capabilities(cctx)
	if err == nil {
		h.runner.SetCapabilities(now)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		h.askCaps = true
		if fp.Healthy {
			return nil, fmt.Errorf("cannot get the driver's capabilities: %w", err)
		}
		if caps == nil {
			caps = &driver.Capabilities{}
		}
		return caps, nil
	}
	h.caps = now
	return now, nil
}

// knownCapabilities returns the capabilities that the driver has last reported, or nil.
func (h *Host) knownCapabilities() *driver.Capabilities {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.caps
}

// doRegister registers the host. epoch is that of this session, or 0 to take over the host from any
// other session.
func (h *Host) doRegister(ctx context.Context, fp *driver.Fingerprint, epoch uint64) error {
	if check := h.c.cfg.CheckServers; check != nil {
		if err := check(); err != nil {
			return err
		}
	}
	caps, err := h.capabilities(ctx, fp)
	if err != nil {
		return err
	}
	h.mu.Lock()
	reserved, checks, system := h.reserved, h.checks, h.system
	h.mu.Unlock()
	host := h.describe(fp, caps, reserved)
	host.Epoch, host.FailedChecks = epoch, slices.Concat(failedChecks(fp.Checks), checks, h.checkInterfaceKinds(caps),
		h.checkSwitches(fp))
	host.Attributes = system.addTo(host.Attributes)
	facts, stores, sent := h.networkFacts(), h.volumes.RecentFacts(ctx), time.Now()
	if host.BareMetal() {
		facts.MAC = fp.Attributes[driver.AttributeMAC]
	}
	resp, err := call[instances.HostRegisterResponse](ctx, h.c, "Host.Register", &instances.HostRegisterRequest{
		Host: host, Network: &facts, Stores: &stores})
	if err != nil {
		if structs.IsKind(err, structs.KindConflict) {
			err = fmt.Errorf("the cluster refused the registration: %w", err)
		}
		return err
	}
	h.c.setBeat(resp.BeatMS)
	h.renewLease(sent, resp.LeaseTTLMS, resp.Stop)
	if h.cfg.Registered != nil {
		defer h.cfg.Registered()
	}
	var unconfirmed error
	if host.BareMetal() {
		unconfirmed = h.confirmInstances(ctx, resp.Launched)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.epoch != resp.Host.Epoch {
		h.c.logger.Info("host registered", "host", h.cfg.Name, "host_id", h.cfg.ID, "epoch", resp.Host.Epoch)
		h.reconcile = true
	}
	if h.registered.IsZero() {
		h.registered = time.Now()
	}
	h.epoch, h.doubted = resp.Host.Epoch, false
	h.register = h.fingerprint != fp || h.reserved != reserved || h.askCaps && fp.Healthy ||
		!slices.Equal(h.checks, checks) || h.system != system
	h.knownSystem = system
	if h.register {
		wake(h.kick)
	}
	wake(h.compare)
	h.register = h.register || unconfirmed != nil // the retry registers again, for a current list
	return unconfirmed
}

// confirmInstances tells a driver that wants to know which instances the servers have on this host.
func (h *Host) confirmInstances(ctx context.Context, ids []string) error {
	confirmer, ok := h.driver.(driver.InstanceConfirmer)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // the registration waits for it
	defer cancel()
	if err := confirmer.ConfirmInstances(ctx, ids); err != nil && !errors.Is(err, driver.ErrNotSupported) {
		return fmt.Errorf("cannot confirm the host's instances to the driver: %w", err)
	}
	return nil
}

// describe returns the host's record from the fingerprint and the capabilities of the driver.
func (h *Host) describe(fp *driver.Fingerprint, caps *driver.Capabilities,
	reserved instances.Resources) instances.Host {
	inv := fp.Inventory
	traits := slices.Concat(fp.Traits, caps.Traits)
	slices.Sort(traits)
	topology, shared := topologyOf(&inv, &h.cfg.Offer)
	if fp.Healthy {
		h.runner.SetTopology(topology != nil)
		h.warnOfMissingCPUs(topology, shared)
	}
	total := instances.Resources{VCPUs: int64(shared), MemoryMiB: inv.MemoryMiB, DiskGiB: inv.DiskGiB}
	if fp.Healthy && !reserved.Fits(total) {
		h.c.logger.Warn("more resources are reserved than the host has, so it takes no instances", "host", h.cfg.Name,
			"reserved", reserved, "total", total)
	}
	reserved = instances.Resources{VCPUs: min(reserved.VCPUs, total.VCPUs),
		MemoryMiB: min(reserved.MemoryMiB, total.MemoryMiB), DiskGiB: min(reserved.DiskGiB, total.DiskGiB)}
	return instances.Host{ID: h.cfg.ID, Name: h.cfg.Name, Zone: h.cfg.Zone, RPCAddr: h.c.cfg.Advertise,
		Version: h.c.cfg.Version, Session: h.c.session,
		Driver: h.cfg.DriverName, DriverHealthy: fp.Healthy, DriverHealth: fp.HealthDescription,
		HypervisorType: fp.HypervisorType, HypervisorVersion: fp.HypervisorVersion,
		HypervisorHostname: fp.HypervisorHostname, Architectures: fp.Architectures,
		CPUInfo: instances.CPUInfo{Arch: fp.CPU.Arch, Model: fp.CPU.Model, Vendor: fp.CPU.Vendor,
			Sockets: fp.CPU.Sockets, Cores: fp.CPU.Cores,
			Threads: fp.CPU.Threads, Features: fp.CPU.Features},
		Total: total, Reserved: reserved, Traits: slices.Compact(traits), Attributes: fp.Attributes,
		ImageFormats: caps.ImageFormats,
		Topology:     topology,
		Format:       fsm.FormatCurrent,
		SelfFences:   slices.Contains(caps.Methods, "SetLease"),
		Methods:      caps.Methods}
}

// startWatch starts to receive work, networks and volumes for the given epoch. The returned function stops
// it and waits for its end.
func (h *Host) startWatch(parent context.Context, epoch uint64) (stop func()) {
	ctx, cancel := context.WithCancel(parent)
	var wg sync.WaitGroup
	wg.Go(func() { h.follow(ctx, "work", func(addr string) error { return h.watch(ctx, addr, epoch) }) })
	if h.network != nil {
		wg.Go(func() {
			h.follow(ctx, "networks", func(addr string) error { return h.watchNetworks(ctx, addr, epoch) })
		})
		wg.Go(func() { h.reportPorts(ctx, epoch, h.network.Reports(ctx)) })
	} else if h.switches != nil {
		wg.Go(func() {
			h.follow(ctx, "networks", func(addr string) error { return h.watchSwitchNetworks(ctx, addr, epoch) })
		})
		wg.Go(func() { h.reportPorts(ctx, epoch, h.switches.Reports(ctx)) })
	} else if h.cfg.Simulated != nil || h.cfg.FakeChecks {
		wg.Go(func() {
			h.follow(ctx, "networks", func(addr string) error { return h.watchSimulatedNetworks(ctx, addr, epoch) })
		})
	}
	if h.volumes.HasStores() {
		wg.Go(func() { h.serveVolumes(ctx, epoch) })
	}
	return func() { cancel(); wg.Wait() }
}

// watch receives work from the server at addr until the stream ends.
func (h *Host) watch(ctx context.Context, addr string, epoch uint64) error {
	term := h.lease.currentTerm() // before the server reads its state
	st, err := h.c.cfg.Pool.OpenStream(ctx, addr, "Host.Watch")
	if err != nil {
		return err
	}
	defer st.Close()
	if err := st.Send(&instances.HostWatchRequest{HostID: h.cfg.ID, Epoch: epoch}); err != nil {
		return err
	}
	for {
		var b instances.WorkBatch
		if err := st.Recv(&b); err != nil {
			return err
		}
		h.lease.setList(b.Stop)
		for _, w := range b.Work {
			h.keepOrigin(w)
			h.runner.DoInTerm(w, term)
		}
		if b.Reconcile {
			h.wantReconcile()
		}
	}
}

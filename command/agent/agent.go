package agent

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/cli"
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/gctune"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/external/glance"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/kept"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/notification"
	"github.com/kilonova-cloud/kilonova/server/problem"
	"github.com/kilonova-cloud/kilonova/server/region"
	"github.com/kilonova-cloud/kilonova/server/unpack"
	"github.com/kilonova-cloud/kilonova/version"
)

// agent is a running agent: the parts that both roles share, and those of the enabled roles.
type agent struct {
	config *config.Config // at the start
	now    *config.Config // config with the settings that reloads applied; only Run's goroutine uses it
	ui     cli.Ui
	logger hclog.InterceptLogger
	locks  []io.Closer

	history  native.History
	problems *problem.Finder

	tls     *rpc.TLS // nil without TLS on RPC
	rpc     *rpc.Server
	pool    *rpc.Pool
	gossip  *gossip.Pool
	rpcAddr string // advertised RPC address
	session string // of the client; its hosts register with it

	devRunDir string // of the sockets of a development agent's volumes, or ""

	member    *membership.Member
	migration *membership.Migration // nil without client.migration_pki_dir
	certMu    sync.Mutex
	certs     config.TLS // names the files that were loaded last

	server  *cluster.Server // nil on a pure client
	client  *client.Client  // nil on a pure server
	host    *client.Host    // of this machine; nil on a pure server, and with simulated hosts
	network *network.Agent  // nil on a pure server, and with the fake driver
	drivers *driverSet
	hosts   []localHost // see localHosts
	http    *httpServer
	policy  *policyKeeper                     // nil on a pure client
	images  image.Options                     // of the Image service; zero on a pure client
	ec2     ec2.Options                       // set before the first import runs
	objects atomic.Pointer[objectstore.Store] // set after server, whose Raft may ask for it earlier
	glance  *glance.Client                    // external Image service, or nil if this cluster has the images
	neutron *neutron.Client                   // external Network service, or nil if this cluster has the networks
	cinder  *cinder.Client                    // external Block Storage service, or nil if this cluster has the volumes

	vendorData *guesthttp.VendorData

	regions *federation.Federation // nil on a pure client
	link    *region.Link           // likewise
	// others are the further regions of a development agent, and first is that agent in each of them.
	others []*agent
	first  *agent
	// password is the password of the users that a development agent creates.
	password string

	jobs    *job.Service  // nil on a pure client
	hasJobs chan struct{} // closed when jobs is set

	backups    *backup.Service // nil on a pure client
	kept       *kept.Service
	hasBackups chan struct{} // closed when backups is set

	maintenance    *maintenance.Service // nil on a pure client
	hasMaintenance chan struct{}        // closed when maintenance is set

	audit         *audit.Log           // nil on a pure client
	notifications *notification.Runner // nil without webhooks and brokers

	wg         sync.WaitGroup
	stopChecks func() // nil if the machine is not checked

	schedulerCalls atomic.Uint64 // counts the calls of applyScheduler
}

// Run runs an agent until ctx ends, and returns the program's exit code.
func Run(ctx context.Context, c *config.Config, reload <-chan *config.Config, ui cli.Ui) int {
	a := newAgent(c, ui, os.Stderr)
	if s := c.Server; c.RunsServer() {
		gc := gctune.Start(gctune.Options{Percent: s.GCPercent, Limit: int64(s.MemoryLimitMiB) << 20}, a.logger)
		defer gc.Stop()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := a.start(ctx); err != nil {
		interrupted := ctx.Err() != nil
		if !interrupted {
			a.ui.Error("Cannot start the agent: " + err.Error())
		}
		cancel()
		a.stop()
		if c.Dev && strings.Contains(err.Error(), "address already in use") { // Serf does not wrap its errors
			a.ui.Error("Another agent may be running. Stop it, or choose other ports with -http-addr, -rpc-addr and " +
				"-serf-addr.")
			if c.TempDataDir { // it is new, and has no guests
				_ = os.RemoveAll(c.DataDir)
			}
		}
		if interrupted {
			return 0
		}
		return 1
	}
	if _, err := daemon.SdNotify(true, daemon.SdNotifyReady); err != nil {
		a.logger.Warn("cannot tell systemd that the agent runs", "error", err)
	}
	for {
		select {
		case next := <-reload:
			a.reload(ctx, next)
		case err := <-a.http.failed():
			a.ui.Error("HTTP stopped: " + err.Error())
			cancel()
			a.stop()
			return 1
		case <-ctx.Done():
			a.logger.Info("leaving")
			cancel()
			a.stop()
			return 0
		}
	}
}

// goRun runs f in a goroutine that stop waits for.
func (a *agent) goRun(f func()) {
	a.wg.Add(1)
	go func() {
		defer a.wg.Done()
		f()
	}()
}

func newAgent(c *config.Config, ui cli.Ui, log io.Writer) *agent {
	return &agent{config: c, now: c, ui: ui, logger: hclog.NewInterceptLogger(
		&hclog.LoggerOptions{Name: "kilonova", Level: hclog.LevelFromString(c.LogLevel), JSONFormat: c.LogJSON,
			Output: log})}
}

func (a *agent) start(ctx context.Context) error {
	for _, n := range a.config.Notes {
		a.logger.Info("note", "text", n)
	}
	if err := a.lockDataDir(); err != nil {
		return err
	}
	if err := a.checkSharing(); err != nil {
		return err
	}
	vendorData, err := a.config.VendorData.Source(a.logger.Named("vendor-data"))
	if err != nil {
		return err
	}
	a.vendorData = vendorData
	if err := a.newMember(ctx); err != nil {
		return err
	}
	if err := a.listenRPC(); err != nil {
		return err
	}
	if a.config.RunsServer() {
		if err := a.newServer(); err != nil {
			return err
		}
	}
	if a.config.RunsClient() {
		if err := a.newClient(); err != nil {
			return err
		}
	}
	keepMembership := a.member.Run
	if a.config.Only == config.ClientRole {
		keepMembership = a.member.Follow(a.pool, a.rpcAddr)
	} else {
		a.member.Register(a.rpc, a.pool, a.rpcAddr, a.server)
	}
	go func() {
		if a.server != nil {
			a.server.AwaitReplay(ctx)
		}
		a.rpc.Serve()
	}()
	if err := a.listenHTTP(); err != nil {
		return err
	}
	if err := a.useCertificates(a.config.TLS); err != nil {
		return err
	}
	if err := a.startGossip(ctx); err != nil {
		return err
	}
	if a.server != nil {
		a.server.Start(a.gossip)
	}
	a.goRun(func() { keepMembership(ctx) })
	if err := a.serveNames(ctx); err != nil {
		return err
	}
	if err := a.serveHTTP(ctx); err != nil {
		return err
	}
	if a.server != nil {
		a.goDuty(ctx, "region-links", a.regions.Run)
		a.goDuty(ctx, "abandoned-uploads", func(ctx context.Context) { image.RunRecovery(ctx, a.server, a.logger) })
		a.goDuty(ctx, "object-copies", a.objects.Load().Run)
		a.goDuty(ctx, "history", func(ctx context.Context) { a.history.Run(ctx, a.server) })
		a.goDuty(ctx, "problems", a.problems.Run)
		a.goDuty(ctx, "image-imports", func(ctx context.Context) { a.images.Imports.Run(ctx, a.server) })
		a.goDuty(ctx, "backup-scans", a.backups.RunScans)
		a.goDuty(ctx, "backup-tasks", a.backups.RunTasks)
		if a.ec2.Enabled {
			a.goDuty(ctx, "ec2-imports", a.ec2.RunImports)
		}
		a.goRun(func() { a.policy.run(ctx, policyPeriod) })
		a.goRun(func() { a.applyScheduler(ctx, a.config.Server.Scheduler) })
		if a.neutron != nil {
			a.goDuty(ctx, "neutron", func(ctx context.Context) { a.neutron.Run(ctx, a.server, a.server.ID()) })
		}
	}
	if a.network != nil {
		// A host that reboots has its networks back before it reaches a server.
		if err := a.network.Restore(); err != nil {
			a.logger.Warn("the networks of the last run are not complete", "error", err)
		}
	}
	a.startChecks(ctx, checkInterval)
	if a.host != nil {
		a.keepMigrationCertificates(ctx, a.host.ID())
	}
	if a.client != nil {
		a.client.Start()
	}
	if a.config.Dev {
		return a.startDev(ctx)
	}
	a.announce()
	return nil
}

func (a *agent) announce() {
	if a.config.Only == config.ClientRole {
		a.ui.Output(fmt.Sprintf("The client process of Kilonova agent %s is running.", a.config.Name))
		return
	}
	http := ""
	if a.http != nil {
		http = "\n  HTTP  " + a.httpURL()
	}
	a.ui.Output(fmt.Sprintf("Kilonova agent %s is running.%s\n  RPC   %s\n  Serf  %s", a.config.Name, http, a.rpcAddr,
		a.config.Serf.Advertise))
}

func (a *agent) tlsFiles(t config.TLS) rpc.TLSFiles {
	f := rpc.TLSFiles{CA: t.CAFile, Cert: t.CertFile, Key: t.KeyFile, VerifyHostID: a.config.TLS.VerifyHostID}
	if a.config.TLS.Auto {
		f.CA, f.Cert, f.Key = a.files().CA(), a.files().Cert(), a.files().Key()
	}
	if t.VerifyServerHostname || a.config.TLS.Auto {
		f.ServerName = a.config.ServerName()
	}
	return f
}

func (a *agent) listenRPC() error {
	var err error
	if a.config.TLS.RPC || a.config.TLS.Auto {
		if a.tls, err = rpc.NewTLS(a.tlsFiles(a.config.TLS)); err != nil {
			return err
		}
	}
	a.pool = rpc.NewPool(a.tls)
	if a.config.Only == config.ClientRole {
		return a.listenForServer()
	}
	a.rpc, err = takeReleased(syscall.EADDRINUSE, func() (*rpc.Server, error) {
		return rpc.NewServer(a.config.RPC.Bind, a.tls, a.logger)
	})
	if err != nil {
		return err
	}
	a.rpcAddr = chosen(a.config.RPC.Advertise, a.rpc.Addr())
	a.pool.SetLocal(a.rpcAddr, a.rpc)
	if a.config.Only == config.ServerRole {
		a.relayToClient()
	}
	return nil
}

// chosen returns the advertised address with the port that the kernel chose, if the configuration
// has port 0.
func chosen(advertise string, listening net.Addr) string {
	host, port, err := net.SplitHostPort(advertise)
	if err != nil || port != "0" {
		return advertise
	}
	_, port, _ = net.SplitHostPort(listening.String())
	return net.JoinHostPort(host, port)
}

// keepFinished is how long deleted instances and finished operations can be read.
const keepFinished = 24 * time.Hour

func (a *agent) newServer() error {
	id, err := persistentID(filepath.Join(a.config.DataDir, "server-id"))
	if err != nil {
		return err
	}
	s := a.config.Server
	cfg := cluster.Config{ID: structs.ServerID(id), Name: a.config.Name, Region: a.config.Region,
		AWSRegion:       s.AWSRegion,
		DataDir:         filepath.Join(a.config.DataDir, "server"),
		BootstrapExpect: s.BootstrapExpect, Advertise: a.rpcAddr, LeaseTTL: s.LeaseTTL, TokenTTL: s.LongestTokenTTL(),
		ReclaimAfter: s.ReclaimInterval, OffloadAfter: s.ShelvedOffloadAfter, Workers: s.Scheduler.Workers,
		KeepFinished: keepFinished, HeartbeatInterval: s.HeartbeatInterval, Raft: consensus.Tuning{
			SnapshotThreshold: uint64(s.RaftSnapshotThreshold),
			SnapshotInterval:  s.RaftSnapshotInterval, TrailingLogs: uint64(s.RaftTrailingLogs),
			Multiplier: s.RaftMultiplier, LogStore: s.RaftLogStore, SkipEntries: s.RaftSkipEntries},
		Logger: a.logger}
	cfg.ImageCopies, cfg.ImageVerify = s.Image.Copies, s.Image.VerifyInterval
	cfg.DeadServerAfter, cfg.RootKeyFile = s.DeadServerAfter, a.config.RootKeyFile()
	cfg.MemberFile = filepath.Join(a.config.DataDir, "cluster-member")
	cfg.ManualEvacuation, cfg.MaxHeartbeats = !s.AutoEvacuate, s.MaxHeartbeatsPerSecond
	cfg.ConfirmResizeAfter, cfg.UnrescueAfter = s.ResizeConfirmWindow, s.RescueTimeout
	if cfg.Fences, err = fenceDevices(s.Fences); err != nil {
		return err
	}
	if err := a.addDuties(&cfg); err != nil {
		return err
	}
	a.keepJobs(&cfg)
	a.keepHosts(&cfg)
	a.keepBackups(&cfg)
	a.keepRegions(&cfg)
	if err := a.keepVerdicts(&cfg); err != nil {
		return err
	}
	if err := a.useGlance(&cfg); err != nil {
		return err
	}
	if err := a.useCinder(&cfg); err != nil {
		return err
	}
	if err := a.useNeutron(&cfg); err != nil {
		return err
	}
	if err := a.pushNames(&cfg); err != nil {
		return err
	}
	a.images, err = imageOptions(&s.Image, a.glance, a.ec2.OpenImport, laterLink{a}, a.logger.Named("image"))
	if err != nil {
		return err
	}
	cfg.ImageSource = a.images.Stores.OpenElsewhere
	cfg.BackupSink = a.putBackup
	cfg.Expiring = a.member.Expiring
	a.keepObjects(&cfg)
	if a.server, err = cluster.NewServer(cfg, a.rpc, a.pool); err != nil {
		return err
	}
	a.images = unpack.WithImports(a.images)
	a.newFederation()
	if err := a.openObjects(cfg.DataDir); err != nil {
		return err
	}
	return a.newBackups()
}

func (a *agent) startGossip(ctx context.Context) error {
	if a.config.Only == config.ClientRole {
		return nil
	}
	role, id, expect, hasState := "client", "", 0, false
	if a.server != nil {
		role, id, expect, hasState = "server", string(a.server.ID()), a.config.Server.BootstrapExpect,
			a.server.HasState()
		if a.config.Client.Enabled {
			role = "server+client"
		}
	}
	var err error
	a.gossip, err = gossip.New(gossip.Config{NodeName: a.config.Name, BindAddr: a.config.Serf.Bind,
		AdvertiseAddr: serfAdvertise(a.config.Serf), Key: a.member.GossipKey(),
		Snapshot: filepath.Join(a.config.DataDir, "serf.snapshot"),
		Logger:   a.logger, Tags: gossip.Tags{Role: role, ID: id, Region: a.config.Region, Zone: a.config.Zone,
			RPCAddr: a.rpcAddr, HTTPAddr: a.httpURL(),
			Expect: expect, Version: version.Get().Version, Bootstrap: hasState}})
	if err != nil {
		return err
	}
	if err := a.member.SetGossip(a.gossip); err != nil {
		return err
	}
	if len(a.config.Gossip.RetryJoin) > 0 {
		j := joiner{Gossip: a.config.Gossip, join: a.gossip.Join, lonely: a.lonely, logger: a.logger}
		a.goRun(func() { j.run(ctx) })
	}
	return nil
}

// serfAdvertise returns "", which lets Serf choose the address, if the kernel is to choose the
// port.
func serfAdvertise(e config.Endpoint) string {
	if _, port, err := net.SplitHostPort(e.Advertise); err == nil && port != "0" {
		return e.Advertise
	}
	return ""
}

// lonely reports whether this agent sees no other live server.
func (a *agent) lonely() bool {
	for _, m := range a.gossip.Servers() {
		if m.Tags.RPCAddr != a.rpcAddr {
			return false
		}
	}
	return true
}

// servers returns the RPC addresses of the servers, including this agent's own.
func (a *agent) servers() []string {
	var out []string
	if a.server != nil {
		out = append(out, a.rpcAddr)
	}
	return append(out, a.member.Servers()...)
}

// stop stops all parts in the reverse order of their start, except for those that never started.
// Guests keep running.
func (a *agent) stop() {
	for _, other := range a.others {
		other.stop()
	}
	if a.http != nil {
		if err := a.http.close(); err != nil {
			a.logger.Warn("closed HTTP connections with unfinished requests", "error", err)
		}
	}
	if a.audit != nil {
		a.audit.Close()
	}
	if a.stopChecks != nil {
		a.stopChecks()
	}
	if a.client != nil {
		a.client.Close(true)
		_ = os.Remove(a.devRunDir) // it stays while volumes are connected
		if a.network != nil {
			a.network.Close()
		}
	}
	if a.drivers != nil {
		a.drivers.close()
	}
	if a.gossip != nil {
		if err := a.gossip.Leave(); err != nil {
			a.logger.Debug("cannot leave gossip", "error", err)
		}
		_ = a.gossip.Close()
	}
	a.wg.Wait()
	if a.rpc != nil {
		defer a.rpc.Close()
	}
	if a.server != nil {
		if err := a.server.Close(true); err != nil {
			a.logger.Error("cannot stop the server cleanly", "error", err)
		}
	}
	if a.regions != nil {
		a.regions.Close()
	}
	if a.pool != nil {
		a.pool.Close()
	}
	a.unlockDataDir()
}

var _ nomadlike.Core = (*cluster.Server)(nil)

package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/container"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/hub"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/iscsi"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nvme"
	"github.com/kilonova-cloud/kilonova/internal/aio"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
	"github.com/kilonova-cloud/kilonova/plugins/selinux"
)

// refreshEvery is how often libvirtd is asked for a sign of life, which also notices that it hangs,
// and the host's inventory is taken anew.
const refreshEvery = 10 * time.Second

// host is one configuration at work: the link to one libvirtd and the goroutines that watch it.
type host struct {
	cfg    *Config
	log    hclog.Logger
	link   *link // for calls that are done at once
	slow   *link // for those that are not
	agents *link // for those that wait for a guest agent
	meter  *link // for ReadCounters
	fences *fencing.Records
	known  *knownGuests

	storage     *storage
	iscsi       *iscsi.Initiator
	nvme        *nvme.Initiator
	credentials credentialFiles
	unrescued   records  // the definitions of guests from before their rescue
	departures  records  // of guests that a live migration or Destroy may have taken away
	transfers   sync.Map // *transfer by instance id
	locks       *fencing.Locks
	keys        *keyring
	watch       volumeWatch
	pathLocks   pathLocks
	attached    attachments
	opened      openDisks
	turns       turns
	scratchLeft atomic.Bool // see sweepScratch
	cuttingLog  sync.Mutex  // see boundConsoleLog

	events       *hub.Hub[*driver.Event]
	fingerprints *hub.Hub[*driver.Fingerprint]

	cache string // QEMU's cache mode
	id    string // see readHostID

	root     fs.FS  // the machine's files, for checks
	arch     string // the machine's, as runtime.GOARCH
	selinux  selinux.Policy
	readOnly bool // the host serves Check, and writes nothing

	spaceOf func(dir string) (total, free int64, err error) // for scratch files; tests replace it

	reading      chan struct{} // holds a token while facts are read
	failedProbes int           // of KVM, after which the host has emulated; guarded by reading

	mu         sync.Mutex // guards what follows
	facts      *facts     // what the hypervisor said last; nil before it said anything
	factsOwner *session   // the connection that they were read on

	ctx    context.Context // of the goroutines
	cancel context.CancelFunc
	wait   sync.WaitGroup
	kick   chan struct{} // asks for a fingerprint now
}

// bareHost returns a host that can run its checks. It touches nothing.
func bareHost(cfg *Config, log hclog.Logger) *host {
	return &host{
		cfg: cfg, log: log, link: newLink(cfg), slow: newSlowLink(cfg), known: newKnownGuests(),
		agents: newSlowLink(cfg), credentials: credentialFiles(filepath.Join(cfg.StateDir, "credentials")),
		storage: newStorage(cfg), unrescued: records(filepath.Join(cfg.StateDir, "unrescued")),
		departures: records(filepath.Join(cfg.StateDir, "departures")),
		cache:      cfg.DiskCache, root: os.DirFS("/"), selinux: selinux.Host,
		iscsi: iscsi.New(unitHost(cfg, "iscsi")), nvme: nvme.New(unitHost(cfg, "nvme")),
		kick: make(chan struct{}, 1), reading: make(chan struct{}, 1), arch: runtime.GOARCH,
		attached: attachments{byID: map[string]*container.Attachment{}}, spaceOf: diskspace.Of,
		meter: newMeterLink(cfg),
	}
}

// newHost makes the folders and opens the records.
func newHost(cfg *Config, log hclog.Logger, events *hub.Hub[*driver.Event],
	fingerprints *hub.Hub[*driver.Fingerprint]) (*host, error) {
	// QEMU runs as another user, who has to get through to its guest's folder.
	if cfg.dataDir != "" {
		if err := os.Chmod(cfg.dataDir, 0o711); err != nil {
			return nil, invalid("the data directory cannot be opened to QEMU's user: %v", err)
		}
	}
	if err := os.MkdirAll(cfg.InstancesDir, 0o711); err != nil {
		return nil, invalid("instances_dir %s cannot be made: %v", cfg.InstancesDir, err)
	}
	if err := cfg.linkSockets(); err != nil {
		return nil, invalid("instances_dir %v", err)
	}
	if err := os.MkdirAll(cfg.StateDir, 0o700); err != nil {
		return nil, invalid("state_dir %s cannot be made: %v", cfg.StateDir, err)
	}
	if err := emptyTrash(cfg.InstancesDir); err != nil {
		log.Warn("removed instances could not be cleaned up wholly", "error", err)
	}
	fences, err := fencing.Open(filepath.Join(cfg.StateDir, "fence"))
	if err != nil {
		return nil, fileError("open the fencing records", err)
	}
	h := bareHost(cfg, log)
	h.fences, h.events, h.fingerprints = fences, events, fingerprints
	if h.cache == "auto" {
		h.cache = "writeback"
		if directIO(cfg.InstancesDir) {
			h.cache = "none"
		}
	}
	if h.id, err = readHostID(cfg.StateDir); errors.Is(err, syscall.ENOSPC) {
		// Guests must remain deletable. The next start signs the folders again, by the host's name.
		h.log.Warn("the host's id is not stored", "error", err)
	} else if err != nil {
		return nil, fileError("read the host's id", err)
	}
	if h.storage.pool != nil {
		h.storage.pool.hostID = h.id
	}
	h.adoptFolders()
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h, nil
}

func (h *host) sameConfig(cfg *Config) bool { return reflect.DeepEqual(h.cfg, cfg) }

// start begins to watch libvirtd and the volumes, to report the host, to keep the console logs in
// bounds, and to give new guests their credentials.
func (h *host) start(locks *fencing.Locks, keys *keyring) {
	h.locks, h.keys, h.storage.keys = locks, keys, keys
	h.wait.Go(func() { h.injectCredentials(locks) })
	for _, loop := range []func(){h.watchEvents, h.reportHost, h.boundConsoleLogs, h.sweepMigrations, h.watchVolumes} {
		h.wait.Go(loop)
	}
	if h.cfg.containers() {
		h.wait.Go(h.serveContainers)
		return
	}
	_ = os.RemoveAll(h.socketsOfDisks()) // a socket that stays is replaced
	h.scratchLeft.Store(true)
	h.wait.Go(h.sweepScratch)
}

// stop ends what start began and closes the link.
func (h *host) stop() {
	h.opened.stop() // first, because a backup job is ended through the links
	h.mu.Lock()
	h.cancel()
	h.mu.Unlock()
	h.link.close()
	h.slow.close()
	h.agents.close()
	h.meter.close()
	h.wait.Wait()
}

// background runs f in a goroutine that stop waits for. It returns false if the host has stopped.
func (h *host) background(f func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ctx.Err() != nil {
		return false
	}
	h.wait.Go(f)
	return true
}

// askFingerprint has reportHost look again soon.
func (h *host) askFingerprint() {
	select {
	case h.kick <- struct{}{}:
	default:
	}
}

// platform returns what every guest of the host has in common. Errors: ErrUnavailable, ErrTimeout,
// ctx's, and ErrConflict from checkSharing.
func (h *host) platform(ctx context.Context) (*domain.Host, fileOwner, error) {
	f, err := h.hypervisor(ctx)
	if err != nil {
		return nil, fileOwner{}, err
	}
	if f.kvm.Blocks != "" {
		return nil, fileOwner{}, driver.Errorf(driver.KindUnavailable, "%s", f.kvm.Text)
	}
	if err := h.cfg.checkSharing(ctx); err != nil {
		return nil, fileOwner{}, conflict("%v", err)
	}
	platform := f.host
	platform.LacksAIO = !aio.HasRoom(h.root)
	return &platform, f.owner, nil
}

// hypervisor returns what libvirtd says of itself and of QEMU, read once on each connection: both
// may have been replaced when it is a new one. It is also read again for another try of KVM.
func (h *host) hypervisor(ctx context.Context) (*facts, error) {
	s, err := h.link.session(ctx) // the fast link's, which is the one whose loss is noticed at once
	if err != nil {
		return nil, err
	}
	select {
	case h.reading <- struct{}{}:
		defer func() { <-h.reading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	h.mu.Lock()
	f, owner := h.facts, h.factsOwner
	h.mu.Unlock()
	if f != nil && owner == s && !h.triesKVMAgain(f, time.Now()) {
		return f, nil
	}
	f, err = call(ctx, h.slow, "read the hypervisor's capabilities", func(s *session) (*facts, error) {
		return h.readFacts(ctx, s)
	})
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	h.facts, h.factsOwner = f, s
	h.mu.Unlock()
	return f, nil
}

// lastFacts returns what the hypervisor said last, or nil.
func (h *host) lastFacts() *facts {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.facts
}

func versionText(v uint64) string {
	return fmt.Sprintf("%d.%d.%d", v/1_000_000, v/1_000%1_000, v%1_000)
}

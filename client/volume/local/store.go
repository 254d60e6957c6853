package local

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

// Config configures a Store. Fields that name a default may be zero.
type Config struct {
	// Dir has the data. It belongs to this store alone.
	Dir string
	// RunDir has the sockets and the records of processes, and belongs to this store alone. It must
	// last as long as the processes, and should not share a file system with Dir, which may become
	// full. GuestUser must be able to enter its parents.
	RunDir string
	// GuestUser is the user of the guests' QEMU, who alone may connect to their sockets. The default
	// is libvirt-qemu or qemu if the agent runs as root and such a user exists, else the agent's user.
	GuestUser string

	HostID structs.HostID
	// Address is where other hosts reach this one. Without it volumes cannot span hosts.
	Address netip.Addr
	// MinPort and MaxPort bound the TCP ports. The default is any free port.
	MinPort, MaxPort int
	// ReserveGiB is the free space below which the host accepts no new copy, if that is more than the
	// disk's own reserve.
	ReserveGiB int64
	Cluster    volume.Cluster
	// Guests borrows the files of the volumes that are offered. Without it none are lent.
	Guests driver.VolumeBorrower
	Logger hclog.Logger

	// CheckInterval is the time between checks of the daemons of a volume. The default is 1 s.
	CheckInterval time.Duration
	// CopyTimeout is how long writes wait for a copy before it is reported as failed. The default is
	// 10 s.
	CopyTimeout time.Duration
	// Rebuilds limits the rebuilds that this host leads at a time, those that it receives, and its
	// merges of layers. The default is 2.
	Rebuilds int
	// RebuildRate limits each rebuild and merge, in bytes per second. The default is 100 MiB/s.
	RebuildRate int64
}

// Store keeps volumes as files. It implements volume.Replicator, volume.Tracker and volume.Shortcutter.
type Store struct {
	cfg      Config
	guestUID int    // -1 for the agent's user
	instance string // tells the temporary files of this Store from those of earlier ones
	// spare is the room of the volumes' records in Dir on a full disk.
	spare diskspace.Spare

	rebuilds, pulls, merges semaphore
	directIO                func() bool
	hasDaemonUsers          func() bool

	// Tests replace these. step is called before each change of a record or process.
	step  func() error
	space func() (diskspace.Space, error)
	boot  string

	ctx    context.Context
	cancel context.CancelFunc
	users  sync.WaitGroup // of volumes

	borrowers sync.Map // structs.InstanceID by volume

	mu      sync.Mutex
	volumes map[structs.VolumeID]*vol
}

var (
	_ volume.Replicator  = (*Store)(nil)
	_ volume.Shortcutter = (*Store)(nil)
	_ volume.Tracker     = (*Store)(nil)
)

// New returns a store. It adopts the processes of an earlier one when it learns of their volumes.
func New(cfg Config) (*Store, error) {
	cfg.CheckInterval = cmp.Or(cfg.CheckInterval, time.Second)
	cfg.CopyTimeout = cmp.Or(cfg.CopyTimeout, 10*time.Second)
	cfg.Rebuilds = cmp.Or(cfg.Rebuilds, 2)
	cfg.RebuildRate = cmp.Or(cfg.RebuildRate, 100*mib)
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.MinPort < 0 || cfg.MinPort > cfg.MaxPort || cfg.MaxPort > 65535 || cfg.MinPort == 0 && cfg.MaxPort != 0 {
		return nil, structs.Errorf(structs.KindInvalid, "invalid ports %d-%d (want a range within 1-65535)",
			cfg.MinPort, cfg.MaxPort)
	}
	uid, err := qsd.GuestUID(cfg.GuestUser)
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, guestUID: uid, instance: randomName(), boot: bootID(), volumes: map[structs.VolumeID]*vol{},
		rebuilds: make(semaphore, cfg.Rebuilds), pulls: make(semaphore, cfg.Rebuilds),
		merges: make(semaphore, cfg.Rebuilds)}
	if err := s.makeDirs(); err != nil {
		return nil, err
	}
	s.spare = diskspace.Spare{Path: filepath.Join(s.cfg.Dir, ".spare"), Max: mib, Step: 4 << 10}
	s.spare.Refill()
	s.step = func() error { return nil }
	s.space = func() (diskspace.Space, error) { return diskspace.Measure(s.cfg.Dir) }
	s.directIO = sync.OnceValue(func() bool { return supportsDirectIO(s.cfg.Dir) })
	s.hasDaemonUsers = sync.OnceValue(s.checkDaemonUsers)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

func (s *Store) makeDirs() (err error) {
	if s.cfg.Dir == "" || s.cfg.RunDir == "" {
		return structs.Errorf(structs.KindInvalid, "a volume store needs directories for its data and its sockets")
	}
	if s.cfg.Dir, err = filepath.Abs(s.cfg.Dir); err != nil {
		return err
	}
	if s.cfg.RunDir, err = qsd.MakeSocketDir(s.cfg.RunDir); err != nil {
		return err
	}
	return os.MkdirAll(s.cfg.Dir, 0o700)
}

// Close implements volume.Replicator. It gives the replacement of daemons a moment to finish, so that
// guests do not have to wait for the next agent. Then it cancels all calls and waits for them.
func (s *Store) Close() {
	s.mu.Lock()
	vols := slices.Collect(maps.Values(s.volumes))
	s.mu.Unlock()
	grace, cancel := context.WithTimeout(s.ctx, s.cfg.CopyTimeout/4)
	defer cancel()
	var held []semaphore
	for _, v := range vols {
		for _, lock := range []semaphore{v.front, v.files} {
			if lock.lock(grace) == nil {
				held = append(held, lock)
			}
		}
	}
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.users.Wait()
	for _, lock := range held {
		lock.unlock()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.volumes {
		v.closeListener()
	}
}

// Info implements volume.Store.
func (s *Store) Info(context.Context) (*volumes.StoreInfo, error) {
	if err := qsd.NeedPrograms(); err != nil {
		return nil, err
	}
	s.spare.Refill() // the agent calls Info regularly
	total, free, err := diskspace.Of(s.cfg.Dir)
	if err != nil {
		return nil, volume.Classify(err)
	}
	reserve := diskspace.ReserveOr(total, s.cfg.ReserveGiB*gib)
	return &volumes.StoreInfo{Kind: "local", TotalGiB: total / gib, FreeGiB: max(free-reserve, 0) / gib,
		Replicates: s.cfg.Address.IsValid()}, nil
}

// checkSpace returns KindNoCapacity unless size more bytes fit beside the reserve.
func (s *Store) checkSpace(size int64) error {
	space, err := s.space()
	if err != nil {
		return err
	}
	if err := space.Check(size, s.cfg.ReserveGiB*gib); err != nil {
		return structs.Errorf(structs.KindNoCapacity, "%s has only its reserve left: %w", s.cfg.Dir, err)
	}
	return nil
}

// List implements volume.Store.
func (s *Store) List(context.Context) ([]volume.Found, error) {
	ids := map[structs.VolumeID]bool{}
	for _, dir := range []string{s.cfg.Dir, s.cfg.RunDir} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, volume.Classify(err)
		}
		for _, e := range entries {
			if e.IsDir() && volume.CheckID(e.Name()) == nil {
				ids[structs.VolumeID(e.Name())] = true
			}
		}
	}
	var found []volume.Found
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		v, err := s.acquire(id)
		if err != nil {
			return nil, volume.Classify(err)
		}
		size, _ := v.size() // 0 without a complete copy
		found = append(found, volume.Found{ID: id, SizeGiB: size / gib, Generation: v.generation()})
		v.release()
	}
	return found, nil
}

// Follow implements volume.Replicator.
func (s *Store) Follow(l *volumes.Layout) {
	v, err := s.acquire(l.ID)
	if err != nil {
		s.cfg.Logger.Error("cannot follow volume", "volume", l.ID, "error", err)
		return
	}
	defer v.release()
	if v.adopt(l, true) == nil {
		v.wake()
	}
}

// call runs a method of the Store for a layout that is not outdated.
func (s *Store) call(ctx context.Context, l *volumes.Layout, method func(context.Context, *vol) error) error {
	v, err := s.acquire(l.ID)
	if err != nil {
		return volume.Classify(err)
	}
	defer v.release()
	if err := v.adopt(l, false); err != nil {
		return err
	}
	defer v.wake()
	ctx, cancel := within(ctx, s.ctx)
	defer cancel()
	return volume.Classify(method(ctx, v))
}

// acquire returns the volume with an id, which the caller must release.
func (s *Store) acquire(id structs.VolumeID) (*vol, error) {
	if err := volume.CheckID(id); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "the volume store is closed")
	}
	v := s.volumes[id]
	if v == nil {
		v = newVolume(s, id)
		if err := v.load(); err != nil {
			return nil, err
		}
		s.volumes[id] = v
	}
	v.users++
	s.users.Add(1)
	return v, nil
}

// retain is acquire for a known volume. It fails if the store has closed or forgotten the volume.
func (v *vol) retain() bool {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	if v.store.ctx.Err() != nil || v.store.volumes[v.id] != v {
		return false
	}
	v.users++
	v.store.users.Add(1)
	return true
}

// release ends acquire, and forgets a volume in which this host has no part.
func (v *vol) release() {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	v.users--
	if l, _ := v.current(); v.users == 0 && (l == nil || !slices.Contains(l.Involved(), v.host)) {
		if _, err := os.Stat(v.runDir); l == nil || errors.Is(err, fs.ErrNotExist) {
			v.closeListener()
			delete(v.store.volumes, v.id)
		}
	}
	v.store.users.Done()
}

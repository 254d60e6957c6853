package local

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// vol is one volume on this host. It has two halves: the front serves guests and calls other hosts,
// the copy keeps files and answers them. The locks are taken in the order front, pulling, files.
type vol struct {
	store       *Store
	id          structs.VolumeID
	host        structs.HostID // this one
	dir, runDir string
	log         hclog.Logger
	users       int // guarded by store.mu

	state record[state]
	run   record[runState]

	mu       sync.Mutex
	layout   *volumes.Layout // nil until the first call, and after Delete; never modified
	epoch    context.Context // ends with the layout's generation
	endEpoch context.CancelFunc
	endCheck context.CancelFunc // of the running check of the data path

	// front guards the engine, the forwarder, the gateways and the following fields.
	front     semaphore
	listener  *os.File   // the guest's socket while no daemon has it
	gate      []net.Conn // in the queue of listener
	openSince time.Time  // since when the copy of an idle volume is known to be open

	lending lending

	// files guards the layers, the replica and the following fields. Its holder never waits for
	// the front of any host.
	files       semaphore
	merging     *merge
	mergeRounds int // how often the top layer was frozen for a merge
	lastRound   time.Time
	readers     atomic.Int32
	marking     atomic.Int32 // calls that are about to add a mark
	lastRead    atomic.Int64 // in Unix nanoseconds

	pulling   semaphore    // held while the copy is created or receives layers
	writeRate atomic.Int64 // limits the guests so that a rebuild can end; 0 is no limit

	wantPlain, wantHoles atomic.Int32 // calls of KeepPlain that have not been released

	frontWorker, copyWorker, mergeWorker, rebuildWorker *worker
}

func newVolume(s *Store, id structs.VolumeID) *vol {
	v := &vol{store: s, id: id, host: s.cfg.HostID, log: s.cfg.Logger.With("volume", id),
		dir: filepath.Join(s.cfg.Dir, string(id)), runDir: filepath.Join(s.cfg.RunDir, string(id)),
		front: make(semaphore, 1), files: make(semaphore, 1), pulling: make(semaphore, 1)}
	v.state.path, v.run.path = filepath.Join(v.dir, stateFile), filepath.Join(v.runDir, runFile)
	v.state.spare = &s.spare
	v.epoch, v.endEpoch = context.WithCancel(context.Background())
	v.endCheck = func() {}
	v.frontWorker = v.newWorker("serve guests", 2, v.tendFront)
	v.copyWorker = v.newWorker("serve the copy", 2, v.tendCopy)
	v.mergeWorker = v.newWorker("merge layers", 64, v.mergeLayers)
	v.rebuildWorker = v.newWorker("rebuild copies", 16, v.rebuildCopies)
	return v
}

func (v *vol) wake() {
	for _, w := range []*worker{v.frontWorker, v.copyWorker, v.mergeWorker, v.rebuildWorker} {
		w.wake()
	}
}

// current returns the newest layout, or nil, and a context that ends with its generation.
func (v *vol) current() (*volumes.Layout, context.Context) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.layout, v.epoch
}

// generation returns the highest generation that this host has seen.
func (v *vol) generation() uint64 {
	g := max(v.state.get().Generation, v.run.get().Generation)
	if l, _ := v.current(); l != nil {
		return max(g, l.Generation)
	}
	return g
}

// adopt takes a layout unless its generation is outdated. Layouts of one generation may arrive in
// any order, except that those of Follow are the newest.
func (v *vol) adopt(l *volumes.Layout, newest bool) error {
	if err := v.setAside(l.Renewed); err != nil {
		return err
	}
	seen := v.generation()
	v.mu.Lock()
	defer v.mu.Unlock()
	old, next := v.layout, l.Clone()
	if old != nil {
		seen = max(seen, old.Generation)
	}
	switch {
	case l.Generation < seen:
		return v.outdated(l.Generation, seen)
	case old != nil && old.Generation == l.Generation:
		// Within a generation no host leaves and no volume shrinks.
		next.Hosts = slices.Compact(slices.Sorted(slices.Values(append(next.Hosts, old.Hosts...))))
		next.SizeGiB = max(next.SizeGiB, old.SizeGiB)
		if !newest && old.Engine != "" {
			next.Engine, next.Copies = old.Engine, old.Copies
		}
		v.layout = &next
	default:
		v.beginEpoch(&next)
	}
	return nil
}

// beginEpoch cancels the work for the present layout. The caller holds mu.
func (v *vol) beginEpoch(l *volumes.Layout) {
	v.endEpoch()
	v.layout = l
	v.epoch, v.endEpoch = context.WithCancel(context.Background())
}

func (v *vol) outdated(generation, seen uint64) error {
	return structs.Errorf(structs.KindConflict, "volume %s is at generation %d, not %d", v.id, seen, generation)
}

// refresh adopts the layout that the servers have.
func (v *vol) refresh(ctx context.Context) (*volumes.Layout, error) {
	ctx, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout)
	defer cancel()
	l, err := v.store.cfg.Cluster.Layout(ctx, v.id)
	if err != nil {
		return nil, err
	}
	return l, v.learn(l)
}

// learn adopts a layout that the store has obtained itself.
func (v *vol) learn(l *volumes.Layout) error {
	old, _ := v.current()
	err := v.adopt(l, false)
	if err == nil && (old == nil || old.Generation != l.Generation) {
		v.wake()
	}
	return err
}

// errNewLayout makes withFront start again.
var errNewLayout = errors.New("the layout of the volume has changed")

// withFront calls f with the front locked and the newest layout. A new generation cancels f, which
// is then called again.
func (v *vol) withFront(ctx context.Context, f func(context.Context, *volumes.Layout) error) error {
	if err := v.front.lock(ctx); err != nil {
		return err
	}
	defer v.front.unlock()
	for {
		l, epoch := v.current()
		if l == nil {
			return v.noData()
		}
		limited, cancel := within(ctx, epoch)
		err := f(limited, l)
		cancel()
		if err == nil || epoch.Err() == nil || ctx.Err() != nil {
			return err
		}
	}
}

// asEngine is withFront for work that only the host of the engine may do.
func (v *vol) asEngine(ctx context.Context, f func(context.Context, *volumes.Layout) error) error {
	return v.withFront(ctx, func(ctx context.Context, l *volumes.Layout) error {
		if l.Engine != v.host {
			return v.notEngine(l)
		}
		return f(ctx, l)
	})
}

func (v *vol) notEngine(l *volumes.Layout) error {
	return structs.Errorf(structs.KindConflict, "the engine of volume %s is on host %s", v.id, l.Engine)
}

func (v *vol) noData() error {
	return structs.Errorf(structs.KindNotFound, "host %s has no data of volume %s", v.host, v.id)
}

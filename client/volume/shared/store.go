package shared

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/singleflight"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	gib = 1 << 30

	// answerTimeout is how long the storage may take to describe or identify itself.
	answerTimeout = 12 * time.Second
	// cancelTimeout is how long work may take to end after it was cancelled. Work that takes longer is
	// blocked in the storage, and is left to end by itself.
	cancelTimeout = 2 * time.Second
)

// Config configures a Store.
type Config struct {
	// RunDir has the sockets and the records of processes, and belongs to this store alone. It must be
	// on a local file system and last as long as the processes.
	RunDir string
	HostID structs.HostID
	Logger hclog.Logger

	// PollInterval is the time between two checks of a connected volume in the storage.
	PollInterval time.Duration
	// PollAlways makes each check read the records, so that a host that was left out ends its daemon
	// even if it cannot reach the servers. Otherwise only hosts without the engine read them, to learn
	// of growth.
	PollAlways bool
	// Step is called before each change of a process. If it fails, the change is not made.
	Step func() error
}

// Store keeps volumes in a Backend. It implements volume.Store.
type Store struct {
	cfg      Config
	backend  Backend
	guestUID int

	questions singleflight.Group // calls of Backend.Info and Backend.Identify
	// connecting orders the changes of a volume's daemon, and snapshotting its snapshots.
	connecting, snapshotting locks

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // also orders additions to running before Close
	watched map[structs.VolumeID]bool
}

var _ volume.Store = (*Store)(nil)

// New returns a store that has adopted the daemons of an earlier one. It does not wait for the
// storage. The caller must close the store.
func New(backend Backend, cfg Config) (*Store, error) {
	if cfg.RunDir == "" || cfg.HostID == "" {
		return nil, structs.Errorf(structs.KindInvalid, "a volume store needs a host and a directory for its sockets")
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	s := &Store{cfg: cfg, backend: backend, watched: map[structs.VolumeID]bool{}}
	var err error
	if s.cfg.RunDir, err = qsd.MakeSocketDir(cfg.RunDir); err != nil {
		return nil, err
	}
	if s.guestUID, err = qsd.GuestUID(""); err != nil {
		return nil, err
	}
	connected, views, err := s.scanRunDir()
	if err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	for _, id := range connected {
		s.watch(id)
	}
	for _, v := range views {
		s.sweepView(v)
	}
	return s, nil
}

// Close cancels all calls and stops the store's goroutines. Daemons that serve guests continue.
func (s *Store) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(2 * cancelTimeout):
		s.cfg.Logger.Warn("closing a volume store whose storage does not answer")
	}
}

// spawn runs f in a goroutine, unless the store is closed.
func (s *Store) spawn(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() == nil {
		s.running.Go(f)
	}
	return s.ctx.Err() == nil
}

// bounded runs f, but returns soon after ctx has ended or the store is closed, even if f is blocked in
// a system call. The caller must not use the results of f after an error.
func (s *Store) bounded(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	result := make(chan error, 1)
	if !s.spawn(func() { result <- f(ctx) }) {
		return structs.Errorf(structs.KindUnavailable, "the volume store is closed")
	}
	select {
	case err := <-result:
		return volume.Classify(err)
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return volume.Classify(err)
	case <-time.After(cancelTimeout):
		return structs.Errorf(structs.KindUnavailable, "the storage does not answer: %w", ctx.Err())
	}
}

// ask calls a method of the backend that describes the storage. Callers share one call, so storage
// that hangs blocks one goroutine or process for each method. All other use of the storage follows a
// successful question.
func ask[T any](ctx context.Context, s *Store, name string, method func(context.Context) (T, error)) (T, error) {
	answer := s.questions.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(s.ctx, answerTimeout)
		defer cancel()
		return method(ctx)
	})
	ctx, cancel := context.WithTimeout(ctx, answerTimeout+cancelTimeout)
	defer cancel()
	select {
	case a := <-answer:
		return a.Val.(T), volume.Classify(a.Err)
	case <-ctx.Done():
		return *new(T), structs.Errorf(structs.KindUnavailable, "the storage does not answer: %w", ctx.Err())
	}
}

// Info implements volume.Store.
func (s *Store) Info(ctx context.Context) (*volumes.StoreInfo, error) {
	if err := qsd.NeedPrograms(); err != nil {
		return nil, err
	}
	info, err := ask(ctx, s, "info", s.backend.Info)
	if err != nil {
		return nil, err
	}
	return new(*info), nil
}

// checkStorage returns KindUnavailable unless the backend reaches the storage of a layout.
func (s *Store) checkStorage(ctx context.Context, l *volumes.Layout) error {
	id, err := ask(ctx, s, "identify", s.backend.Identify)
	if (err == nil || errors.Is(err, sharedfs.ErrUnsafe)) && id != l.Shared {
		return structs.Errorf(structs.KindUnavailable, "volume %s is in the storage %q, but this host reaches %q: "+
			"is it mounted, and configured as on the other hosts?", l.ID, l.Shared, id)
	}
	return err
}

// call runs a method that uses the storage of a layout.
func (s *Store) call(ctx context.Context, l *volumes.Layout, method func(context.Context) error) error {
	if err := volume.CheckID(l.ID); err != nil {
		return err
	}
	return s.bounded(ctx, func(ctx context.Context) error {
		if err := s.checkStorage(ctx, l); err != nil {
			return err
		}
		err := method(ctx)
		if structs.IsKind(err, structs.KindNotFound) { // the storage may have been unmounted meanwhile
			return cmp.Or(s.checkStorage(ctx, l), err)
		}
		return err
	})
}

// scanRunDir returns the volumes that are connected on this host, and the views.
func (s *Store) scanRunDir() (connected []structs.VolumeID, views []view, err error) {
	entries, err := os.ReadDir(s.cfg.RunDir)
	for _, e := range entries {
		id, _, isView := strings.Cut(e.Name(), ".")
		switch {
		case !e.IsDir() || volume.CheckID(id) != nil:
		case isView:
			views = append(views, view{volume: structs.VolumeID(id), name: e.Name()})
		default:
			connected = append(connected, structs.VolumeID(id))
		}
	}
	return connected, views, err
}

// List implements volume.Store. It returns the volumes that are connected on this host, all without
// a size.
func (s *Store) List(context.Context) ([]volume.Found, error) {
	connected, _, err := s.scanRunDir()
	var found []volume.Found
	for _, id := range connected {
		f := volume.Found{ID: id}
		if c, _ := s.connection(id); c != nil {
			f.Generation = c.Layout.Generation
		}
		found = append(found, f)
	}
	return found, volume.Classify(err)
}

// Package objectstore keeps the data of S3's objects on the servers of the cluster.
//
// A blob is one immutable file on each of its keepers. The state decides which blobs exist
// (nomadlike/entity/objects): a server follows its changes, copies what it lacks, and removes the rest.
// Below its directory it has
//
//	blobs/XX/ID  the blobs
//	staging/     copies that are arriving from other servers
//	unknown/ID   files from before a restore that the state does not refer to
package objectstore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// Cluster is the part of nomadlike.Core that a Store uses.
type Cluster interface {
	fsm.Proposer
	fsm.Source
	Stale() state.Reader
	WallClock() *clock.Guard
}

// Config configures a Store.
type Config struct {
	ID  structs.ServerID // this server
	Dir string           // is created with the first blob
	// Peers returns all servers, also those without a vote. If it is nil, this server is the only one.
	Peers func() []nomadlike.Peer
	Pool  *rpc.Pool
	// Copies is the number of servers that keep each blob; 0 is all.
	Copies int
	// Reserve is the number of bytes that must stay free, if that is more than the disk's own reserve.
	Reserve int64
	// Verify is the interval between two checks of all files; 0 is never.
	Verify time.Duration
	// Interval is how often the store looks for changes of the state; 0 is a second.
	Interval time.Duration
	Logger   hclog.Logger
}

// Store gives one server access to all blobs. Safe for concurrent use.
type Store struct {
	cfg     Config
	cluster Cluster
	ctx     context.Context // of copies that outlast their upload; ends with Run
	cancel  context.CancelFunc

	folders  sync.Map                 // paths of those that exist durably
	promised atomic.Int64             // bytes that open files have yet to write
	progress atomic.Pointer[progress] // nil until the first repair
	// lingering has an element for each blob that is still being sent after its Spread.
	lingering chan struct{}

	sessionMu sync.Mutex // also held while a session is opened
	session   *session

	mu       sync.Mutex
	arrived  map[objects.BlobID]bool          // files whose record has not been seen
	damaged  map[objects.BlobID]bool          // files to copy again; false if one was only missing
	pins     map[objects.BlobID]int           // readers
	fetching map[objects.BlobID]chan struct{} // closed at the end of the copy

	// handover orders the removal of a surplus copy and this server's word that it keeps one.
	handover sync.Mutex
}

// New returns a store. The caller must call Register if there are other servers, and Run.
func New(cfg Config, cluster Cluster) (*Store, error) {
	cfg.Interval, cfg.Logger = cmp.Or(cfg.Interval, time.Second), cmp.Or(cfg.Logger, hclog.NewNullLogger())
	if cfg.Peers == nil {
		cfg.Peers = func() []nomadlike.Peer { return []nomadlike.Peer{{ID: cfg.ID, Voter: true, Leader: true}} }
	}
	s := &Store{cfg: cfg, cluster: cluster, arrived: map[objects.BlobID]bool{}, damaged: map[objects.BlobID]bool{},
		pins: map[objects.BlobID]int{}, fetching: map[objects.BlobID]chan struct{}{},
		lingering: make(chan struct{}, maxLingering)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, os.RemoveAll(filepath.Join(cfg.Dir, "staging"))
}

// Run repairs, removes and verifies this server's files until ctx ends.
func (s *Store) Run(ctx context.Context) {
	defer s.cancel()
	var wg sync.WaitGroup
	every := func(interval time.Duration, what string, work func(context.Context) error) {
		wg.Go(func() {
			wait.Sleep(ctx, interval)
			duty.Loop{Subject: what, Retry: interval}.Run(ctx, func(r *duty.Round) error {
				err := work(ctx)
				r.After(interval)
				if structs.IsKind(err, structs.KindUnavailable) { // the server's health shows that
					return nil
				}
				return err
			})
		})
	}
	every(s.cfg.Interval, "repair of objects", (&keeper{Store: s}).pass)
	every(s.cfg.Interval, "settling of uploads", s.settle)
	if s.cfg.Verify > 0 {
		every(min(s.cfg.Verify, verifyDelay), "verification of objects", s.verifyIfDue)
	}
	wg.Wait()
}

// progress is the result of the last repair among these voters.
type progress struct {
	voters []nomadlike.Peer
	status structs.ImageCopies
	lost   []objects.BlobID // those of its share that no server has
}

// Status reports whether this server had its share of the blobs when it last looked.
func (s *Store) Status() structs.ImageCopies {
	if objects.BlobCount(s.cluster.Stale()) == 0 {
		return structs.ImagesComplete
	}
	if p := s.progress.Load(); p != nil && slices.Equal(p.voters, s.voters()) {
		return p.status
	}
	return structs.ImagesCopying
}

// path returns the file of a valid id. 256 consecutive blobs share a folder.
func (s *Store) path(id objects.BlobID) string {
	return filepath.Join(s.cfg.Dir, "blobs", string(id[len(id)-4:len(id)-2]), string(id))
}

func (s *Store) unknownPath(id objects.BlobID) string {
	return filepath.Join(s.cfg.Dir, "unknown", string(id))
}

// has reports whether there is a file of the right length.
func (s *Store) has(id objects.BlobID, size int64) bool {
	info, err := os.Stat(s.path(id))
	return err == nil && info.Size() == fileSize(size)
}

// makeFolder creates a folder below Dir's parent durably.
func (s *Store) makeFolder(path string) error {
	if _, ok := s.folders.Load(path); ok {
		return nil
	}
	if path != filepath.Clean(s.cfg.Dir) {
		if err := s.makeFolder(filepath.Dir(path)); err != nil {
			return err
		}
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := atomicfile.Sync(filepath.Dir(path)); err != nil {
		return err
	}
	s.folders.Store(path, true)
	return nil
}

// inFolder calls create after it has made the folder of path. An operator may have removed a known one.
func (s *Store) inFolder(path string, create func() error) (err error) {
	for range 2 {
		if err = s.makeFolder(filepath.Dir(path)); err == nil {
			err = create()
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
		s.folders.Clear()
	}
	return err
}

// move renames a file. That is not durable until its new folder is synced.
func (s *Store) move(from, to string) error {
	// plain rename: an upload syncs the folder, and a repair repeats other moves
	return s.inFolder(to, func() error { return os.Rename(from, to) })
}

// noteArrival tells the keeper of a new file, which ends the damage of an earlier one.
func (s *Store) noteArrival(id objects.BlobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.arrived[id] = true
	delete(s.damaged, id)
}

// noteLack tells the keeper of a file that is missing or damaged.
func (s *Store) noteLack(id objects.BlobID, damaged bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.damaged[id] = s.damaged[id] || damaged
}

var errFull = objects.Refuse(structs.KindNoCapacity, "InsufficientStorage",
	"The servers have too little free disk space for the object.")

// diskError returns errFull for a full disk.
func diskError(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return errFull
	}
	return err
}

// promise sets bytes aside for a file, unless that would touch the reserve.
func (s *Store) promise(bytes int64) error {
	promised := s.promised.Add(bytes)
	space, err := diskspace.Measure(s.cfg.Dir)
	if err == nil && space.Check(promised, s.cfg.Reserve) != nil {
		err = errFull
	}
	if err != nil {
		s.promised.Add(-bytes)
	}
	return err
}

// voters returns the servers with a vote.
func (s *Store) voters() []nomadlike.Peer {
	peers := slices.DeleteFunc(slices.Clone(s.cfg.Peers()), func(p nomadlike.Peer) bool { return !p.Voter })
	for i := range peers {
		peers[i].Leader = false // lists are compared to find changes of members
	}
	return peers
}

func (s *Store) isSelf(p nomadlike.Peer) bool { return p.ID == s.cfg.ID }

// keepers returns the voters that must have a blob.
func (s *Store) keepers(id objects.BlobID, voters []nomadlike.Peer) []nomadlike.Peer {
	if s.cfg.Copies == 0 {
		return voters
	}
	ids := make([]structs.ServerID, len(voters))
	for i, p := range voters {
		ids[i] = p.ID
	}
	ids = blob.Keepers(string(id), ids, s.cfg.Copies)
	return slices.DeleteFunc(slices.Clone(voters), func(p nomadlike.Peer) bool { return !slices.Contains(ids, p.ID) })
}

// keeps reports whether this server must have a blob. A new server copies its share before it gets a vote.
func (s *Store) keeps(id objects.BlobID, voters []nomadlike.Peer) bool {
	if !slices.ContainsFunc(voters, s.isSelf) {
		voters = append(slices.Clone(voters), nomadlike.Peer{ID: s.cfg.ID})
	}
	return slices.ContainsFunc(s.keepers(id, voters), s.isSelf)
}

// others returns the addresses of the other servers in the order in which to ask them.
func (s *Store) others(peers []nomadlike.Peer) (addrs []string) {
	for _, p := range peers {
		if !s.isSelf(p) {
			addrs = append(addrs, p.Addr)
		}
	}
	if len(addrs) < 2 {
		return addrs
	}
	return s.cfg.Pool.Rank(addrs)
}

package objectstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	bucket   = objects.BucketRef{Name: "b", ID: "id"}
	noLimits = objects.Limits{ClusterObjects: -1, Buckets: -1, Objects: -1, Bytes: -1}
)

// cluster has stores that share one state, and reach each other over RPC.
type cluster struct {
	t       *testing.T
	core    *coretest.Core
	copies  int
	servers []*server

	mu    sync.Mutex
	peers []nomadlike.Peer
}

type server struct {
	*Store
	dir  string
	free atomic.Int64
	disk sync.Mutex // stalls new files while it is held
	stop func()
}

func newCluster(t *testing.T, servers, copies int) *cluster {
	t.Parallel()
	return startCluster(t, servers, copies)
}

func startCluster(t *testing.T, servers, copies int) *cluster {
	c := &cluster{t: t, core: coretest.New(), copies: copies}
	_, err := objects.BucketCreate.Propose(t.Context(), c.core, &objects.BucketCreateRequest{Limits: noLimits,
		Bucket: objects.Bucket{Name: bucket.Name, ID: bucket.ID, ProjectID: "p"}})
	require.NoError(t, err)
	for i := range servers {
		c.start(i, true)
	}
	return c
}

// start starts a server, which keeps its directory if it had one.
func (c *cluster) start(i int, voter bool) *server {
	s := &server{dir: filepath.Join(c.t.TempDir(), "objects")}
	if i < len(c.servers) {
		s.dir = c.servers[i].dir
	}
	s.free.Store(1 << 40)
	listener, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(c.t, err)
	peer, pool := nomadlike.Peer{ID: structs.ServerID(fmt.Sprint("s", i)), Addr: listener.Addr().String(), Voter: voter,
		Leader: i == 0}, rpc.NewPool(nil)
	c.setPeer(peer.ID, peer)
	c.t.Cleanup(diskspace.Pretend(s.dir, func() diskspace.Space {
		s.disk.Lock()
		defer s.disk.Unlock()
		return diskspace.Space{Total: 3 << 20, Free: s.free.Load()} // with a reserve of 1 MiB
	}))
	s.Store, err = New(Config{ID: peer.ID, Dir: s.dir, Pool: pool, Copies: c.copies, Interval: 5 * time.Millisecond,
		Peers: func() []nomadlike.Peer {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.peers
		}}, c.core)
	require.NoError(c.t, err)
	s.Register(listener)
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	wg.Go(listener.Serve)
	wg.Go(func() { s.Run(ctx) })
	s.stop = sync.OnceFunc(func() { cancel(); listener.Close(); pool.Close(); wg.Wait() })
	c.t.Cleanup(s.stop)
	if i == len(c.servers) {
		c.servers = append(c.servers, nil)
	}
	c.servers[i] = s
	return s
}

// setPeer replaces or removes a peer.
func (c *cluster) setPeer(id structs.ServerID, with ...nomadlike.Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(c.peers), func(p nomadlike.Peer) bool { return p.ID == id })
	c.peers = append(others, with...)
}

func random(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(data)
	return data
}

// spread writes a blob that has no record yet.
func (c *cluster) spread(s *server, data []byte) (*Writer, objects.Piece, error) {
	w, err := s.Create(c.t.Context(), int64(len(data)))
	require.NoError(c.t, err)
	for part := range slices.Chunk(data, 100_000) {
		_, err = w.Write(part)
		require.NoError(c.t, err)
	}
	piece, err := w.Spread(c.t.Context())
	return w, piece, err
}

func (c *cluster) commit(key string, p objects.Piece) error {
	_, err := objects.Put.Propose(c.t.Context(), c.core, &objects.PutRequest{Bucket: bucket, Fresh: true,
		Limits: noLimits, Object: objects.Object{Key: key, Size: p.Size, Pieces: []objects.Piece{p}}})
	return err
}

func (c *cluster) put(s *server, key string, data []byte) objects.Piece {
	w, piece, err := c.spread(s, data)
	require.NoError(c.t, err)
	defer w.Close()
	require.NoError(c.t, c.commit(key, piece))
	return piece
}

func (c *cluster) delete(key string) {
	_, err := objects.Delete.Propose(c.t.Context(), c.core, &objects.DeleteRequest{Bucket: bucket,
		Objects: []objects.Deletion{{Key: key}}})
	require.NoError(c.t, err)
}

func (s *server) read(offset, length int64, pieces ...objects.Piece) ([]byte, error) {
	r, err := s.Open(context.Background(), pieces, offset, length)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func (s *server) files(folder string) (n int) {
	_ = s.walk(folder, func(objects.BlobID, string) error { n++; return nil })
	return n
}

func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	require.Eventually(c.t, done, time.Minute, 2*time.Millisecond, what)
}

// awaitFiles waits until each server has so many files below a folder.
func (c *cluster) awaitFiles(folder string, want ...int) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		var have []int
		for _, s := range c.servers {
			have = append(have, s.files(folder))
		}
		assert.Equal(t, want, have)
	}, time.Minute, 2*time.Millisecond)
}

// passes waits until the running servers have removed what they were going to remove.
func (c *cluster) passes(s *server) {
	p := c.put(s, "marker", []byte("x"))
	c.delete("marker")
	c.await("removal of a marker", func() bool {
		return !slices.ContainsFunc(c.servers, func(s *server) bool { return s.has(p.Blob, 1) })
	})
}

func damage(t *testing.T, s *server, p objects.Piece, offset int64) {
	f, err := os.OpenFile(s.path(p.Blob), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("damage"), offset)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func (s *server) isIntact(p objects.Piece, data []byte) bool {
	file, _ := os.ReadFile(s.path(p.Blob))
	return bytes.HasPrefix(file, data)
}

func TestRanges(t *testing.T) {
	c := newCluster(t, 2, 1)
	var (
		all    []byte
		pieces []objects.Piece
	)
	for i, size := range []int{1, blockSize, 0, chunkSize + 1, 3*chunkSize - 1} {
		all, pieces = append(all, random(size)...), append(pieces, c.put(c.servers[i%2], fmt.Sprint(i), random(size)))
	}
	c.await("one copy of each", func() bool { return c.servers[0].files("")+c.servers[1].files("") == 4 })
	size := int64(len(all))
	for i := range 100 {
		offset := rand.Int64N(size + 1)
		length := rand.Int64N(size - offset + 1)
		if i < 2 {
			offset, length = 0, size
		}
		got, err := c.servers[i%2].read(offset, length, pieces...)
		require.NoError(t, err)
		require.True(t, bytes.Equal(all[offset:offset+length], got), "%d bytes from %d", length, offset)
	}
}

func TestMajorityHasAnAcknowledgedBlob(t *testing.T) {
	c := newCluster(t, 3, 0)
	c.servers[2].stop()
	small, large := c.put(c.servers[0], "small", random(10)), c.put(c.servers[0], "large", random(1<<20))
	require.True(t, c.servers[1].has(small.Blob, small.Size) && c.servers[1].has(large.Blob, large.Size))
	c.servers[1].stop()
	w, _, err := c.spread(c.servers[0], random(10))
	require.ErrorIs(t, err, errTooFew)
	w.Close()
	c.awaitFiles("", 2, 2, 0)

	c.servers[0].stop()
	late := c.start(2, true)
	c.await("a status that says so", func() bool { return late.Status() == structs.ImagesWaiting })
	_, err = late.read(0, 1, large)
	require.ErrorIs(t, err, errUnreachable)
	c.start(1, true)
	c.awaitFiles("blobs", 2, 2, 2)
	require.True(t, late.isIntact(large, random(1<<20)))
}

func TestDamagedBlockIsNeverReturned(t *testing.T) {
	c, data := newCluster(t, 2, 0), random(1<<20)
	p, a, b := c.put(c.servers[0], "k", data), c.servers[0], c.servers[1]
	damage(t, a, p, 600_000)
	got, err := a.read(100, p.Size-100, p)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data[100:], got))
	c.await("repair after a read", func() bool { return a.isIntact(p, data) })

	damage(t, b, p, 5)
	require.NoError(t, b.verifyIfDue(t.Context()))
	c.await("repair after a verification", func() bool { return b.isIntact(p, data) })

	damage(t, a, p, 600_000)
	damage(t, b, p, 600_000)
	_, err = a.read(600_001, 1, p)
	require.ErrorIs(t, err, errLost)
	c.passes(a)
	got, err = a.read(0, 1000, p)
	require.NoError(t, err, "the only copies stay")
	require.Equal(t, data[:1000], got)
}

func TestFilesFollowTheirRecords(t *testing.T) {
	c := newCluster(t, 3, 0)
	s := c.servers[0]
	for range 20 { // most come and go between two passes
		c.put(s, "k", random(10))
	}
	c.awaitFiles("", 1, 1, 1)
	first, second := c.put(s, "k", random(10)), c.put(s, "l", random(20))
	r, err := s.Open(t.Context(), []objects.Piece{first, second}, 0, 30)
	require.NoError(t, err)
	c.delete("k")
	c.delete("l")
	c.passes(s)
	c.awaitFiles("", 2, 0, 0)
	got, err := io.ReadAll(r)
	require.NoError(t, err, "a reader outlasts the deletion")
	require.Equal(t, append(random(10), random(20)...), got)
	require.NoError(t, r.Close())
	c.awaitFiles("", 0, 0, 0)
}

// A file stays for as long as its command can come, and the command is refused once the file can go.
func TestFileWithoutRecord(t *testing.T) {
	c := newCluster(t, 3, 0)
	slow, slowPiece, err := c.spread(c.servers[1], random(10))
	require.NoError(t, err)
	failed, failedPiece, err := c.spread(c.servers[1], random(20))
	require.NoError(t, err)
	c.awaitFiles("", 2, 2, 2)
	failed.Close()
	c.awaitFiles("", 1, 1, 1)
	require.True(t, structs.IsKind(c.commit("late", failedPiece), structs.KindUnavailable))
	c.passes(c.servers[1])
	require.NoError(t, c.commit("slow", slowPiece))
	slow.Close()

	for i, end := range []func(){func() { c.start(1, true) }, func() { c.setPeer("s2") }} {
		w, piece, err := c.spread(c.servers[i+1], random(30))
		require.NoError(t, err)
		c.awaitFiles("", 2, 2, 2)
		c.servers[i+1].stop()
		w.close()
		end() // the server restarts, or is removed
		c.awaitFiles("", 1, 1, 1+i)
		require.Error(t, c.commit("late", piece))
	}
}

func TestNewServerCopiesItsShare(t *testing.T) {
	c := newCluster(t, 3, 2)
	var pieces []objects.Piece
	for i := range 30 {
		pieces = append(pieces, c.put(c.servers[i%3], fmt.Sprint(i), random(i+1)))
	}
	for old := range 3 {
		c.servers[old].stop()
		s := c.start(3+old, false)
		c.setPeer(c.servers[old].cfg.ID)
		for _, s := range c.servers[old+1:] {
			c.await("the share", func() bool {
				return s.Status() == structs.ImagesComplete && !slices.ContainsFunc(pieces, func(p objects.Piece) bool {
					return s.keeps(p.Blob, s.voters()) && !s.has(p.Blob, p.Size)
				})
			})
		}
		s.stop()
		c.start(3+old, true)
	}
	c.await("two copies of each", func() bool {
		return c.servers[3].files("")+c.servers[4].files("")+c.servers[5].files("") == 60
	})
	for i, p := range pieces {
		got, err := c.servers[5].read(0, p.Size, p)
		require.NoError(t, err)
		require.Equal(t, random(i+1), got)
	}
}

func TestReserveStaysFree(t *testing.T) {
	c := newCluster(t, 3, 0)
	s := c.servers[0]
	s.free.Store(1<<20 + 1500)
	w, err := s.Create(t.Context(), 1000)
	require.NoError(t, err)
	_, err = s.Create(t.Context(), 1000)
	require.ErrorIs(t, err, errFull, "running uploads count")
	w.Close()

	c.servers[1].free.Store(0)
	c.put(s, "k", random(1000))
	c.await("a status that says so", func() bool { return c.servers[1].Status() == structs.ImagesCopying })
	c.servers[2].free.Store(0)
	w, _, err = c.spread(s, random(1000))
	require.ErrorIs(t, err, errFull)
	w.Close()
	c.awaitFiles("", 1, 0, 1)
	c.servers[1].free.Store(1 << 30)
	c.awaitFiles("", 1, 1, 1)
}

func TestRestoreKeepsNewerFiles(t *testing.T) {
	c := newCluster(t, 2, 0)
	s := c.servers[0]
	save := func() []byte {
		var b bytes.Buffer
		require.NoError(t, c.core.Stale().Persist(&b))
		return b.Bytes()
	}
	restore := func(snapshot []byte) {
		_, err := c.core.Restore(t.Context(), snapshot)
		require.NoError(t, err)
	}
	kept, deleted := c.put(s, "kept", random(1)), c.put(s, "deleted", random(2))
	older := save()
	c.delete("deleted")
	added := c.put(s, "added", random(3))
	c.passes(s)
	newer := save()
	running, piece, err := c.spread(s, random(4))
	require.NoError(t, err)

	restore(older)
	require.Error(t, c.commit("running", piece))
	running.Close()
	c.awaitFiles("unknown", 2, 2)
	_, err = s.read(0, 1, kept)
	require.NoError(t, err)
	_, err = s.read(0, 2, deleted)
	require.ErrorIs(t, err, errLost)
	c.await("a lost blob holds up no vote", func() bool { return s.Status() == structs.ImagesComplete })
	c.passes(s)

	restore(newer)
	c.awaitFiles("unknown", 1, 1)
	got, err := s.read(0, 3, added)
	require.NoError(t, err)
	require.Equal(t, random(3), got)

	long := time.Now().AddDate(-1, 0, 0)
	require.NoError(t, os.Chtimes(filepath.Join(s.dir, "unknown", string(piece.Blob)), long, long))
	s.stop()
	c.start(0, true)
	s = c.servers[0]
	c.passes(s)
	c.awaitFiles("unknown", 1, 1)
	c.await("the report", func() bool {
		u := backups.GetUnknown(s.cluster.Stale(), s.unknownID())
		return u != nil && u.Files == 1
	})
	_, err = volumes.DeleteUnknown.Propose(t.Context(), s.cluster, &backups.IDRequest{ID: s.unknownID()})
	require.NoError(t, err)
	c.await("the end of the record", func() bool { return backups.GetUnknown(s.cluster.Stale(), s.unknownID()) == nil })
	c.awaitFiles("unknown", 0, 1)
}

func TestIDsAreNoPaths(t *testing.T) {
	s := newCluster(t, 1, 0).servers[0]
	for _, id := range []objects.BlobID{"", "../x", "../../../-aaaa-aaaa-aaaa-aaaaaaaaaaa"} {
		_, err := s.rpcStore(t.Context(), &storeRequest{ID: id, Size: 1, Whole: newChunk([]byte("x"))})
		require.ErrorIs(t, err, errRequest)
	}
	require.NoDirExists(t, s.dir)
}

// makeUnreadable replaces a file with one that cannot be opened.
func makeUnreadable(t *testing.T, s *server, p objects.Piece) {
	require.NoError(t, os.Remove(s.path(p.Blob)))
	require.NoError(t, os.Symlink(s.path(p.Blob), s.path(p.Blob)))
}

func TestUnreadableFileStopsNoRepair(t *testing.T) {
	c, data := newCluster(t, 3, 0), random(10)
	first, second := c.put(c.servers[0], "first", data), c.put(c.servers[0], "second", data)
	c.awaitFiles("blobs", 2, 2, 2)
	c.passes(c.servers[0])
	require.NoError(t, os.RemoveAll(c.servers[2].dir))
	makeUnreadable(t, c.servers[0], first) // whichever server is asked first fails for one blob
	makeUnreadable(t, c.servers[1], second)
	for _, s := range slices.Backward(c.servers) {
		require.NoError(t, s.verifyIfDue(t.Context()))
		c.await("repair", func() bool { return s.isIntact(first, data) && s.isIntact(second, data) })
	}
}

func TestDamagedCopiesCompleteEachOther(t *testing.T) {
	c, data := newCluster(t, 2, 0), random(4*chunkSize)
	p := c.put(c.servers[0], "k", data)
	for i := range 4 {
		damage(t, c.servers[i%2], p, int64(i*chunkSize))
	}
	got, err := c.servers[0].read(0, p.Size, p)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
	c.await("repair", func() bool { return c.servers[0].isIntact(p, data) && c.servers[1].isIntact(p, data) })
}

func TestDamageOutlastsAChangeOfVoters(t *testing.T) {
	c, data := newCluster(t, 2, 0), random(10)
	p, s := c.put(c.servers[0], "k", data), c.servers[0]
	c.servers[1].stop()
	damage(t, s, p, 0)
	require.NoError(t, s.verifyIfDue(t.Context()))
	c.await("a status that says so", func() bool { return s.Status() == structs.ImagesWaiting })
	c.start(1, true) // at another address
	c.await("repair", func() bool { return s.isIntact(p, data) })
}

// An operator unpacks an archive on a server that is not the keeper of the damaged blob.
func TestDamagedCopyReplacesNoGoodOne(t *testing.T) {
	c, data := newCluster(t, 2, 1), random(10)
	p := c.put(c.servers[0], "k", data)
	k := slices.IndexFunc(c.servers, func(s *server) bool { return s.keeps(p.Blob, s.voters()) })
	keeper, other := c.servers[k], c.servers[1-k]
	c.await("one copy", func() bool { return keeper.files("blobs") == 1 && other.files("") == 0 })
	archived, err := os.ReadFile(keeper.path(p.Blob))
	require.NoError(t, err)
	other.stop()
	damage(t, keeper, p, 0)
	require.NoError(t, os.MkdirAll(filepath.Dir(other.path(p.Blob)), 0o700))
	require.NoError(t, os.WriteFile(other.path(p.Blob), archived, 0o600))
	other = c.start(1-k, true)
	c.await("one copy", func() bool { return other.files("") == 0 })
	require.True(t, keeper.isIntact(p, data))
}

func TestUploadNeedsKnownVoters(t *testing.T) {
	c := newCluster(t, 1, 0)
	c.setPeer("s0") // as while Raft shuts down
	w, _, err := c.spread(c.servers[0], random(10))
	require.ErrorIs(t, err, errTooFew)
	w.Close()
}

// The return of a million files takes time, and DataLost tells a user to delete the object.
func TestFileIsReadBeforeItReturnsFromUnknown(t *testing.T) {
	c := newCluster(t, 1, 0)
	s := c.servers[0]
	p := c.put(s, "k", random(10))
	s.stop()
	require.NoError(t, os.Mkdir(filepath.Join(s.dir, "unknown"), 0o700))
	require.NoError(t, os.Rename(s.path(p.Blob), filepath.Join(s.dir, "unknown", string(p.Blob))))
	got, err := s.read(0, p.Size, p)
	require.NoError(t, err)
	require.Equal(t, random(10), got)
}

// The test is not parallel, because it counts the goroutines of the process.
func TestStalledServer(t *testing.T) {
	c := startCluster(t, 3, 0)
	stalled := c.servers[2]
	c.passes(stalled)
	stalled.disk.Lock()
	resume := sync.OnceFunc(stalled.disk.Unlock)
	defer resume()
	const blobs = 2 * maxLingering
	for i := range blobs {
		c.put(c.servers[0], fmt.Sprint(i), random(10))
	}
	assert.Equal(t, structs.ImagesCopying, stalled.Status(), "while its first copy lasts")
	stacks := make([]byte, 16<<20)
	assert.Eventually(t, func() bool {
		return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("/rpc.Call[")) <= maxLingering
	}, 10*time.Second, 10*time.Millisecond, "each call holds the data of its blob")
	resume()
	c.awaitFiles("blobs", blobs, blobs, blobs)
}

// A blob moves from the server that has received it to its keeper, while a third one asks each of them.
func TestReadDuringAHandover(t *testing.T) {
	testtool.Slow(t)
	c, data := newCluster(t, 3, 1), random(10)
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := range 25 {
				p := c.put(c.servers[0], fmt.Sprint(w, "-", i), data)
				for done := false; !done; {
					done = !c.servers[0].has(p.Blob, p.Size) || c.servers[0].keeps(p.Blob, c.servers[0].voters())
					if _, err := c.servers[1].read(0, p.Size, p); !assert.NoError(t, err) {
						return
					}
				}
			}
		})
	}
	wg.Wait()
}

func TestFailingRoundShows(t *testing.T) {
	c := newCluster(t, 1, 1)
	s := c.servers[0]
	c.put(s, "key", random(1))
	s.stop() // leaves a session for the next process to end
	restarted, err := New(s.cfg, dutytest.Refusing{Core: c.core})
	require.NoError(t, err)
	dutytest.Fails(t, "settling of uploads: "+dutytest.Refusal, restarted.Run)
}

func TestBackupOfTheCloudHoldsDeletedData(t *testing.T) {
	c := newCluster(t, 1, 0)
	s := c.servers[0]
	held := c.put(s, "held", random(10))
	c.core.Write(func(tx *state.Txn) {
		require.NoError(t, backups.Begin(tx, backups.Backup{ID: "b", Key: backups.Key{Kind: backups.KindCloud}}, nil))
	})
	c.delete("held")
	require.Never(t, func() bool { return s.files("blobs") == 0 }, 200*time.Millisecond, 5*time.Millisecond)
	data, err := s.read(0, held.Size, held)
	require.NoError(t, err)
	require.Equal(t, random(10), data)
	c.core.Write(func(tx *state.Txn) { backups.End(tx, "b", backups.Failed, "", "") })
	require.Eventually(t, func() bool { return s.files("blobs") == 0 }, time.Minute, 5*time.Millisecond)
}

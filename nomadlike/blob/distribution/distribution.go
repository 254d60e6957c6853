// Package distribution stores the bytes of images on the servers of the cluster. Every image has a
// set of servers that must hold a copy (its keepers). This package brings new images to them,
// repairs missing or damaged copies, and sends images to compute hosts.
package distribution

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Cluster is the part of a cluster server that Store uses.
type Cluster interface {
	fsm.Proposer
	// Read returns a linearizable snapshot of the state.
	Read(ctx context.Context) (state.Reader, error)
	// Stale returns this server's newest snapshot, which may lag behind the leader's.
	Stale() state.Reader
	// Peers returns the Raft peers that have a vote.
	Peers() ([]consensus.Peer, error)
	// OtherServers returns the RPC addresses of the other servers of the region that are alive.
	OtherServers() []string
}

// Config configures a Store.
type Config struct {
	ID        structs.ServerID // this server
	Advertise string           // this server's RPC address
	DataDir   string           // "" stores the images in a temporary directory
	Pool      *rpc.Pool
	Logger    hclog.Logger

	// Copies is the number of servers that hold each image. 0 means all servers.
	Copies int
	// Verify is the interval between two checks of all stored images against their hashes. 0
	// disables the checks.
	Verify time.Duration
	// Source reads an image from a store outside of the cluster, for example an HTTP location. Nil
	// means that no such store is configured.
	Source func(ctx context.Context, i *images.Image) (r io.ReadCloser, size int64, err error)
	// Sink uploads an image that a host created (a snapshot of an instance) to the external Image
	// service. Nil means that no such service is configured.
	Sink func(ctx context.Context, i *images.Image, format string, sums nomadlike.BlobSums, r io.ReadSeeker) error
	// BackupSink copies the data of a volume's backup from this server to stores outside of the
	// cluster, and returns their ids. If it is nil or returns none, the servers keep the data.
	BackupSink func(ctx context.Context, sums nomadlike.BlobSums) (stores []string, err error)
}

// Store gives one server access to all images of the cluster: it reads from its local store first,
// and from other servers over RPC otherwise. Its methods may be called concurrently.
type Store struct {
	Config
	cluster   Cluster
	local     *blob.Store
	tmp       string        // temporary directory to remove at the end; "" if Config.DataDir is set
	pulls     sync.Map      // SHA-512 to *sync.Mutex: one pull of a blob at a time
	repairNow chan struct{} // wakes repairLoop
	progress  atomic.Pointer[progress]

	verifying singleflight.Group // running verifications by SHA-512
	verified  sync.Map           // SHA-512 to the time.Time of the last successful verification

	handout handout
}

// New opens the store. The caller must then call Register, and Run in a goroutine.
func New(cfg Config, cluster Cluster) (*Store, error) {
	b := &Store{Config: cfg, cluster: cluster, repairNow: make(chan struct{}, 1)}
	dir := filepath.Join(cfg.DataDir, "images")
	if cfg.DataDir == "" {
		tmp, err := os.MkdirTemp("", "kilonova-images-")
		if err != nil {
			return nil, err
		}
		b.tmp, dir = tmp, tmp
	}
	var err error
	b.local, err = blob.Open(dir, cfg.Logger)
	if err == nil {
		b.local.Unknown().ID = backups.UnknownImages + "@" + string(cfg.ID)
		b.local.Unknown().Place = "server " + string(cfg.ID)
	}
	return b, err
}

// Register adds the store's RPC methods to r.
func (b *Store) Register(r *rpc.Server) {
	rpc.Handle(r, "Blob.Pull", rpc.ServerOnly, b.rpcPull)
	rpc.Handle(r, "Blob.Keep", rpc.ServerOnly, b.rpcKeep)
	rpc.Handle(r, "Blob.Fetched", rpc.AnyAgent, b.rpcFetched)
	rpc.HandleStream(r, "Blob.Read", rpc.AnyAgent, b.rpcRead)
	rpc.HandleStream(r, "Blob.Write", rpc.AnyAgent, b.rpcWrite)
}

// Run repairs and verifies this server's images until ctx ends. It then removes the temporary
// directory, if there is one.
func (b *Store) Run(ctx context.Context) {
	defer b.removeTemporary()
	var wg sync.WaitGroup
	wg.Go(func() { b.repairLoop(ctx) })
	b.verifyLoop(ctx)
	wg.Wait()
}

// Local returns this server's own store, without the other servers.
func (b *Store) Local() *blob.Store { return b.local }

// SentBytes returns the number of image bytes that this server has sent to hosts.
func (b *Store) SentBytes() int64 { return b.handout.bytes.Load() }

func (b *Store) removeTemporary() {
	if b.tmp != "" {
		_ = os.RemoveAll(b.tmp)
	}
}

// Create starts writing a new blob into this server's store. Call Spread after the commit to copy
// it to other servers.
func (b *Store) Create(ctx context.Context) (nomadlike.BlobWriter, error) {
	return blob.Single{Store: b.local}.Create(ctx)
}

// Open returns the bytes of a blob and their number. It tries this server, then the other servers,
// then Config.Source. Reading fails if the bytes do not match the hash.
func (b *Store) Open(ctx context.Context, sha512 string) (io.ReadCloser, int64, error) {
	return b.open(ctx, &blobstream.BlobRequest{SHA512: sha512})
}

// open is Open with the options of an RPC request.
func (b *Store) open(ctx context.Context, req *blobstream.BlobRequest) (io.ReadCloser, int64, error) {
	r, size, err := b.openHere(ctx, req)
	if err == nil || req.Local || !structs.IsKind(err, structs.KindNotFound) {
		return r, size, err
	}
	for _, m := range b.cluster.OtherServers() {
		r, size, rerr := OpenBlob(ctx, b.Pool, m, blobstream.BlobRequest{
			SHA512: req.SHA512, Local: true, Sure: req.Sure})
		if rerr == nil {
			return r, size, nil
		}
	}
	return b.openElsewhere(ctx, req.SHA512, err)
}

// openHere opens a blob in this server's store. Hosts check the hash of everything that they
// receive, so the bytes are sent to them without another check, unless the host asks for one.
func (b *Store) openHere(ctx context.Context, req *blobstream.BlobRequest) (io.ReadCloser, int64, error) {
	if req.Sure {
		if err := b.verifyOnce(ctx, req.SHA512); err != nil {
			return nil, 0, err
		}
	}
	if req.Host || req.Sure {
		f, size, err := b.local.Open(req.SHA512)
		if err != nil {
			return nil, 0, err
		}
		return f, size, nil
	}
	f, size, err := b.local.OpenChecked(req.SHA512)
	if err != nil {
		return nil, 0, err
	}
	return f, size, nil
}

// openElsewhere reads a blob from a store outside of the cluster. It returns notFound if no image
// with these bytes has such a location.
func (b *Store) openElsewhere(ctx context.Context, sha512 string, notFound error) (io.ReadCloser, int64, error) {
	if b.Source == nil {
		return nil, 0, notFound
	}
	for i := range images.ImagesByBytes(b.cluster.Stale(), sha512) {
		if slices.ContainsFunc(i.StoreIDs(), func(id string) bool { return id != images.StoreServers }) {
			r, size, err := b.Source(ctx, i)
			if !structs.IsKind(err, structs.KindNotFound) {
				return r, size, err
			}
			notFound = err // a user may have deleted it in Glance, and another image may have the same bytes
		}
	}
	return nil, 0, notFound
}

// Spread copies a blob from this server to others, until a majority of the servers has it, or all
// of its keepers if those are fewer. It returns the servers that have a copy. Keepers are tried
// first. Other servers stand in for keepers that are unreachable; the repair loop moves the copies
// later.
func (b *Store) Spread(ctx context.Context, sha512 string) ([]structs.ServerID, error) {
	peers, err := b.cluster.Peers()
	if err != nil {
		return nil, err
	}
	keepers := b.Keepers(sha512, peers)
	slices.SortStableFunc(peers, func(x, y consensus.Peer) int {
		return cmp.Compare(rank(slices.Contains(keepers, x.ID)), rank(slices.Contains(keepers, y.ID)))
	})
	have := []structs.ServerID{b.ID}
	need := min(len(peers)/2+1, len(keepers))
	if !b.isAmong(peers) {
		need++ // the loss of a server without a vote must do no harm
	}
	var lastErr error
	for _, p := range peers {
		if len(have) >= need {
			break
		}
		if p.ID == b.ID {
			continue
		}
		_, err := rpc.Call[structs.Ack](ctx, b.Pool, p.Addr, "Blob.Pull", &blobstream.BlobPullRequest{
			SHA512: sha512, From: b.Advertise})
		if err != nil {
			lastErr = err
			continue
		}
		have = append(have, p.ID)
	}
	if len(have) < need {
		return have, structs.Errorf(structs.KindUnavailable,
			"only %d of the %d servers that must hold an image's bytes have them: %w", len(have), need, lastErr)
	}
	return have, nil
}

func rank(first bool) int {
	if first {
		return 0
	}
	return 1
}

// Keepers returns the peers that must hold a copy of a blob.
func (b *Store) Keepers(sha512 string, peers []consensus.Peer) []structs.ServerID {
	ids := make([]structs.ServerID, len(peers))
	for i, p := range peers {
		ids[i] = p.ID
	}
	return blob.Keepers(sha512, ids, b.Copies)
}

// Pull copies a blob from the server at address from into this server's store. Concurrent calls for
// the same blob share one transfer.
func (b *Store) Pull(ctx context.Context, sha512, from string) error {
	if b.local.Keep(sha512) {
		return nil
	}
	mu, _ := b.pulls.LoadOrStore(sha512, &sync.Mutex{})
	mu.(*sync.Mutex).Lock()
	defer mu.(*sync.Mutex).Unlock()
	defer b.pulls.Delete(sha512)
	if b.local.Keep(sha512) {
		return nil
	}
	r, size, err := OpenBlob(ctx, b.Pool, from, blobstream.BlobRequest{SHA512: sha512, Local: true})
	if err != nil {
		return err
	}
	defer r.Close()
	return b.local.Import(ctx, sha512, size, r)
}

func (b *Store) rpcPull(ctx context.Context, req *blobstream.BlobPullRequest) (*structs.Ack, error) {
	return &structs.Ack{}, b.Pull(ctx, req.SHA512, req.From)
}

// blobChunk is the number of bytes in one message of an upload.
const blobChunk = blobstream.Chunk

// rpcRead serves Blob.Read. When too many hosts are reading the same image, it refuses a host with
// a Busy chunk, which may name other hosts that have the image.
func (b *Store) rpcRead(ctx context.Context, stream rpc.Stream) error {
	var req blobstream.BlobRequest
	if err := stream.Recv(&req); err != nil {
		return err
	}
	var sent func(n int)
	if req.Host {
		s, hosts := b.handout.admit(&req, b.hostAddr)
		if s == nil {
			return stream.Send(&blobstream.BlobChunk{Busy: true, Hosts: hosts})
		}
		defer b.handout.end(s)
		sent = s.sent
	}
	r, size, err := b.open(ctx, &req)
	if err != nil {
		return err
	}
	defer r.Close()
	return blobstream.Send(stream, r, size, req.Offset, sent)
}

// OpenBlob reads a blob from the server at addr, starting at req.Offset. size is that of the whole
// blob, not of the part that is read.
func OpenBlob(ctx context.Context, pool *rpc.Pool, addr string,
	req blobstream.BlobRequest) (r io.ReadCloser, size int64, err error) {
	br, err := blobstream.Open(ctx, pool, addr, "Blob.Read", &req)
	if err != nil {
		return nil, 0, err
	}
	return br, br.Size, nil
}

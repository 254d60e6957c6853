// Package s3 stores image data in a bucket of an S3-compatible server. The name of an object is the
// SHA-512 of its data, so images with equal data share an object. The leader calls Sweep to delete
// objects that no image uses.
package s3

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/kilonova-cloud/kilonova/internal/s3client"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// Options configure a Store.
type Options struct {
	ID          string
	Description string
	Endpoint    string // URL of the server
	Bucket      string
	Region      string
	AccessKey   string
	SecretKey   string
	PathStyle   bool   // put the bucket into the URL's path, not into the host name
	Prefix      string // prefix of object names
	// Timeout is the limit for the start of a response; 0 selects 30 s.
	Timeout time.Duration
	// PartSize is the size in bytes of one part of an upload. One part is kept in memory; 0 selects
	// 16 MiB.
	PartSize uint64
}

// Store is a bucket. It is safe for concurrent use.
type Store struct {
	opts    Options
	client  *minio.Client
	unknown blob.Unknown
}

// New returns a store. It connects at the first use.
func New(o Options) (*Store, error) {
	o.PartSize = cmp.Or(o.PartSize, 16<<20)
	// Retry only once here: callers retry, too, and the client of an upload is waiting.
	c, transport, err := s3client.New(s3client.Options{Endpoint: o.Endpoint, Region: o.Region,
		AccessKey: o.AccessKey, SecretKey: o.SecretKey, PathStyle: o.PathStyle, Timeout: o.Timeout, Attempts: 2})
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "S3 store %q: %w", o.ID, err)
	}
	transport.MaxIdleConnsPerHost = 4
	return &Store{opts: o, client: c,
		unknown: blob.Unknown{ID: backups.UnknownImages + "@" + o.ID, Place: "image store " + o.ID}}, nil
}

var (
	_ store.Store   = (*Store)(nil)
	_ store.Sweeper = (*Store)(nil)
)

// Info describes the store.
func (s *Store) Info() store.Info {
	return store.Info{ID: s.opts.ID, Description: s.opts.Description, Type: store.TypeS3,
		Properties: map[string]any{"s3_store_large_object_size": s.opts.PartSize >> 20,
			"s3_store_large_object_chunk_size": s.opts.PartSize >> 20, "s3_store_thread_pools": 1}}
}

// key returns the object name for data with this SHA-512.
func (s *Store) key(sha512 string) string { return s.opts.Prefix + sha512 }

// maxParts is S3's limit for one upload.
const maxParts = 10000

// partSize returns the size of one part. Large images need larger parts to stay within maxParts.
func (s *Store) partSize(size int64) uint64 {
	const mib = 1 << 20
	return max(s.opts.PartSize, (uint64(size)/maxParts/mib+1)*mib)
}

// Put uploads the data even if the object exists, because this renews its age and keeps a
// concurrent Sweep from deleting it. If the servers' copy is damaged, the upload fails and creates
// no object.
func (s *Store) Put(ctx context.Context, core nomadlike.Core, sums nomadlike.BlobSums) ([]structs.ServerID, error) {
	r, size, err := core.Blobs().Open(ctx, sums.SHA512)
	if err != nil {
		return nil, err
	}
	checked := store.Verified(r, size, sums.SHA512)
	defer func() { _ = checked.Close() }()
	_, err = s.client.PutObject(ctx, s.opts.Bucket, s.key(sums.SHA512), struct{ io.Reader }{checked}, size,
		minio.PutObjectOptions{
			ContentType: "application/octet-stream", PartSize: s.partSize(size), NumThreads: 1,
			DisableContentSha256: size == 0}) // Ceph refuses the streaming signature of an empty body
	if err != nil {
		return nil, s.failure(ctx, "accept the image", err)
	}
	return nil, nil
}

// Open reads the object of an image.
func (s *Store) Open(ctx context.Context, _ nomadlike.Core, i *images.Image) (io.ReadCloser, int64, error) {
	if i.Size == 0 { // S3 rejects range requests for empty objects
		return store.Verified(io.NopCloser(strings.NewReader("")), 0, i.SHA512), 0, nil
	}
	core := minio.Core{Client: s.client}
	r, info, _, err := core.GetObject(ctx, s.opts.Bucket, s.key(i.SHA512), minio.GetObjectOptions{})
	if err != nil {
		return nil, 0, s.failure(ctx, "read the image", err)
	}
	if info.Size != i.Size {
		_ = r.Close()
		return nil, 0, structs.Errorf(structs.KindUnavailable,
			"the store %q has %d bytes of image %s instead of %d", s.opts.ID, info.Size, i.ID, i.Size)
	}
	return store.Verified(r, i.Size, i.SHA512), i.Size, nil
}

// failure converts an error: KindNotFound if the object does not exist, KindUnavailable for all
// others, because the request itself is valid.
func (s *Store) failure(ctx context.Context, what string, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if own := new(structs.Error); errors.As(err, &own) {
		return own
	}
	r := minio.ToErrorResponse(err)
	if r.StatusCode == http.StatusNotFound && r.Code != "NoSuchBucket" {
		return structs.Errorf(structs.KindNotFound, "the store %q does not contain the image", s.opts.ID)
	}
	return structs.Errorf(structs.KindUnavailable, "the store %q cannot %s: %s", s.opts.ID, what,
		cmp.Or(r.Code, "no response"))
}

// sweepAge is the minimum age of deleted objects. An upload creates its object before the image
// record refers to it.
const sweepAge = time.Hour

// Sweep deletes objects that are older than age and not used by any image, and aborts unfinished
// uploads of the same age. It stops while any image is being uploaded or imported, because the new
// image may have the same data. After a restore it changes nothing until an operator has taken the
// bucket over, and then spares the objects that blob.Unknown keeps.
func (s *Store) Sweep(ctx context.Context, core nomadlike.Core, age time.Duration) (removed int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if rd, err := core.Read(ctx); err != nil || backups.AwaitsTakeOver(rd) {
		return 0, err
	}
	unnoted := s.observe(ctx, core) // a full bucket needs the sweep all the more
	defer func() { err = cmp.Or(err, unnoted) }()
	age = cmp.Or(age, sweepAge)
	now, ok := core.WallClock().TrustedFor(age)
	if !ok {
		return 0, nil
	}
	old := now.Add(-age)
	for o := range s.client.ListObjectsIter(ctx, s.opts.Bucket, minio.ListObjectsOptions{
		Prefix: s.opts.Prefix, Recursive: true}) {
		if o.Err != nil {
			return removed, s.failure(ctx, "list its images", o.Err)
		}
		sha := strings.TrimPrefix(o.Key, s.opts.Prefix)
		if len(sha) != 128 || o.LastModified.After(old) { // keep objects that this package did not create
			continue
		}
		rd, err := core.Read(ctx)
		if err != nil || busy(rd) {
			return removed, err
		}
		if s.isUsed(rd, sha) || s.unknown.Keeps(rd, sha) {
			continue
		}
		if err := s.client.RemoveObject(ctx, s.opts.Bucket, o.Key, minio.RemoveObjectOptions{}); err != nil {
			return removed, s.failure(ctx, "remove an image", err)
		}
		removed++
	}
	return removed, s.abortUploads(ctx, core, old)
}

// abortUploads aborts multipart uploads that began before old.
func (s *Store) abortUploads(ctx context.Context, core nomadlike.Core, old time.Time) error {
	var left []string
	// read the channel to its end, or the library's goroutine leaks
	for u := range s.client.ListIncompleteUploads(ctx, s.opts.Bucket, s.opts.Prefix, true) {
		if u.Err == nil && u.Initiated.Before(old) { // some servers cannot list uploads; ignore their errors
			left = append(left, u.Key)
		}
	}
	for _, key := range left {
		rd, err := core.Read(ctx)
		if err != nil || busy(rd) {
			return err
		}
		if err := s.client.RemoveIncompleteUpload(ctx, s.opts.Bucket, key); err != nil {
			return s.failure(ctx, "abort an upload", err)
		}
	}
	return nil
}

// busy reports whether an image is being uploaded or imported, a backup is being made, or the state was
// restored just now.
func busy(rd state.Reader) bool {
	for i := range images.Images(rd) {
		if i.Status == images.ImageSaving || i.Status == images.ImageImporting || i.TaskID != "" ||
			i.Status == images.ImageQueued && volumes.IsBackupData(rd, i) {
			return true
		}
	}
	return backups.HoldsData(rd) || backups.AwaitsTakeOver(rd)
}

// isUsed reports whether an image in this store has the given SHA-512.
func (s *Store) isUsed(rd state.Reader, sha512 string) bool {
	for i := range images.Images(rd) {
		if i.SHA512 == sha512 && i.InStore(s.opts.ID) {
			return true
		}
	}
	return false
}

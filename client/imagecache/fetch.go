package imagecache

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// fetch downloads an image, verifies it and moves it to its final name. It resumes an earlier
// partial download. If the hash of the result is wrong, it downloads the image again from the
// start, and only from servers.
func (c *Cache) fetch(ctx context.Context, img Image) error {
	part := c.partPath(img.SHA512)
	var err error
	req := FetchRequest{SHA512: img.SHA512, Size: img.Size}
	for range 2 {
		if c.whole(c.originPath(img.SHA512), img) {
			return nil
		}
		if err = c.fetchOnce(ctx, img, part, &req); err == nil {
			return c.publish(part, c.originPath(img.SHA512))
		}
		if !errors.Is(err, errDamaged) {
			return err
		}
		c.log.Warn("fetched image is damaged, fetching it again", "image", img.ID, "sha512", img.SHA512, "error", err)
		if err := os.Remove(part); err != nil {
			return fmt.Errorf("image cache: %w", err)
		}
		req.ServersOnly = true
	}
	return err
}

// errDamaged marks errors about data with a wrong hash or size.
var errDamaged = errors.New("")

// download is the state of a partial file.
type download struct {
	cache *Cache
	img   Image
	file  *os.File
	hash  hash.Hash
	have  int64         // number of bytes in file and hash
	req   *FetchRequest // shared by both attempts of fetch
	tried []string      // locations in Ceph
}

// fetchOnce completes the partial file and verifies it.
func (c *Cache) fetchOnce(ctx context.Context, img Image, part string, req *FetchRequest) error {
	f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return c.diskError(err)
	}
	defer func() { _ = f.Close() }()
	d := &download{cache: c, img: img, file: f, hash: sha512.New(), req: req}
	if err := d.resume(ctx); err != nil {
		return err
	}
	reservation, err := c.reserve(img.Size-d.have, "fetch image "+img.ID)
	if err != nil {
		return err
	}
	defer reservation.end()
	if err := d.downloadAll(ctx, reservation); err != nil {
		return err
	}
	if got := hex.EncodeToString(d.hash.Sum(nil)); got != img.SHA512 {
		return structs.Errorf(structs.KindUnavailable, "image %s is damaged: its SHA-512 is %s (want %s)%w",
			img.ID, got, img.SHA512, errDamaged)
	}
	return c.diskErrorOrNil(f.Sync())
}

// resume hashes the existing part of the file, so that the download continues after it. A file that
// is too long is truncated.
func (d *download) resume(ctx context.Context) error {
	n, err := io.Copy(d.hash, contextReader{ctx, d.file})
	if err != nil {
		return d.cache.diskError(err)
	}
	if n > d.img.Size {
		n = 0
		d.hash.Reset()
		if err := d.file.Truncate(0); err != nil {
			return d.cache.diskError(err)
		}
	}
	if _, err := d.file.Seek(n, io.SeekStart); err != nil {
		return d.cache.diskError(err)
	}
	if d.have = n; n > 0 {
		d.cache.log.Info("resuming the fetch of an image", "image", d.img.ID, "from", n, "of", d.img.Size)
	}
	return nil
}

// downloadAll reads streams until the file is complete. It fails after Config.Attempts consecutive
// streams without data.
func (d *download) downloadAll(ctx context.Context, res *reservation) error {
	failures := 0
	backoff := wait.Backoff{Min: d.cache.cfg.Backoff, Max: time.Minute}
	busy := d.cache.whileBusy()
	for d.have < d.img.Size {
		before := d.have
		err := d.stream(ctx, res)
		if err == nil {
			continue
		}
		if ctx.Err() == nil && errors.Is(err, ErrBusy) {
			if !busy.Sleep(ctx) {
				return ctx.Err()
			}
			continue
		}
		var disk *diskFailure
		if ctx.Err() != nil || errors.As(err, &disk) || errors.Is(err, errDamaged) || !retriable(err) {
			return err
		}
		if d.have > before {
			failures = 0
			backoff.Reset()
		}
		if failures++; failures >= d.cache.cfg.Attempts {
			return structs.Errorf(structs.KindUnavailable,
				"cannot fetch image %s: got %d of %d bytes, and no more in %d attempts: %w",
				d.img.ID, d.have, d.img.Size, failures, err)
		}
		d.cache.log.Warn("image fetch interrupted, retrying", "image", d.img.ID, "have", d.have, "of", d.img.Size,
			"error", err)
		if !backoff.Sleep(ctx) {
			return ctx.Err()
		}
	}
	return nil
}

// whileBusy returns the pauses between requests to a source that is busy.
func (c *Cache) whileBusy() wait.Backoff {
	return wait.Backoff{Min: c.cfg.Backoff, Max: 10 * c.cfg.Backoff}
}

// retriable reports whether another attempt may succeed.
func retriable(err error) bool {
	switch structs.KindOf(err) {
	case structs.KindForbidden, structs.KindInvalid, structs.KindUnauthorized, structs.KindNotSupported:
		return false
	}
	return true
}

// stream appends the data of one stream to the file.
func (d *download) stream(ctx context.Context, res *reservation) error {
	d.req.Offset = d.have
	r, err := d.open(ctx)
	if err != nil {
		return err
	}
	if r.From != "" {
		d.req.Avoid = append(d.req.Avoid, r.From)
	}
	stop := context.AfterFunc(ctx, func() { _ = r.Close() })
	defer func() {
		if stop() {
			_ = r.Close()
		}
	}()
	if r.Size >= 0 && r.Size != d.img.Size {
		return structs.Errorf(structs.KindUnavailable, "image %s has %d bytes at its source (want %d)%w",
			d.img.ID, r.Size, d.img.Size, errDamaged)
	}
	stalled := time.AfterFunc(d.cache.cfg.Stall, func() { _ = r.Close() })
	defer stalled.Stop()
	buf := make([]byte, 1<<20)
	for d.have < d.img.Size {
		stalled.Reset(d.cache.cfg.Stall)
		n, err := r.Read(buf[:min(int64(len(buf)), d.img.Size-d.have)])
		stalled.Stop()
		if n > 0 {
			if err := appendSparse(d.file, buf[:n]); err != nil {
				return d.cache.diskError(err)
			}
			_, _ = d.hash.Write(buf[:n])
			d.have += int64(n)
			res.used(int64(n))
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && d.have < d.img.Size {
			return fmt.Errorf("stream interrupted: %w", err)
		}
	}
	return nil
}

var zeros = make([]byte, 64<<10)

// appendSparse writes data at the end of a file, and leaves holes for long runs of zeros. Most of a raw
// image consists of them.
func appendSparse(f *os.File, data []byte) error {
	var end int64
	for block := range slices.Chunk(data, len(zeros)) {
		var err error
		if end = 0; bytes.Equal(block, zeros[:len(block)]) {
			end, err = f.Seek(int64(len(block)), io.SeekCurrent)
		} else {
			_, err = f.Write(block)
		}
		if err != nil {
			return err
		}
	}
	if end == 0 {
		return nil
	}
	return f.Truncate(end) // a hole at the end counts only by the size
}

// publish moves a complete and synced file to its final name.
func (c *Cache) publish(from, to string) error {
	return c.diskErrorOrNil(atomicfile.Rename(from, to))
}

// diskFailure is an error of the local disk, after which another stream would fail, too.
type diskFailure struct{ err *structs.Error }

func (e *diskFailure) Error() string { return e.err.Message }
func (e *diskFailure) Unwrap() error { return e.err }

// diskError converts an error of the local disk to a diskFailure. Errors of contexts remain as they
// are.
func (c *Cache) diskError(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if isFull(err) {
		return &diskFailure{structs.Errorf(structs.KindNoCapacity, "the disk of the image cache %s is full: %w",
			c.cfg.Dir, err)}
	}
	return &diskFailure{structs.Errorf(structs.KindInternal, "image cache: %w", err)}
}

func (c *Cache) diskErrorOrNil(err error) error {
	if err == nil {
		return nil
	}
	return c.diskError(err)
}

// contextReader is a reader that fails when ctx has ended.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}

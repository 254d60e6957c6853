package imagecache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	partialFolder = "partial"
	partSuffix    = ".part"
	originSuffix  = ".img"
	// FormatNone is the format of drivers that need no image file, such as the fake driver.
	FormatNone = "none"
)

// Config configures a Cache. Zero durations and numbers select the defaults given here.
type Config struct {
	// Dir is the directory of the cache. It is created if necessary.
	Dir string
	// Fetch opens a stream of an image's bytes. If its error wraps ErrBusy, the cache tries again
	// until the context of Get ends, without counting an attempt.
	Fetch func(ctx context.Context, req FetchRequest) (*Stream, error)
	// Fetched, if set, is called after an image was fetched completely and can be opened with
	// OpenOrigin. It must not block.
	Fetched func(sha512 string)
	// RBD permits copies from Ceph, which are tried before Fetch.
	RBD RBD
	// QemuImg is the path of qemu-img. Default: qemu-img in PATH, or where Windows has QEMU.
	QemuImg string
	// ConvertTimeout limits one run of qemu-img; a conversion gets more for each GiB. Default 30 minutes.
	ConvertTimeout time.Duration
	// Attempts is the number of consecutive calls of Fetch without any data after which Get fails.
	// Default 5.
	Attempts int
	// Backoff is the delay after a failed attempt. It doubles with each further one. Default 200
	// ms. While the source is busy, the delay grows to at most ten times Backoff.
	Backoff time.Duration
	// Stall is the time without data after which a stream counts as broken. Default 30 s.
	Stall time.Duration
	// Logger may be nil.
	Logger hclog.Logger
}

// FetchRequest describes the data that the cache needs from Config.Fetch.
type FetchRequest struct {
	SHA512 string
	Size   int64 // of the whole image
	Offset int64 // first byte to send
	// Avoid has the sources (Stream.From) that this fetch has already used. Their streams broke off
	// or delivered wrong data.
	Avoid []string
	// ServersOnly requests verified data from a server, because the data that came first had a
	// wrong hash.
	ServersOnly bool
}

// Stream has the bytes of an image from the requested offset on.
type Stream struct {
	io.ReadCloser
	Size int64  // of the whole image; negative if unknown
	From string // source, if it must not be used again in the same fetch; otherwise ""
}

// ErrBusy means that the source serves too many others at the moment.
var ErrBusy = errors.New("busy")

// Image has the properties of an image that the cache needs.
type Image struct {
	ID          string
	SHA512      string // lower-case hex
	Size        int64  // bytes of the file
	DiskFormat  string // disk format in the Image API
	VirtualSize int64  // size of the virtual disk in bytes; 0 if unknown
	// RBDLocations are the rbd:// URLs that an external Glance names.
	RBDLocations []string
}

// ImageOf returns the properties of a stored image.
func ImageOf(i *images.Image) Image {
	return Image{ID: string(i.ID), SHA512: i.SHA512, Size: i.Size, DiskFormat: i.DiskFormat, VirtualSize: i.VirtualSize,
		RBDLocations: i.RBDLocations}
}

// Cache has the images on the local disk. Its methods may be called concurrently.
type Cache struct {
	cfg     Config
	log     hclog.Logger
	flights group

	mu      sync.Mutex
	refs    map[string]int  // number of users by path; files with users are not removed
	pending int64           // bytes reserved for running fetches and conversions and not written yet
	inUse   map[string]bool // argument of the last Prune; nil before the first
	inUseAt time.Time       // time of the last Prune
}

// Entry is an image on this host's disk. The file is not removed before Release.
type Entry struct {
	Path        string // must not be written to; "" if Format is FormatNone
	Format      string // one of the requested formats
	SHA512      string // of the original image, not of the converted file
	VirtualSize int64  // size of the virtual disk in bytes
	release     func()
}

// Release allows Prune to remove the file, unless its image is in use by an instance. Further calls
// do nothing.
func (e *Entry) Release() { e.release() }

// New opens the cache and removes unfinished conversions of earlier processes.
func New(cfg Config) (*Cache, error) {
	if cfg.Fetch == nil {
		return nil, errors.New("image cache: Config.Fetch is not set")
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("image cache: %w", err)
	}
	cfg.Dir = dir
	cfg.ConvertTimeout = orDefault(cfg.ConvertTimeout, 30*time.Minute)
	cfg.Backoff = orDefault(cfg.Backoff, 200*time.Millisecond)
	cfg.Stall = orDefault(cfg.Stall, 30*time.Second)
	cfg.Attempts = orDefault(cfg.Attempts, 5)
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if err := os.MkdirAll(filepath.Join(dir, partialFolder), 0o700); err != nil {
		return nil, fmt.Errorf("image cache: %w", err)
	}
	// A hypervisor that runs as another user must be able to reach the files by name, but not to
	// list them. The driver gives it access to the files that its guests use.
	if err := os.Chmod(dir, 0o711); err != nil {
		return nil, fmt.Errorf("image cache: %w", err)
	}
	c := &Cache{cfg: cfg, log: cfg.Logger, refs: map[string]int{}}
	return c, c.clearPartial()
}

func orDefault[T comparable](v, def T) T {
	var zero T
	if v == zero {
		return def
	}
	return v
}

// clearPartial removes everything except fetches that can be resumed.
func (c *Cache) clearPartial() error {
	left, err := os.ReadDir(filepath.Join(c.cfg.Dir, partialFolder))
	if err != nil {
		return fmt.Errorf("image cache: %w", err)
	}
	for _, e := range left {
		if sha, ok := strings.CutSuffix(e.Name(), partSuffix); ok && validHash(sha) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(c.cfg.Dir, partialFolder, e.Name())); err != nil {
			return fmt.Errorf("image cache: %w", err)
		}
		c.log.Info("removed an unfinished conversion", "file", e.Name())
	}
	return nil
}

// validHash reports whether sha is a hash, which is safe as part of a file name.
func validHash(sha string) bool {
	return len(sha) == 128 && strings.Trim(sha, "0123456789abcdef") == ""
}

func (c *Cache) originPath(sha string) string { return filepath.Join(c.cfg.Dir, sha+originSuffix) }
func (c *Cache) partPath(sha string) string {
	return filepath.Join(c.cfg.Dir, partialFolder, sha+partSuffix)
}

// Get returns an image in one of the formats in wantFormats, which are in order of preference. The
// image is used as it is if its own format is among them, and is converted otherwise. Get fetches
// the image if necessary. Concurrent calls for the same image share the work, which is canceled
// when the contexts of all of them have ended. If FormatNone is among the formats, nothing is
// fetched.
//
// Kinds of errors: KindInvalid if the image is not active or refers to other files, KindNoCapacity
// if the disk is full, KindUnavailable if the data cannot be fetched, KindNotSupported if no
// requested format can be produced, KindTimeout if a conversion took too long. If ctx ends, its
// error is returned.
func (c *Cache) Get(ctx context.Context, img Image, wantFormats []string) (*Entry, error) {
	if slices.Contains(wantFormats, FormatNone) {
		return &Entry{Format: FormatNone, SHA512: img.SHA512, VirtualSize: img.VirtualSize, release: func() {}}, nil
	}
	if !validHash(img.SHA512) || img.Size < 0 {
		return nil, structs.Errorf(structs.KindInvalid,
			"Image %s has no data: its SHA-512 is %q. Wait until it is active.", img.ID, img.SHA512)
	}
	format, convert, err := choose(img.DiskFormat, wantFormats)
	if err != nil {
		return nil, err
	}
	path, make := c.originPath(img.SHA512), func(ctx context.Context) error {
		err := c.fetch(ctx, img)
		if err == nil && c.cfg.Fetched != nil {
			c.cfg.Fetched(img.SHA512)
		}
		return err
	}
	if convert {
		path = filepath.Join(c.cfg.Dir, img.SHA512+"."+format)
		make = func(ctx context.Context) error { return c.convert(ctx, img, format, path) }
	}
	for {
		if e := c.hold(path, img, format, convert); e != nil {
			return c.finish(ctx, e, img, convert)
		}
		if err := c.flights.do(ctx, path, make); err != nil {
			return nil, err
		}
	}
}

// OpenOrigin opens the original data of an image. The hash was checked when it was fetched. The
// file is not removed before the caller closes the reader. It returns KindNotFound if the cache
// does not have the original, for example because only a converted file was kept.
func (c *Cache) OpenOrigin(sha512 string) (r io.ReadSeekCloser, size int64, err error) {
	none := structs.Errorf(structs.KindNotFound, "this host has no image with the SHA-512 %q", sha512)
	if !validHash(sha512) {
		return nil, 0, none
	}
	path := c.originPath(sha512)
	c.mu.Lock()
	defer c.mu.Unlock()
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, none
	}
	if err != nil {
		return nil, 0, c.diskError(err)
	}
	st, err := f.Stat()
	if err != nil {
		_ = f.Close()
		return nil, 0, c.diskError(err)
	}
	c.refs[path]++
	c.touch(path)
	return &origin{File: f, release: sync.OnceFunc(func() { c.release(path) })}, st.Size(), nil
}

// origin is an open original file that has a user until it is closed.
type origin struct {
	*os.File
	release func()
}

func (o *origin) Close() error {
	defer o.release()
	return o.File.Close()
}

// hold returns an entry for an existing file and registers its user. It returns nil if there is no
// file.
func (c *Cache) hold(path string, img Image, format string, converted bool) *Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	st, err := os.Stat(path)
	if err != nil || !st.Mode().IsRegular() || !converted && st.Size() != img.Size {
		return nil
	}
	c.refs[path]++
	c.touch(path)
	var once sync.Once
	return &Entry{Path: path, Format: format, SHA512: img.SHA512, release: func() {
		once.Do(func() { c.release(path) })
	}}
}

// release undoes the registration of a user by hold or OpenOrigin.
func (c *Cache) release(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refs[path]--; c.refs[path] <= 0 {
		delete(c.refs, path)
	}
	c.touch(path)
}

// touch records the time of the last use, by which Prune sorts, as the file's modification time.
// c.mu must be held.
func (c *Cache) touch(path string) {
	now := time.Now()
	if err := os.Chtimes(path, now, now); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Warn("cannot update the last use of a cached image", "file", path, "error", err)
	}
}

// finish sets the size of the virtual disk. It releases the entry and fails if the image refers to
// other files, which a hypervisor would open.
func (c *Cache) finish(ctx context.Context, e *Entry, img Image, converted bool) (*Entry, error) {
	size, err := c.virtualSize(ctx, e, img, converted)
	if err != nil {
		e.Release()
		return nil, err
	}
	e.VirtualSize = size
	return e, nil
}

func (c *Cache) virtualSize(ctx context.Context, e *Entry, img Image, converted bool) (int64, error) {
	if !converted {
		if err := checkQCOW2(e.Path); err != nil {
			return 0, structs.Errorf(structs.KindInvalid, "Image %s %s", img.ID, err.Error())
		}
		if slices.Contains(linkable, e.Format) {
			if err := checkFormat(e.Path, img); err != nil {
				return 0, err
			}
		}
	}
	if img.VirtualSize > 0 {
		return img.VirtualSize, nil
	}
	if e.Format == "raw" || e.Format == "iso" {
		st, err := os.Stat(e.Path)
		if err != nil {
			return 0, fmt.Errorf("image cache: %w", err)
		}
		return st.Size(), nil
	}
	info, err := c.info(ctx, e.Path, e.Format)
	if err != nil {
		return 0, err
	}
	return info.VirtualSize, nil
}

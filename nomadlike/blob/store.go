package blob

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	blobFolder    = "sha512"
	stagingFolder = "staging"
	hashDigits    = 128
)

// Store has the blobs below one directory.
type Store struct {
	dir string
	log hclog.Logger
	// mu makes a decision to remove a blob, and its removal, exclude an upload of the same bytes.
	// The upload either comes first and resets the blob's age, or finds no blob and stores its own.
	mu     sync.Mutex
	create func(path string) (file, error) // replaced by tests that simulate a full disk

	syncEvery int64 // the constant of this name; smaller in tests

	bases instances.Tally[string] // see baseImages

	unknown Unknown
}

// Info describes a stored blob.
type Info struct {
	SHA512 string
	Size   int64
	// UsedAt is the last time that these bytes were stored or used (see Keep).
	UsedAt time.Time
}

// Open opens the store in dir, which is created if necessary. It removes unfinished uploads of
// earlier processes. logger may be nil.
func Open(dir string, logger hclog.Logger) (*Store, error) {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	s := &Store{dir: dir, log: logger, create: createFile, syncEvery: syncEvery}
	for _, d := range []string{blobFolder, stagingFolder} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o700); err != nil {
			return nil, fmt.Errorf("image store: %w", err)
		}
	}
	if err := s.clearStaging(); err != nil {
		return nil, err
	}
	return s, s.adopt()
}

func (s *Store) clearStaging() error {
	left, err := os.ReadDir(filepath.Join(s.dir, stagingFolder))
	if err != nil {
		return fmt.Errorf("image store: %w", err)
	}
	for _, e := range left {
		if err := os.RemoveAll(filepath.Join(s.dir, stagingFolder, e.Name())); err != nil {
			return fmt.Errorf("image store: cannot remove an unfinished upload: %w", err)
		}
		s.log.Info("removed an unfinished upload", "file", e.Name())
	}
	return nil
}

// NearlyFull reports whether the store's disk is near its reserve.
func (s *Store) NearlyFull() bool {
	space, err := diskspace.Measure(s.dir)
	return err == nil && space.NearlyFull()
}

// valid reports whether sha has the form of a blob's name. Other strings must never become part of
// a path.
func valid(sha string) bool {
	if len(sha) != hashDigits {
		return false
	}
	for _, c := range []byte(sha) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

func (s *Store) path(sha string) string {
	return filepath.Join(s.dir, blobFolder, sha[:2], sha[2:])
}

func notFound(sha string) error {
	return structs.Errorf(structs.KindNotFound, "this server has no image data with SHA-512 %s", sha)
}

// Open returns a blob and its size in bytes, or KindNotFound. It does not check the hash. The
// caller closes the file, which remains readable if the blob is deleted in the meantime.
func (s *Store) Open(sha string) (*os.File, int64, error) {
	if !valid(sha) {
		return nil, 0, notFound(sha)
	}
	f, err := os.Open(s.path(sha))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, notFound(sha)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("image store: %w", err)
	}
	st, err := f.Stat()
	if err != nil {
		_ = f.Close()
		return nil, 0, fmt.Errorf("image store: %w", err)
	}
	return f, st.Size(), nil
}

// Has reports whether the store has the blob. It does not check the hash.
func (s *Store) Has(sha string) bool {
	if !valid(sha) {
		return false
	}
	st, err := os.Stat(s.path(sha))
	return err == nil && st.Mode().IsRegular()
}

// List returns all blobs in the order of their names.
func (s *Store) List() ([]Info, error) {
	var out []Info
	root := filepath.Join(s.dir, blobFolder)
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // deleted in the meantime
		}
		if err != nil || d.IsDir() {
			return err
		}
		sha := filepath.Base(filepath.Dir(path)) + d.Name()
		st, err := d.Info()
		if !valid(sha) || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		out = append(out, Info{SHA512: sha, Size: st.Size(), UsedAt: st.ModTime()})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("image store: %w", err)
	}
	return out, nil
}

// Delete removes a blob. It returns nil if there is none.
func (s *Store) Delete(sha string) error {
	if !valid(sha) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.remove(sha)
}

// remove is Delete for callers that hold mu.
func (s *Store) remove(sha string) error {
	if err := os.Remove(s.path(sha)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("image store: %w", err)
	}
	_ = os.Remove(s.path(sha) + crcSuffix) // a leftover file does no harm
	return nil
}

// GarbageCollect removes the blobs that are older than minAge and for which keep returns false. It
// returns the names of the removed blobs, also with an error. An upload stores its blob before any
// image refers to it, so minAge must be longer than that takes.
func (s *Store) GarbageCollect(keep func(sha string) bool, minAge time.Duration) ([]string, error) {
	all, err := s.List()
	if err != nil {
		return nil, err
	}
	cutoff := time.Now().Add(-minAge)
	var removed []string
	for _, b := range all {
		if time.Until(b.UsedAt) > clock.MaxStep { // it would stay until that wrong date
			s.Keep(b.SHA512)
		}
		if b.UsedAt.After(cutoff) || keep(b.SHA512) {
			continue
		}
		gone, err := s.collect(b.SHA512, cutoff)
		if err != nil {
			return removed, err
		}
		if gone {
			removed = append(removed, b.SHA512)
			s.log.Info("removed unneeded image data", "sha512", b.SHA512, "bytes", b.Size)
		}
	}
	return removed, nil
}

// collect removes a blob unless it was stored or used again after cutoff.
func (s *Store) collect(sha string, cutoff time.Time) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st, err := os.Stat(s.path(sha))
	if errors.Is(err, fs.ErrNotExist) || err == nil && st.ModTime().After(cutoff) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("image store: %w", err)
	}
	return true, s.remove(sha)
}

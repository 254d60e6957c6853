package blob

import (
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// file is the staging file of a Writer.
type file interface {
	io.Writer
	Sync() error
	Close() error
}

func createFile(path string) (file, error) {
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// Writer writes one blob and implements nomadlike.BlobWriter. It must be used by one goroutine at a
// time.
type Writer struct {
	store  *Store
	f      file
	path   string
	crc    hash.Hash32
	hashes *sums
	size   int64
	err    error // of the first failed write
	done   bool
	sums   nomadlike.BlobSums

	unsynced int64      // bytes written since the last Sync began
	syncing  chan error // result of the running Sync; nil if there is none
}

// Create starts writing a new blob. The caller must end it with Commit or Abort.
func (s *Store) Create() (*Writer, error) {
	path := filepath.Join(s.dir, stagingFolder, nomadlike.NewUUID())
	f, err := s.create(path)
	if err != nil {
		return nil, diskError(err)
	}
	return &Writer{store: s, f: f, path: path, crc: crc32.New(castagnoli), hashes: newSums()}, nil
}

// diskError converts the error of a disk operation. A full disk becomes KindNoCapacity with the
// text that Glance's clients know. The text has no path, because users can read it.
func diskError(err error) error {
	if p := (*fs.PathError)(nil); errors.As(err, &p) {
		err = fmt.Errorf("%s: %w", p.Op, p.Err)
	}
	if l := (*os.LinkError)(nil); errors.As(err, &l) {
		err = fmt.Errorf("%s: %w", l.Op, l.Err)
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return structs.Errorf(structs.KindNoCapacity, "Image storage media is full: %w", err)
	}
	return fmt.Errorf("image store: %w", err)
}

// Write appends p to the blob. After an error all further calls fail, and so does Commit. A disk
// that has only its reserve left is KindNoCapacity.
func (w *Writer) Write(p []byte) (int, error) {
	if w.done {
		return 0, os.ErrClosed
	}
	if w.err != nil {
		return 0, w.err
	}
	if err := diskspace.Check(w.store.dir, int64(len(p))); err != nil {
		w.err = diskError(err)
		return 0, w.err
	}
	w.hashes.write(p) // a short write makes the hashes wrong, but is an error that ends the upload
	n, err := w.f.Write(p)
	_, _ = w.crc.Write(p[:n])
	w.size += int64(n)
	if err == nil {
		err = w.syncBehind(int64(n))
	}
	if err != nil {
		w.err = diskError(err)
	}
	return n, w.err
}

// syncEvery is the number of bytes after which a Sync starts in the background, so that Commit has
// less to wait for.
const syncEvery = 64 << 20

// syncBehind starts a Sync in the background if enough was written. It waits for the previous one
// and returns its error: the operating system reports a disk error only once, so none may be
// ignored.
func (w *Writer) syncBehind(n int64) error {
	if w.unsynced += n; w.unsynced < w.store.syncEvery {
		return nil
	}
	if err := w.synced(); err != nil {
		return err
	}
	w.unsynced, w.syncing = 0, make(chan error, 1)
	go func(c chan<- error) { c <- w.f.Sync() }(w.syncing)
	return nil
}

// synced waits for the running Sync and returns its error.
func (w *Writer) synced() error {
	if w.syncing == nil {
		return nil
	}
	err := <-w.syncing
	w.syncing = nil
	return err
}

// Path returns the name of the staging file, which has everything written so far. Commit and Abort
// remove it.
func (w *Writer) Path() string { return w.path }

// Commit makes the blob durable and visible under its hash. If the store already has the same blob,
// it keeps that one. After an error nothing of the new blob remains. Further calls return the same
// result.
func (w *Writer) Commit() (nomadlike.BlobSums, error) {
	if w.done {
		if w.sums.SHA512 == "" {
			return w.sums, os.ErrClosed
		}
		return w.sums, nil
	}
	if err := w.synced(); w.err == nil {
		w.err = diskErrorOrNil(err)
	}
	if w.err == nil {
		w.err = diskErrorOrNil(w.f.Sync())
	}
	w.hashes.finish()
	if err := w.f.Close(); w.err == nil {
		w.err = diskErrorOrNil(err)
	}
	w.done = true
	sums := nomadlike.BlobSums{Size: w.size, SHA512: hexSum(w.hashes.sha512), MD5: hexSum(w.hashes.md5)}
	if w.err == nil {
		w.err = w.store.publish(w.path, sums.SHA512, sums.Size)
	}
	if w.err == nil {
		w.store.writeCRC(sums.SHA512, w.crc.Sum32())
	}
	if w.err != nil {
		_ = os.Remove(w.path)
		return nomadlike.BlobSums{}, w.err
	}
	w.sums = sums
	return sums, nil
}

// Abort discards the blob. It does nothing after Commit.
func (w *Writer) Abort() {
	if w.done {
		return
	}
	w.done = true
	w.hashes.finish()
	_ = w.synced()
	_ = w.f.Close()
	if err := os.Remove(w.path); err != nil {
		w.store.log.Warn("cannot remove an abandoned upload, the next start removes it", "file", w.path, "error", err)
	}
}

func diskErrorOrNil(err error) error {
	if err == nil {
		return nil
	}
	return diskError(err)
}

// publish moves a complete and synced staging file to the blob's name, or removes it if the store
// has the blob. In both cases it resets the blob's age. A stored blob of another size is damaged
// and gets replaced.
func (s *Store) publish(staged, sha string, size int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	final, now := s.path(sha), time.Now()
	if st, err := os.Stat(final); err == nil && st.Size() == size {
		if err := os.Chtimes(final, now, now); err != nil {
			return diskError(err)
		}
		return diskErrorOrNil(os.Remove(staged))
	}
	folder := filepath.Dir(final)
	if err := os.Mkdir(folder, 0o700); err == nil {
		if err := atomicfile.Sync(filepath.Dir(folder)); err != nil {
			return diskError(err)
		}
	} else if !errors.Is(err, os.ErrExist) {
		return diskError(err)
	}
	if err := os.Chtimes(staged, now, now); err != nil {
		return diskError(err)
	}
	// plain rename: the next step syncs the folder, and removes the blob if it cannot
	if err := os.Rename(staged, final); err != nil {
		return diskError(err)
	}
	if err := atomicfile.Sync(folder); err != nil {
		_ = os.Remove(final)
		return diskError(err)
	}
	return nil
}

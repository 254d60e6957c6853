package objectstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

// A file has the blob's bytes, and then the CRC-32C of each block, in four bytes with the lowest first. Each CRC
// begins with the blob's id and the block's number, so that it also finds blocks in the wrong place.
const (
	blockSize = 64 << 10
	// chunkSize is how much is read, or sent to another server, at once.
	chunkSize = 4 * blockSize
	// syncEvery is the number of bytes after which a Sync starts in the background, so that the last one is short.
	syncEvery = 8 << 20
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errDamaged = errors.New("wrong checksum")
	chunks     = sync.Pool{New: func() any { return new([chunkSize]byte) }}
)

func blocks(size int64) int64 { return (size + blockSize - 1) / blockSize }

func fileSize(size int64) int64 { return size + 4*blocks(size) }

func seed(id objects.BlobID, block int64) uint32 {
	return crc32.Checksum([]byte(id), castagnoli) + uint32(block)
}

// fileWriter writes the file of a blob.
type fileWriter struct {
	store    *Store
	id       objects.BlobID
	f        *os.File
	size     int64
	promised int64
	crcs     []byte // the last one grows with its block
	unsynced int
	syncing  chan error // result of the running Sync, or nil
}

// createFile creates the file of a blob of at most size bytes.
func (s *Store) createFile(path string, id objects.BlobID, size int64) (*fileWriter, error) {
	w := &fileWriter{store: s, id: id, promised: fileSize(size)}
	if err := s.promise(w.promised); err != nil {
		return nil, err
	}
	err := s.inFolder(path, func() (err error) {
		w.f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	if err != nil {
		s.promised.Add(-w.promised)
		return nil, diskError(err)
	}
	return w, nil
}

func (w *fileWriter) Write(p []byte) (int, error) {
	if int64(len(p)) > w.promised {
		return 0, fmt.Errorf("blob %s is larger than announced", w.id)
	}
	for rest := p; len(rest) > 0; {
		if w.size%blockSize == 0 {
			w.crcs = binary.LittleEndian.AppendUint32(w.crcs, seed(w.id, w.size/blockSize))
		}
		n, crc := min(int64(len(rest)), blockSize-w.size%blockSize), w.crcs[len(w.crcs)-4:]
		binary.LittleEndian.PutUint32(crc, crc32.Update(binary.LittleEndian.Uint32(crc), castagnoli, rest[:n]))
		rest, w.size = rest[n:], w.size+n
	}
	n, err := w.f.Write(p)
	w.promised -= int64(n)
	w.store.promised.Add(-int64(n))
	if w.unsynced += n; err == nil && w.unsynced >= syncEvery && (w.syncing == nil || len(w.syncing) > 0) {
		err, w.unsynced, w.syncing = w.synced(), 0, make(chan error, 1)
		go func(result chan<- error) { result <- w.f.Sync() }(w.syncing)
		if err == nil {
			err = w.store.promise(0) // other files of the disk grow, too
		}
	}
	return n, diskError(err)
}

// synced waits for the running Sync. The system reports a disk's error only once, so none may be ignored.
func (w *fileWriter) synced() (err error) {
	if w.syncing != nil {
		err, w.syncing = <-w.syncing, nil
	}
	return err
}

// finish completes the file, which other readers can then open.
func (w *fileWriter) finish() error {
	_, err := w.f.Write(w.crcs)
	return diskError(err)
}

func (w *fileWriter) sync() error { return diskError(errors.Join(w.synced(), w.f.Sync())) }

func (w *fileWriter) close() {
	_ = w.synced()
	_ = w.f.Close() // sync has reported the errors of a file that is kept
	w.store.promised.Add(-w.promised)
	w.promised = 0
}

// source returns the bytes of a blob. next returns some from offset on, which are valid until the next call.
// Each call continues where the last one has ended.
type source interface {
	next(offset, end int64) ([]byte, error)
	close()
}

// fileReader is the source of a local file. It returns only verified bytes.
type fileReader struct {
	store *Store
	id    objects.BlobID
	size  int64
	f     *os.File
	buf   *[chunkSize]byte
}

// openFile opens this server's file of a blob, and tells the keeper if it cannot. After a restore the file may
// be in unknown/, or leave it at this moment.
func (s *Store) openFile(id objects.BlobID, size int64) (_ *fileReader, err error) {
	for _, path := range []func(objects.BlobID) string{s.path, s.unknownPath, s.path} {
		var f *os.File
		if f, err = os.Open(path(id)); err == nil {
			return &fileReader{s, id, size, f, chunks.Get().(*[chunkSize]byte)}, nil
		} else if !errors.Is(err, fs.ErrNotExist) {
			s.cfg.Logger.Error("cannot open object data", "error", err)
			break
		}
	}
	s.noteLack(id, !errors.Is(err, fs.ErrNotExist))
	return nil, err
}

func (r *fileReader) next(offset, end int64) ([]byte, error) {
	start := offset - offset%blockSize
	data := r.buf[:min(chunkSize, blocks(end)*blockSize-start, r.size-start)]
	if err := r.readBlocks(data, start); err != nil {
		r.store.cfg.Logger.Error("object data is damaged", "file", r.f.Name(), "offset", start, "error", err)
		r.store.noteLack(r.id, true)
		return nil, errDamaged
	}
	return data[offset-start : min(int64(len(data)), end-start)], nil
}

func (r *fileReader) readBlocks(data []byte, start int64) error {
	var buffer [4 * chunkSize / blockSize]byte
	crcs, block := buffer[:4*blocks(int64(len(data)))], start/blockSize
	if _, err := r.f.ReadAt(data, start); err != nil {
		return err
	}
	if _, err := r.f.ReadAt(crcs, r.size+4*block); err != nil {
		return err
	}
	for ; len(data) > 0; block++ {
		n := min(len(data), blockSize)
		if crc32.Update(seed(r.id, block), castagnoli, data[:n]) != binary.LittleEndian.Uint32(crcs) {
			return errDamaged
		}
		data, crcs = data[n:], crcs[4:]
	}
	return nil
}

func (r *fileReader) close() {
	_ = r.f.Close() // it was only read
	chunks.Put(r.buf)
}

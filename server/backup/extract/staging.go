package extract

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

const (
	// stagingFolder has all files until they are complete.
	stagingFolder = "incomplete"
	// lockFile also tells the staging folder from a folder of the user with that name.
	lockFile = "kilonova.lock"
	// parallelChunks is the number of chunks that are read at the same time.
	parallelChunks = 4
)

func rawFile(n int) string { return fmt.Sprintf("disk%d.raw", n) }

// Resumable reports whether a directory has the partial data of an interrupted Write.
func Resumable(dir string) bool {
	folder, err := os.Lstat(filepath.Join(dir, stagingFolder))
	if err != nil || !folder.IsDir() {
		return false
	}
	_, err = os.Lstat(filepath.Join(dir, stagingFolder, lockFile))
	return err == nil
}

// lockStaging creates the staging folder if necessary, and keeps a second extraction out of it.
func lockStaging(dir string) (*filelock.Lock, error) {
	staging := filepath.Join(dir, stagingFolder)
	// In a folder of someone else, a link could lead the data anywhere.
	closed, err := secretfile.CheckDir(staging)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = makeStaging(dir)
	case err == nil && !closed:
		err = fmt.Errorf("%s is open to other users (want to delete it, and begin anew)", staging)
	}
	if err != nil {
		return nil, err
	}
	lock, err := filelock.Take(filepath.Join(staging, lockFile))
	if err != nil {
		return nil, fmt.Errorf("cannot write to %s: %w", dir, err)
	}
	return lock, nil
}

func makeStaging(dir string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil { // libvirt gives the files to QEMU's user, who must reach them
		return err
	}
	staging := filepath.Join(dir, stagingFolder)
	if err := os.Mkdir(staging, 0o700); err != nil {
		return err
	}
	return secretfile.MakeDir(staging) // Windows ignores the mode
}

// fill makes a sparse raw file equal to a disk. It trusts nothing that the file has, because that may be of another
// moment or machine.
func (x *extraction) fill(ctx context.Context, n int) (err error) {
	d := &x.manifest.Disks[n]
	_ = os.Remove(x.staged(DiskFile(n))) // that of an earlier call would only take room
	raw, err := os.OpenFile(x.staged(rawFile(n)), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, raw.Close()) }()
	earlier, err := raw.Stat()
	if err != nil {
		return err
	}
	if err := raw.Truncate(d.Size); err != nil {
		return err
	}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(parallelChunks)
	chunks := d.Chunks
	for index := int64(0); index*target.ChunkSize < d.Size && running.Err() == nil; index++ {
		place := place{raw, index * target.ChunkSize, d.ChunkLength(index), index*target.ChunkSize < earlier.Size()}
		if len(chunks) > 0 && chunks[0].Index == index {
			c := chunks[0]
			chunks = chunks[1:]
			group.Go(func() error { return x.copyChunk(running, n, c, place) })
		} else if place.used {
			group.Go(place.clear)
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if len(chunks) > 0 && ctx.Err() == nil {
		return fmt.Errorf("its chunk %d is out of order, or beyond its end", chunks[0].Index)
	}
	return ctx.Err()
}

// place is where a chunk belongs in a raw file.
type place struct {
	file           *os.File
	offset, length int64
	used           bool // an earlier call may have written there
}

func (p place) read() ([]byte, error) {
	data := make([]byte, p.length)
	_, err := p.file.ReadAt(data, p.offset)
	return data, err
}

// clear leaves a hole as it is.
func (p place) clear() error {
	data, err := p.read()
	if err != nil || bytes.Count(data, []byte{0}) == len(data) {
		return err
	}
	clear(data)
	_, err = p.file.WriteAt(data, p.offset)
	return err
}

func (x *extraction) copyChunk(ctx context.Context, n int, c target.Chunk, to place) error {
	if to.used {
		data, err := to.read()
		if err != nil {
			return err
		}
		if sha256.Sum256(data) == c.Sum {
			x.report(to.length, "")
			return nil
		}
	}
	data, err := x.source.Chunk(ctx, n, c)
	if err != nil {
		return err
	}
	if int64(len(data)) != to.length {
		return fmt.Errorf("the backup is %w: chunk %d has %d bytes instead of %d", target.ErrDamaged, c.Index,
			len(data), to.length)
	}
	if _, err := to.file.WriteAt(data, to.offset); err != nil {
		return err
	}
	x.report(to.length, "")
	return nil
}

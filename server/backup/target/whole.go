package target

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"sync"
	"time"
)

// This file checks that chunks have their whole length, without reading their data. A filer that loses power
// leaves files that are empty or cut short.

// Has reports whether the folder has a chunk with its whole length. It does not read the data.
func (f *Folder) Has(ctx context.Context, sum Sum) (bool, error) {
	k, err := f.keys(ctx, f.target.masterKey)
	if k == nil {
		return false, err
	}
	size, err := f.target.store.size(ctx, k.chunkPath(sum))
	if err == nil {
		err = f.checkLength(ctx, k, sum, size)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return false, f.target.failure(ctx, "look for a chunk", err)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
		return false, nil
	}
	return err == nil, err
}

// checkLength returns ErrDamaged unless the file of a chunk ends where its last package says.
func (f *Folder) checkLength(ctx context.Context, k *folderKeys, sum Sum, size int64) error {
	t, name := f.target, k.chunkPath(sum)
	if size > 0 && t.lengths.get(f.path(), sum) == size {
		return nil
	}
	offset, ok := lastPackage(size)
	if !ok {
		return t.corrupt(name, errLength)
	}
	header, err := t.store.readAt(ctx, name, offset, packageHeaderSize)
	if errors.Is(err, fs.ErrNotExist) {
		return t.missing(name)
	}
	if err != nil {
		return t.failure(ctx, "read "+name, err)
	}
	if !endsFile(header, size-offset) {
		return t.corrupt(name, errLength)
	}
	t.lengths.put(f.path(), sum, size)
	return nil
}

// checkChunks returns ErrDamaged unless sizes, which is a listing of the folder, has all chunks of a manifest with
// their whole length. It sets their Stored.
func (f *Folder) checkChunks(ctx context.Context, k *folderKeys, m *Manifest, sizes map[string]int64) error {
	var unsure []*Chunk
	for _, d := range m.Disks {
		for i, c := range d.Chunks {
			size, found := sizes[k.chunkPath(c.Sum)]
			if !found {
				return f.target.missing(k.chunkPath(c.Sum))
			}
			// Another size need not be damage: a later release may have sent the chunk again.
			if size == 0 || size != c.Stored {
				d.Chunks[i].Stored = size
				unsure = append(unsure, &d.Chunks[i])
			}
		}
	}
	return inParallel(ctx, unsure, func(ctx context.Context, c *Chunk) error {
		return f.checkLength(ctx, k, c.Sum, c.Stored)
	})
}

// Checker checks manifests against one listing of their folder. It is not safe for concurrent use.
type Checker struct {
	folder *Folder
	sizes  map[string]int64 // nil before the first Check
}

// Checker returns a checker for the manifests that the folder has at present. It does no I/O.
func (f *Folder) Checker() *Checker { return &Checker{folder: f} }

// Check returns a reason if a chunk of a manifest is missing or cut short, and otherwise "".
func (c *Checker) Check(ctx context.Context, m *Manifest) (reason string, err error) {
	f := c.folder
	k, err := f.keys(ctx, f.target.masterKey)
	if k == nil {
		return "", err
	}
	if c.sizes == nil {
		c.sizes, _, err = f.chunkFiles(ctx)
	}
	if err == nil {
		err = f.checkChunks(ctx, k, m, c.sizes)
	}
	if d, ok := errors.AsType[*damage](err); ok {
		return d.reason, nil
	}
	return "", err
}

// keepLengths is how long the lengths of a folder stay after their last use, as when its run has failed.
const keepLengths = time.Hour

// lengths remembers the right sizes of the chunk files that a run has written or checked. Without them, Commit
// would send a request for each chunk, and that of a large instance would time out.
type lengths struct {
	mu      sync.Mutex
	folders map[string]*folderLengths
}

type folderLengths struct {
	sizes  map[Sum]int64
	usedAt time.Time
}

// get returns 0 for an unknown chunk.
func (l *lengths) get(folder string, sum Sum) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if known := l.folders[folder]; known != nil {
		return known.sizes[sum]
	}
	return 0
}

func (l *lengths) put(folder string, sum Sum, size int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.folders[folder] == nil {
		maps.DeleteFunc(l.folders, func(_ string, old *folderLengths) bool {
			return time.Since(old.usedAt) > keepLengths
		})
		l.folders[folder] = &folderLengths{sizes: map[Sum]int64{}}
	}
	l.folders[folder].sizes[sum] = size
	l.folders[folder].usedAt = time.Now()
}

func (l *lengths) drop(folder string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.folders, folder)
}

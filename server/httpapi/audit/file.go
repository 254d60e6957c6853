package audit

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	// spareBytes is the room of each file on a full disk. It holds about 2,000 records.
	spareBytes = 1 << 20
	// spareStep is one block, so that little is left for others to take.
	spareStep = 4 << 10
)

// file appends to path. When that is full it becomes path.1, path.1 becomes path.2, and so on.
type file struct {
	path     string
	maxBytes int64
	keep     int
	spare    diskspace.Spare
	// dropped gets the number of old records that were deleted for the reserve. If it is nil, none are.
	dropped func(records int)

	mu     sync.Mutex
	out    *os.File    // nil while the file cannot be opened
	info   fs.FileInfo // of out
	size   int64
	closed bool
	// ceiling limits the bytes of all files while the disk is at its reserve. Otherwise it is 0.
	ceiling int64
}

func newFile(dir, name string, maxBytes int64, keep int) *file {
	return &file{path: filepath.Join(dir, name), maxBytes: maxBytes, keep: keep,
		spare: diskspace.Spare{Path: filepath.Join(dir, "."+name+".spare"), Max: spareBytes, Step: spareStep}}
}

func (f *file) write(line []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return os.ErrClosed
	}
	if f.dropped != nil {
		f.keepReserve(int64(len(line)))
	}
	f.spare.Refill()
	return f.spare.Use(func() error { return f.append(line) })
}

// keepReserve lets the files grow into the disk's reserve by a 32nd of it. From then on the oldest file makes room
// for new records, sooner than the rotation would delete it.
func (f *file) keepReserve(bytes int64) {
	space, err := diskspace.Measure(filepath.Dir(f.path))
	if err != nil || space.Check(bytes, 0) == nil {
		f.ceiling = 0
		return
	}
	share := space.Reserve() / 32
	oldBytes, oldest := f.rotated()
	if f.ceiling == 0 {
		f.ceiling = oldBytes + f.size + share
	}
	switch {
	case oldest != "" && oldBytes+f.size+bytes > f.ceiling:
		records := countLines(oldest)
		if err := os.Remove(oldest); err == nil {
			f.dropped(records)
		}
	case oldest == "" && f.out != nil && f.size > f.ceiling-share/2:
		_ = f.rotate() // early, so that the newest records stay when this file is deleted
	}
}

// rotated returns the bytes of the rotated files, and the path of the oldest one or "".
func (f *file) rotated() (bytes int64, oldest string) {
	for n := 1; n <= f.keep; n++ {
		path := fmt.Sprint(f.path, ".", n)
		if info, err := os.Stat(path); err == nil {
			bytes, oldest = bytes+info.Size(), path
		}
	}
	return bytes, oldest
}

// countLines returns the number of lines that can be read from a file.
func countLines(path string) (lines int) {
	in, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer in.Close()
	for scanner := bufio.NewScanner(in); scanner.Scan(); {
		lines++
	}
	return lines
}

// append writes a line, or nothing. The caller holds mu.
func (f *file) append(line []byte) error {
	if f.out != nil && f.size+int64(len(line)) > f.maxBytes {
		_ = f.rotate() // a file that cannot be renamed, such as an append-only one, keeps growing
	}
	if f.out != nil && f.isMoved() {
		_ = f.out.Close() // every write has reported its error
		f.out = nil
	}
	if f.out == nil {
		if err := f.open(); err != nil {
			return err
		}
	}
	n, err := f.out.Write(line)
	if err != nil && n > 0 && f.out.Truncate(f.size) == nil { // half a line would spoil the next one
		return err
	}
	f.size += int64(n)
	return err
}

// isMoved reports whether the open file has been renamed or deleted, also by a tool like logrotate.
func (f *file) isMoved() bool {
	info, err := os.Stat(f.path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(info, f.info)
}

func (f *file) open() error {
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := out.Stat()
	if err != nil {
		return errors.Join(err, out.Close())
	}
	f.out, f.info, f.size = out, info, info.Size()
	return nil
}

// rotate begins with the current file, as path.0, so that no old file is lost if that fails.
func (f *file) rotate() error {
	_ = f.out.Close() // Windows renames no open file
	f.out = nil
	// plain rename: a rotation that is undone loses no record
	if err := os.Rename(f.path, f.path+".0"); err != nil {
		return err
	}
	for n := f.keep; n > 0; n-- {
		// plain rename: a rotation that is undone loses no record
		err := os.Rename(fmt.Sprint(f.path, ".", n-1), fmt.Sprint(f.path, ".", n))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (f *file) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed = true; f.out != nil {
		_ = f.out.Close()
	}
}

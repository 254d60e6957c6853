package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// file appends to path. When that is full it becomes path.1, path.1 becomes path.2, and so on.
type file struct {
	path     string
	maxBytes int64
	keep     int

	mu     sync.Mutex
	out    *os.File    // nil while the file cannot be opened
	info   fs.FileInfo // of out
	size   int64
	closed bool
}

func (f *file) write(line []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return os.ErrClosed
	}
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

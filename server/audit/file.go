package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
)

// file appends to path. When that is full it becomes path.1, path.1 becomes path.2, and so on.
type file struct {
	path     string
	maxBytes int64
	keep     int

	mu     sync.Mutex
	out    *os.File // nil while the file cannot be opened
	size   int64
	closed bool
}

func (f *file) write(line []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return os.ErrClosed
	}
	if _, err := os.Stat(f.path); f.out != nil && errors.Is(err, fs.ErrNotExist) { // moved or deleted by others
		_ = f.out.Close()
		f.out = nil
	}
	if f.out != nil && f.size+int64(len(line)) > f.maxBytes {
		if err := f.rotate(); err != nil {
			return err
		}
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

func (f *file) open() error {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := out.Stat()
	if err != nil {
		return errors.Join(err, out.Close())
	}
	f.out, f.size = out, info.Size()
	return nil
}

func (f *file) rotate() error {
	_ = f.out.Close() // every write has reported its error
	f.out = nil
	for n := f.keep; n > 1; n-- {
		err := os.Rename(fmt.Sprint(f.path, ".", n-1), fmt.Sprint(f.path, ".", n))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.Rename(f.path, f.path+".1")
}

func (f *file) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed = true; f.out != nil {
		_ = f.out.Close()
	}
}

// Package filelock locks files, to keep two processes from the same work or to show that a process runs.
package filelock

import (
	"errors"
	"os"
)

// ErrHeld means that another process has the lock.
var ErrHeld = errors.New("another process works there")

// Lock is the exclusive lock on a file that Take returns. The holder must close it.
type Lock struct{ file *os.File }

// Close releases the lock, so that Take can succeed again at once. It does not remove the file.
func (l *Lock) Close() error { return errors.Join(unlock(l.file), l.file.Close()) }

// Take creates a file if necessary, and locks it without waiting. The lock ends when the result is closed, or with
// the process, however that ends.
func Take(path string) (*Lock, error) {
	f, err := openLocked(path, os.O_RDWR, tryLock)
	if err != nil {
		return nil, err
	}
	return &Lock{f}, nil
}

func openLocked(path string, access int, lock func(*os.File) error) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|access, 0o600)
	if err != nil {
		return nil, err
	}
	err = lock(f)
	if err == nil {
		return f, nil
	}
	_ = f.Close()
	if errors.Is(err, errWouldWait) {
		return nil, ErrHeld
	}
	return nil, &os.PathError{Op: "lock", Path: path, Err: err}
}

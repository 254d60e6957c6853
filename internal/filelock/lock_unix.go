//go:build unix

package filelock

import (
	"errors"
	"os"
	"syscall"
)

const errWouldWait = syscall.EWOULDBLOCK

func tryLock(f *os.File) error {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

// unlock is needed beside Close: until a new child process executes its program, it has a copy of the descriptor,
// which would keep the lock.
func unlock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }

// Wait is like Take, but waits while another process has the lock.
func Wait(path string) (*Lock, error) {
	f, err := openLocked(path, os.O_RDWR, func(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) })
	if err != nil {
		return nil, err
	}
	return &Lock{f}, nil
}

// TakeForChild is like Take, but returns a file for a child process to inherit. The lock lasts until
// every process has closed the file. The file is read-only, because the child may have fewer rights.
func TakeForChild(path string) (*os.File, error) { return openLocked(path, os.O_RDONLY, tryLock) }

// Held reports whether a process has locked the file. A missing file is not locked, and Held does not create it.
func Held(path string) (bool, error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	// The lock is shared, so that two calls do not take each other for the holder.
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	if errors.Is(err, errWouldWait) {
		return true, nil
	}
	if err != nil {
		return false, &os.PathError{Op: "lock", Path: path, Err: err}
	}
	return false, unlock(f)
}

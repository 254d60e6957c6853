//go:build unix

package filelock

import (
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

package vmsource

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// qemuWriteLock is the byte of an image that QEMU locks while it may write.
const qemuWriteLock = 101

// hasWriter reports whether a QEMU has a file open for writing. It takes no lock itself.
func hasWriter(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: qemuWriteLock, Len: 1}
	err = unix.FcntlFlock(file.Fd(), unix.F_OFD_GETLK, &lock)
	return err == nil && lock.Type != unix.F_UNLCK
}

package diskspace

import (
	"os"

	"golang.org/x/sys/unix"
)

// Allocate makes a file occupy size bytes of its disk, without writing them.
func Allocate(f *os.File, size int64) error {
	return os.NewSyscallError("fallocate", unix.Fallocate(int(f.Fd()), 0, 0, size))
}

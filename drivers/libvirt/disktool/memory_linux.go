package disktool

import (
	"os"

	"golang.org/x/sys/unix"
)

// memoryFile returns an empty file that is on no disk. Any process with its descriptor can open it again.
func memoryFile() (*os.File, error) {
	const name = "kilonova"
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

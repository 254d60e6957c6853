//go:build unix

package diskspace

import (
	"os"

	"golang.org/x/sys/unix"
)

func measureFileSystem(dir string) (total, free int64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, 0, os.NewSyscallError("statfs "+dir, err)
	}
	block := int64(fs.Bsize)
	return int64(fs.Blocks) * block, int64(fs.Bavail) * block, nil
}

// Allocated returns the bytes that a sparse file occupies, or 0 if it is missing.
func Allocated(path string) int64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st)
	return st.Blocks * 512
}

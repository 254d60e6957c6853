//go:build unix

package agent

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// ownedByRoot reports whether the file belongs to user 0.
func ownedByRoot(info fs.FileInfo) bool {
	return info.Sys().(*syscall.Stat_t).Uid == 0
}

// shareWithWriters lets the group of a directory use a file, if that group may write the directory.
func shareWithWriters(path, dir string) error {
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&0o020 == 0 {
		return err
	}
	return errors.Join(os.Chown(path, -1, int(info.Sys().(*syscall.Stat_t).Gid)), os.Chmod(path, 0o660))
}

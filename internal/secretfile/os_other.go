//go:build !windows

package secretfile

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

func createTemp(dir, prefix string) (*os.File, error) { return os.CreateTemp(dir, prefix) }

func makeAll(dir string) error { return os.MkdirAll(dir, 0o700) }

// MakeDir makes a directory that only its owner can use. Others can pass through new parents, as QEMU's
// user must.
func MakeDir(dir string) error {
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(dir)), 0o711); err != nil {
		return err
	}
	return makeAll(dir)
}

// CheckDir reports whether a directory is closed to other users. It changes nothing. It returns an error if another
// user owns the directory, and fs.ErrNotExist if that is missing.
func CheckDir(dir string) (closed bool, err error) {
	info, err := os.Lstat(dir)
	if err != nil {
		return false, err
	}
	if int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return false, fmt.Errorf("%s belongs to another user", dir)
	}
	return info.Mode().Perm()&0o077 == 0, nil
}

// Restrict makes an open regular file readable only by its owner.
func Restrict(f *os.File) error {
	if info, err := f.Stat(); err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	return f.Chmod(0o600)
}

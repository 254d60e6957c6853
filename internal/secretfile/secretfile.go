// Package secretfile writes files that only their owner may read. On Windows, SYSTEM and the
// administrators take the place of root.
package secretfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// Write creates or replaces a regular file atomically and durably, with mode 0600.
func Write(path string, data []byte) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", path)
	}
	tmp, err := createTemp(filepath.Dir(path), "."+filepath.Base(path)+"-")
	if err != nil {
		return fmt.Errorf("create %s: %w", path, errors.Unwrap(err)) // without the temporary name
	}
	defer os.Remove(tmp.Name())
	_, err = tmp.Write(data)
	if err := errors.Join(err, tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return atomicfile.Rename(tmp.Name(), path)
}

// Install is like Write, but first creates missing directories with mode 0700.
func Install(path string, data []byte) error {
	if err := makeAll(filepath.Dir(path)); err != nil {
		return err
	}
	return Write(path, data)
}

// DiskFull reports whether a write failed for lack of space.
func DiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

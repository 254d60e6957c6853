//go:build !windows

package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
)

// Rename is a durable os.Rename, for a file whose data has been synced. After an error the file may have either name.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return Sync(filepath.Dir(to))
}

// Sync makes the data of a file, or the names in a directory, durable.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Package atomicfile replaces files so that a loss of power leaves the old or the new content, and the new one once
// the call has returned. A plain rename promises neither: the data and the directory each need a sync.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Write creates or replaces a file. Its mode does not depend on the umask. A crash may leave a file beside it
// whose name begins with a dot.
func Write(path string, data []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	if err := errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return Rename(f.Name(), path)
}

// Replace syncs the complete file or directory from, and then calls Rename. The files in a directory must have
// been synced.
func Replace(from, to string) error {
	if err := Sync(from); err != nil {
		return err
	}
	return Rename(from, to)
}

package nfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// revalidate makes an NFS client drop the names that it has cached for a directory, if that has changed.
func revalidate(dir string) {
	if f, err := os.Open(dir); err == nil {
		_ = f.Close()
	}
}

// list returns the names in a directory. A missing directory has none.
func list(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, ignoreMissing(err)
}

// publish creates a file atomically and durably. It fails with fs.ErrExist if the name is taken.
func publish(path, content string) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	_, err = f.WriteString(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); err != nil {
		return err
	}
	return atomicfile.Sync(filepath.Dir(path))
}

// isMissing also knows the error of NFS for a file that another host has removed.
func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func ignoreExisting(err error) error {
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// Package plainfile opens files in a directory that a guest's process can write. Such a process could replace a file by
// a symbolic link to one of the host, or by a pipe that never answers.
package plainfile

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// Open is os.OpenFile for a regular file. A new file gets the mode 0600. On Windows it follows links.
func Open(path string, flags int) (*os.File, error) {
	file, err := os.OpenFile(path, flags|cautious, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", path)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// Read is os.ReadFile with the checks of Open.
func Read(path string) ([]byte, error) {
	file, err := Open(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	return io.ReadAll(file)
}

// Touch makes an empty file, unless a regular one exists.
func Touch(path string) error {
	file, err := Open(path, os.O_CREATE|os.O_WRONLY)
	if err != nil {
		return err
	}
	return file.Close()
}

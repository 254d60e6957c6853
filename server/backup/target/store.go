package target

import (
	"context"
	"errors"
	"io"
	"slices"
)

// store keeps the files of a target. Names are relative and have slashes. A folder that does not
// exist is empty, but a missing directory or bucket is an error other than fs.ErrNotExist.
type store interface {
	// read returns a file, in the memory of buffer if it fits. Errors: fs.ErrNotExist, and
	// errTooLarge for more than limit bytes. After any other error it may still write to buffer.
	read(ctx context.Context, name string, buffer []byte, limit int64) ([]byte, error)
	// readAt returns a part of a file, and size its length. A missing file is fs.ErrNotExist.
	readAt(ctx context.Context, name string, offset, length int64) ([]byte, error)
	size(ctx context.Context, name string) (int64, error)
	// write creates or replaces a file atomically and durably. After an error it may still read data.
	write(ctx context.Context, name string, data []byte) error
	// create is write for a file at the top, but returns fs.ErrExist instead of replacing it.
	create(ctx context.Context, name string, data []byte) error
	// remove deletes a file if it exists.
	remove(ctx context.Context, name string) error
	// children returns the names of the files and folders in a folder. "" is the top.
	children(ctx context.Context, folder string) ([]string, error)
	// sizes returns the size of each file at any depth below a folder, by its whole name.
	sizes(ctx context.Context, folder string) (map[string]int64, error)
	// sync makes the presence and absence of all files below a folder durable.
	sync(ctx context.Context, folder string) error
	// tidy removes the temporary files and empty folders below a folder, and that folder if it is empty.
	tidy(ctx context.Context, folder string) error
	close()
}

var (
	errTooLarge = errors.New("it is too large")
	errFull     = errors.New("no space left")
)

// readSized reads the size bytes of a file as store.read does.
func readSized(r io.Reader, size int64, buffer []byte, limit int64) ([]byte, error) {
	if size > limit {
		return nil, errTooLarge
	}
	buffer = slices.Grow(buffer[:0], int(size))[:size]
	if _, err := io.ReadFull(r, buffer); err != nil {
		return nil, err
	}
	return buffer, nil
}

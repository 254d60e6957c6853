package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/windows"
)

// Rename is a durable os.Rename, for a file whose data has been synced. It retries for two seconds, because it
// fails while a reader or a virus scanner has either file open.
func Rename(from, to string) error {
	source, sourceErr := windows.UTF16PtrFromString(extended(from))
	target, err := windows.UTF16PtrFromString(extended(to))
	if err := errors.Join(sourceErr, err); err != nil {
		return err
	}
	for range 40 {
		err = windows.MoveFileEx(source, target, windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
		if err == nil {
			return nil
		}
		if err != windows.ERROR_ACCESS_DENIED && err != windows.ERROR_SHARING_VIOLATION {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	return &fs.PathError{Op: "replace", Path: to, Err: err}
}

// extended returns a path in the form that Windows accepts beyond MAX_PATH, if it needs that.
func extended(path string) string {
	const prefix = `\\?\`
	abs, err := filepath.Abs(path)
	if err != nil || len(abs) < windows.MAX_PATH || strings.HasPrefix(abs, prefix) {
		return path
	}
	if share, ok := strings.CutPrefix(abs, `\\`); ok {
		return prefix + `UNC\` + share
	}
	return prefix + abs
}

// Sync makes the data of a file durable. NTFS journals its directories, and Windows has no call to sync one.
func Sync(path string) error {
	if info, err := os.Stat(path); err != nil || info.IsDir() {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // a flush needs the right to write
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

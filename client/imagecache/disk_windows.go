package imagecache

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/windows"
)

func isFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL) ||
		errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED)
}

// onDisk returns the length of a file. Windows does not report the used space of sparse files here.
func onDisk(st fs.FileInfo) int64 { return st.Size() }

package diskspace

import (
	"math"
	"os"
	"strings"

	"golang.org/x/sys/windows"
)

// measureFileSystem returns the size of a directory's volume and the part that is free for this user.
func measureFileSystem(dir string) (total, free int64, err error) {
	name, err := windows.UTF16PtrFromString(strings.TrimRight(dir, `\/`) + `\`) // a share needs the separator
	if err != nil {
		return 0, 0, err
	}
	var size, available uint64
	if err := windows.GetDiskFreeSpaceEx(name, &available, &size, nil); err != nil {
		return 0, 0, &os.PathError{Op: "read free space of", Path: dir, Err: err}
	}
	return int64(min(size, math.MaxInt64)), int64(min(available, math.MaxInt64)), nil
}

// Allocated returns 0: only Linux hosts have sparse files of volumes.
func Allocated(string) int64 { return 0 }

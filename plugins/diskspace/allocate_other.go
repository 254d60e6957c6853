//go:build !linux

package diskspace

import "os"

// Allocate makes a file occupy size bytes of its disk. On Windows, a file that is not sparse occupies its length.
func Allocate(f *os.File, size int64) error { return f.Truncate(size) }

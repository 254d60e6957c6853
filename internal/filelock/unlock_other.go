//go:build !unix

package filelock

import "os"

// unlock leaves the lock to Close, because no child process gets the handle.
func unlock(*os.File) error { return nil }

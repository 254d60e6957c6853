// Package diskspace measures file systems and sparse files.
package diskspace

// Free returns the bytes that an unprivileged program can still write to a directory's file system.
func Free(dir string) (int64, error) {
	_, free, err := Of(dir)
	return free, err
}

package local

import (
	"errors"
	"net"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// diskSpace returns the size of a directory's file system and its free part, in bytes.
func diskSpace(dir string) (total, free int64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, 0, os.NewSyscallError("statfs "+dir, err)
	}
	block := int64(fs.Bsize)
	return int64(fs.Blocks) * block, int64(fs.Bavail) * block, nil
}

// allocated returns the bytes that a sparse file occupies, or 0 if it is missing.
func allocated(path string) int64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st)
	return st.Blocks * 512
}

// supportsDirectIO reports whether files in dir can bypass the page cache.
func supportsDirectIO(dir string) bool {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0o600)
	return err == nil && unix.Close(fd) == nil
}

// sendAtOnce turns Nagle's algorithm off for the connections of a listener. The NBD server of QEMU 7
// leaves it on, and its replies then wait up to 40 ms for the client's acknowledgement.
func sendAtOnce(l *net.TCPListener) error {
	raw, err := l.SyscallConn()
	if err != nil {
		return err
	}
	var failure error
	err = raw.Control(func(fd uintptr) { failure = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NODELAY, 1) })
	return errors.Join(err, os.NewSyscallError("setsockopt", failure))
}

// bootID changes with each boot of the machine.
var bootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
})

package local

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/volume"
)

// supportsDirectIO reports whether files in dir can bypass the page cache.
func supportsDirectIO(dir string) bool {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0o600)
	return err == nil && unix.Close(fd) == nil
}

// nextData returns the first extent of a sparse file from offset on that has data, or an empty one.
func nextData(f *os.File, offset int64) (volume.Extent, error) {
	begin, err := f.Seek(offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return volume.Extent{}, nil
	}
	if err != nil {
		return volume.Extent{}, err
	}
	end, err := f.Seek(begin, unix.SEEK_HOLE)
	return volume.Extent{Offset: begin, Length: end - begin}, err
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

// isLocked reports whether a process has one of QEMU's locks on a file. It answers true if it cannot tell.
func isLocked(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer func() { _ = f.Close() }()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) != nil || lock.Type != unix.F_UNLCK
}

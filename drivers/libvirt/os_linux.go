package libvirt

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// checkSystem says whether the driver can run here at all.
func checkSystem() error { return nil }

// directIO says whether files in dir can be opened past the page cache, which cache mode none
// needs.
func directIO(dir string) bool {
	file, err := os.CreateTemp(dir, ".direct-io-*")
	if err != nil {
		return false
	}
	defer func() { _ = os.Remove(file.Name()) }()
	if err := file.Close(); err != nil {
		return false
	}
	direct, err := os.OpenFile(file.Name(), os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return false
	}
	return direct.Close() == nil
}

// collapseHead takes length bytes, a multiple of collapseUnit, out of the front of a file,
// atomically: not a byte that is appended meanwhile is lost. The error is errors.ErrUnsupported
// where the file system cannot.
func collapseHead(file *os.File, length int64) error {
	err := unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, length)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return errors.ErrUnsupported
	}
	return err
}

// blockedDir returns the first directory on the way to dir that a user may not enter, or "". The
// kernel is asked in the user's name, since modes alone do not tell where there are access control
// lists. Only root can ask so; for others the answer is always "".
func blockedDir(o fileOwner, dir string) (string, error) {
	if !o.known || o.uid == 0 || os.Geteuid() != 0 {
		return "", nil
	}
	groups := o.groups()
	type answer struct {
		dir string
		err error
	}
	answers := make(chan answer, 1)
	go func() {
		// The identity is this thread's alone. It is never unlocked, so the thread ends with the
		// goroutine.
		runtime.LockOSThread()
		if _, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(groups)), uintptr(unsafe.Pointer(&groups[0])),
			0); errno != 0 {
			answers <- answer{err: errno}
			return
		}
		if err := errors.Join(unix.Setfsgid(o.gid), unix.Setfsuid(o.uid)); err != nil {
			answers <- answer{err: err}
			return
		}
		blocked, err := firstBlocked(dir)
		answers <- answer{blocked, err}
	}()
	a := <-answers
	return a.dir, a.err
}

// firstBlocked is blockedDir for the identity of the calling thread.
func firstBlocked(dir string) (string, error) {
	var way []string
	for ; ; dir = filepath.Dir(dir) {
		way = append(way, dir)
		if dir == filepath.Dir(dir) {
			break
		}
	}
	for i := len(way) - 1; i >= 0; i-- {
		var info unix.Stat_t
		err := unix.Stat(way[i]+"/.", &info)
		switch {
		case errors.Is(err, fs.ErrPermission):
			return way[i], nil
		case errors.Is(err, fs.ErrNotExist):
			return "", nil
		case err != nil:
			return "", err
		}
	}
	return "", nil
}

// groups returns the groups of QEMU's process: libvirt gives it those of its user besides its own.
func (o fileOwner) groups() []uint32 {
	groups := []uint32{uint32(o.gid)}
	account, err := user.LookupId(strconv.Itoa(o.uid))
	if err != nil {
		return groups
	}
	ids, err := account.GroupIds()
	if err != nil {
		return groups
	}
	for _, id := range ids {
		if n, err := strconv.ParseUint(id, 10, 32); err == nil {
			groups = append(groups, uint32(n))
		}
	}
	return groups
}

// usedBytes returns the space that a file takes, or 0 if that is unknown.
func usedBytes(path string) int64 {
	var stat syscall.Stat_t
	_ = syscall.Stat(path, &stat)
	return stat.Blocks * 512
}

// reserve allocates space for a file to grow into, where the file system can.
func reserve(path string, size int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
	if errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, file.Close())
}

// kvmGroup returns the group of /dev/kvm. It returns nil if the device is missing or has root's group.
func kvmGroup() *uint32 {
	var device unix.Stat_t
	if unix.Stat("/dev/kvm", &device) != nil || device.Gid == 0 {
		return nil
	}
	return &device.Gid
}

// syncDefinition makes the definition of a domain outlast a loss of power. libvirt flushes the file, but not the
// directory in which it renames it.
func syncDefinition(name string) error {
	const definitions = "/etc/libvirt/qemu"
	if !isFile(filepath.Join(definitions, name+".xml")) { // libvirtd is a user's, or has mounts of its own
		unix.Sync()
		return nil
	}
	dir, err := os.Open(definitions)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// layerFlags returns the flags with which QEMU wants the descriptor of a layer.
func layerFlags(writable, directIO bool) (flags int) {
	if writable {
		flags = os.O_RDWR
	}
	if directIO {
		flags |= syscall.O_DIRECT
	}
	return flags
}

package nfs

import (
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// firstByte describes a lock that does not overlap those of QEMU, which begin at byte 100.
func firstByte() *unix.Flock_t { return &unix.Flock_t{Type: unix.F_WRLCK, Len: 1} }

// lock locks a file until all processes that have inherited f have closed it. It does not wait.
func lock(f *os.File) error {
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, firstByte()); err != nil {
		return &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
	}
	return nil
}

// isLocked reports whether a process on any host has called lock for a file.
func isLocked(f *os.File) (bool, error) {
	l := firstByte()
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, l); err != nil {
		return true, &fs.PathError{Op: "test the lock of", Path: f.Name(), Err: err}
	}
	return l.Type != unix.F_UNLCK, nil
}

// reflink makes an existing raw image share the blocks of another one, as of one moment. It reports
// whether the file system has done so.
func reflink(from, to image) bool {
	if !from.isRaw() {
		return false
	}
	source, err := os.Open(string(from))
	if err != nil {
		return false
	}
	defer func() { _ = source.Close() }()
	target, err := os.OpenFile(string(to), os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	defer func() { _ = target.Close() }()
	if unix.IoctlFileClone(int(target.Fd()), int(source.Fd())) != nil {
		_ = target.Truncate(0) // a part may have been cloned
		return false
	}
	return true
}

// checkMount refuses a directory on an NFS mount whose locks do not reach the server.
func checkMount(dir string) error {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return &fs.PathError{Op: "stat", Path: dir, Err: err}
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	device := fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	if option := localLockOption(string(mounts), device); option != "" {
		return structs.Errorf(structs.KindUnavailable, "%s is mounted with %s, so hosts cannot fence each other: "+
			"mount it without that option", dir, option)
	}
	if err := sharedfs.Check(dir); err != nil {
		return structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	return nil
}

// localLockOption returns the option that keeps the fcntl locks of a device on this host, or "".
// mounts is in the format of mountinfo, see proc(5).
func localLockOption(mounts, device string) string {
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line)
		if len(fields) < 3 || fields[2] != device {
			continue
		}
		for option := range strings.SplitSeq(fields[len(fields)-1], ",") {
			if option == "nolock" || option == "local_lock=all" || option == "local_lock=posix" {
				return option
			}
		}
	}
	return ""
}

package qsd

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/filelock"
)

// createLocked replaces a file by an empty and locked one, which it opens for reading. The lock lasts
// until every process that has inherited the file has closed it.
func createLocked(path string) (*os.File, error) {
	if isLocked(path) {
		return nil, errors.New("it is running already")
	}
	f, err := filelock.TakeForChild(path + ".new")
	if err != nil {
		return nil, err
	}
	// plain rename: a lock does not outlast a loss of power
	return f, os.Rename(f.Name(), path)
}

// isLocked answers true if it cannot tell, so that no caller takes a daemon for dead by mistake.
func isLocked(path string) bool {
	held, err := filelock.Held(path)
	return held || err != nil
}

// ownSession keeps signals for this process's group or terminal from the daemon.
func ownSession(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }

// ownSessionAs is ownSession for a process with a user and a group of its own. With 0 it has those of this one.
func ownSessionAs(cmd *exec.Cmd, id int) {
	ownSession(cmd)
	if id != 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}
	}
}

// killSession kills a process that was started with ownSession, and its children.
func killSession(cmd *exec.Cmd) { _ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }

// punchHole frees the first bytes of a file, which then read as zeros.
func punchHole(f *os.File, length int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, length)
}

// skipHole moves to the first data of a file, and returns its offset.
func skipHole(f *os.File) int64 {
	offset, err := f.Seek(0, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		offset, _ = f.Seek(0, io.SeekEnd)
	}
	return offset
}

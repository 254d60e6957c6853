package confine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

func environment() []string { return []string{"LC_ALL=C", "PATH=" + os.Getenv("PATH")} }

// canBecome reports whether the agent is a root that can take an id as user and as group. A container usually
// has only 65536 ids, or a single one, and may lack the capabilities.
func canBecome(id int) bool {
	const needed = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID
	var has [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &has[0])
	return os.Geteuid() == 0 && (err != nil || has[0].Effective&needed == needed) &&
		mapped("/proc/self/uid_map", id) && mapped("/proc/self/gid_map", id)
}

// mapped reports whether a map of a user namespace has an id. A kernel without namespaces has no maps.
func mapped(file string, id int) bool {
	ranges, err := os.ReadFile(file)
	for line := range strings.Lines(string(ranges)) {
		var first, outside, count int64
		if _, err := fmt.Sscan(line, &first, &outside, &count); err == nil && first <= int64(id) &&
			int64(id) < first+count {
			return true
		}
	}
	return err != nil
}

// user returns the program's user id, and whether it differs from the agent's.
func (c *Cmd) user() (id int, other bool) {
	const nobody = 65534
	for _, id := range []int{c.User, nobody} {
		if !c.trusted && canBecome(id) {
			return id, true
		}
	}
	return os.Geteuid(), false
}

// pass gives the program a descriptor, and returns its number there.
func (c *Cmd) pass(f *os.File) string {
	c.ExtraFiles = append(c.ExtraFiles, f)
	return strconv.Itoa(2 + len(c.ExtraFiles))
}

// Input returns a node through which the program can read a file, once. QEMU's tools cannot use the
// descriptor of a file, only open it again by its mode, so they get a socket that serves the bytes.
func (c *Cmd) Input(path string) (Node, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	c.servers.Go(func() {
		socket := os.NewFile(uintptr(pair[0]), path)
		serveFile(socket, file, size)
		_, _ = socket.Close(), file.Close()
	})
	return Node{"driver": "nbd", "server": Node{"type": "fd", "str": c.pass(os.NewFile(uintptr(pair[1]), path))}}, nil
}

// Output makes an empty file, and returns the name under which the program can write it. Until Close,
// only its folder keeps other users out: the file cannot change its owner on NFS that squashes root.
func (c *Cmd) Output(path string) (string, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return "", err
	}
	c.outputs = append(c.outputs, file)
	return "/proc/self/fd/" + c.pass(file), file.Chmod(0o666)
}

// Give makes the program's user the owner of a file.
func (c *Cmd) Give(path string) error {
	if id, other := c.user(); other {
		return os.Lchown(path, id, id)
	}
	return nil
}

// limits is a script that executes its arguments. A program in a folder that its user cannot enter is reached
// by a descriptor. Without setpriv, the agent's service has NoNewPrivileges.
const limits = `ulimit -c 0; ulimit -d %d
[ -x "$1" ] || { shift; set -- /proc/self/fd/%s "$@"; }
[ -z "$LISTEN_FDS" ] || export LISTEN_PID=$$
command -v setpriv >/dev/null && set -- setpriv --no-new-privs "$@"
exec "$@"`

func (c *Cmd) run(ctx context.Context) error {
	program, err := os.OpenFile(c.Path, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	path := c.Path
	shell := []string{"sh", "-c", fmt.Sprintf(limits, c.MemoryMiB<<10, c.pass(program)), "sh", c.Path}
	c.Path, c.Args, c.Dir = "/bin/sh", append(shell, c.Args[1:]...), "/"
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	id, other := c.user()
	if other {
		c.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(id), Gid: uint32(id), Groups: c.Groups}
	}
	return onOwnThread(func() error {
		if c.files != nil {
			runtime.LockOSThread() // a second time, so that the thread ends with its limits
			if err := c.limitThread(path); err != nil {
				return err
			}
		}
		if err := c.Start(); err != nil {
			return err
		}
		// The agent's service lacks CAP_KILL. With the program's user as its effective one this thread may
		// signal it, also by Pdeathsig.
		if other {
			setThreadUser(id)
			defer setThreadUser(0)
		}
		return c.wait(ctx, func() { _ = unix.Kill(-c.Process.Pid, unix.SIGKILL) })
	})
}

// setThreadUser sets the effective user of this thread alone. A thread whose real user is root can always
// return to it, and the start of the program has shown that it may become the other.
func setThreadUser(id int) {
	if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, ^uintptr(0), uintptr(id), ^uintptr(0)); errno != 0 {
		panic(fmt.Errorf("set the user of a thread to %d: %w", id, errno))
	}
}

// onOwnThread calls f on a locked thread. That is not the main thread, which would lose the process's own
// Pdeathsig with its user.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if unix.Gettid() == unix.Getpid() {
			done <- onOwnThread(f)
		} else {
			done <- f()
		}
	}()
	return <-done
}

// Package qsd runs qemu-storage-daemon. A daemon is no child of the process that starts it. All that
// is known about it lies in a directory, so any later process can watch, call and kill it.
package qsd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/selinux"
)

// Program is the name of the program, which is looked up in PATH.
const Program = "qemu-storage-daemon"

// Files in the directory of a daemon.
const (
	pidFile     = "pid" // locked for as long as the daemon lives
	monitorFile = "qmp"
	eventsFile  = "events"
	logFile     = "log"
)

// ListenerFD is the number under which the daemon has the listener that was passed to Start.
const ListenerFD = "6"

// keepBuffers makes glibc keep up to 64 MiB of freed memory. It would return the buffer of each large
// request to the kernel, and the next one would take a fault for every page.
const keepBuffers = "GLIBC_TUNABLES=glibc.malloc.mmap_threshold=33554432:glibc.malloc.trim_threshold=67108864"

// Daemon is the directory of a daemon, which may or may not be running. Callers must not run Start
// concurrently with Start or Kill.
type Daemon string

func (d Daemon) path(name string) string { return filepath.Join(string(d), name) }

// Inherited is what a daemon gets from the process that starts it.
type Inherited struct {
	Env []string // additional variables, as NAME=value
	// Files stay open, with their locks, for as long as the daemon lives. The caller closes its own.
	Files []*os.File
	// User, unless it is 0, is the id of the daemon's user and group. The daemon then has no capabilities,
	// and none of this process's variables.
	User int
}

// InheritedPath returns the name under which a daemon can open the file at an index of Inherited.Files. Only
// the mode of the file must allow that, not those of its folders.
func InheritedPath(index int) string {
	const first = 9 // after the descriptors of spawn
	return fmt.Sprint("/proc/self/fd/", first+index)
}

// CheckUser returns an error unless this process can start and kill a daemon that has another user. A container
// may lack the id or the capabilities.
func CheckUser(id int) error {
	cmd := exec.Command(Program, "--version")
	cmd.Dir = "/"
	cmd.Env = []string{}
	ownSessionAs(cmd, id)
	if err := cmd.Start(); err != nil {
		return err
	}
	denied := cmd.Process.Signal(syscall.Signal(0))
	return errors.Join(denied, cmd.Wait())
}

// Start runs the daemon in its existing directory, and returns when it has processed its arguments.
// It closes listener. If the daemon fails, the error has its messages.
func (d Daemon) Start(ctx context.Context, in Inherited, listener *os.File, args ...string) error {
	if err := d.spawn(in, listener, args); err != nil {
		return fmt.Errorf("cannot start %s: %w", Program, err)
	}
	err := d.awaitStart(ctx)
	if err == nil {
		return nil
	}
	killErr := d.Kill()
	messages, _ := os.ReadFile(d.path(logFile))
	return errors.Join(fmt.Errorf("%s did not start: %w: %s", Program, err, bytes.TrimSpace(messages)), killErr)
}

// awaitStart waits until the monitor of the events has answered, which the main loop does. It must
// not connect to the other monitor: QEMU 7.2 may hang or crash if a client comes while it sets that up.
func (d Daemon) awaitStart(ctx context.Context) error {
	for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
		if text, _ := os.ReadFile(d.path(eventsFile)); bytes.Contains(text, []byte(`"return"`)) {
			return nil
		}
		if !d.Running() {
			return errors.New("it has exited")
		}
	}
	return ctx.Err()
}

func (d Daemon) spawn(in Inherited, listener *os.File, args []string) error {
	defer func() { _ = listener.Close() }()
	path, err := exec.LookPath(Program)
	if err != nil {
		return err
	}
	var files []*os.File
	var failures error
	keep := func(f *os.File, err error) *os.File {
		files, failures = append(files, f), errors.Join(failures, err)
		return f
	}
	defer func() {
		for _, f := range files {
			_ = f.Close()
		}
	}()

	// The shell records the pid even if this process is killed meanwhile. The daemon must not be able to change
	// the pid, which Kill trusts.
	cmd := exec.Command("/bin/sh", append([]string{"-c", `"$0" "$@" <&7 8>&- & echo $! >&8`, path}, args...)...)
	cmd.Args = append(cmd.Args, "--chardev", "socket,id=qmp,fd=4,server=on,wait=off", "--monitor", "chardev=qmp")
	// A second monitor writes events to a file, also while no caller is connected. The daemon holds
	// both ends of its input, because the end of the input would turn the events off.
	cmd.Args = append(cmd.Args, "--chardev", "stdio,id=events,signal=off", "--monitor", "chardev=events")
	input, feed, err := os.Pipe()
	keep(input, err)
	_, err = feed.WriteString(`{"execute":"qmp_capabilities"}`)
	cmd.ExtraFiles = []*os.File{keep(createLocked(d.path(pidFile))), keep(Listen(d.path(monitorFile), -1)),
		keep(feed, err), listener, input, keep(os.OpenFile(d.path(pidFile), os.O_WRONLY, 0))}
	cmd.ExtraFiles = append(cmd.ExtraFiles, in.Files...)
	cmd.Stdout, cmd.Stderr = keep(os.Create(d.path(eventsFile))), keep(os.Create(d.path(logFile)))
	cmd.Dir, cmd.Env = "/", slices.Concat(in.Env, []string{"LC_ALL=C", keepBuffers})
	if in.User == 0 {
		cmd.Env = append(os.Environ(), cmd.Env...)
	}
	if failures != nil {
		return failures
	}
	ownSessionAs(cmd, in.User)
	return cmd.Run()
}

// Running reports whether the daemon's process exists.
func (d Daemon) Running() bool { return isLocked(d.path(pidFile)) }

// Process returns the daemon's process, or nil if it has none. The caller must release it.
func (d Daemon) Process() *os.Process {
	text, _ := os.ReadFile(d.path(pidFile))
	pid, err := strconv.Atoi(string(bytes.TrimSpace(text)))
	if err != nil || pid <= 0 {
		return nil
	}
	// The handle is taken first: if the lock is held afterwards, the pid has not been reused.
	p, err := os.FindProcess(pid)
	if err != nil {
		return nil
	}
	if !d.Running() {
		_ = p.Release()
		return nil
	}
	return p
}

// Kill ends the daemon at once, and returns nil when it can no longer read or write.
func (d Daemon) Kill() error {
	const timeout = 30 * time.Second
	for began := time.Now(); d.Running(); time.Sleep(2 * time.Millisecond) {
		if time.Since(began) > timeout {
			return fmt.Errorf("the %s in %s has not exited %s after it was killed", Program, d, timeout)
		}
		if p := d.Process(); p != nil {
			_ = p.Kill()
			_ = p.Release()
		}
	}
	return nil
}

// Quit asks the daemon to finish its requests and close its disks, and returns nil when it has done so
// and exited. After an error the daemon may still be running.
func (d Daemon) Quit(ctx context.Context) error {
	if err := d.Call(ctx, "quit", nil, nil); err != nil {
		return err
	}
	for ; d.Running(); time.Sleep(2 * time.Millisecond) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// Listen returns a listening unix socket to which only its owner can connect. An owner of -1 is this
// process's user; any other runs guests, which SELinux then lets connect. It replaces an existing
// socket atomically, so clients always find one. The length of the path is not limited.
func Listen(path string, owner int) (*os.File, error) { return ListenAfter(path, owner, nil) }

// ListenAfter is Listen that calls first, if set, with a name of the socket before others can connect.
func ListenAfter(path string, owner int, first func(socket string) error) (*os.File, error) {
	// Only this user can enter the directory, so the socket is never open to others.
	private, err := os.MkdirTemp(filepath.Dir(path), ".socket")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(private) }()
	name := filepath.Join(private, "new")
	var l *net.UnixListener
	listen := func() error {
		return withShortPath(name, func(short string) (err error) {
			l, err = net.ListenUnix("unix", &net.UnixAddr{Name: short})
			return err
		})
	}
	if owner == -1 {
		err = listen()
	} else if err = selinux.Host.WithSockets(selinux.VolumeListener, listen); err == nil {
		if err = selinux.Host.Label(selinux.VolumeFile, name); err != nil {
			_ = l.Close()
		}
	}
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	defer func() { _ = l.Close() }()
	if err := errors.Join(os.Chmod(name, 0o600), os.Chown(name, owner, -1)); err != nil {
		return nil, err
	}
	if first != nil {
		if err := withShortPath(name, first); err != nil {
			return nil, err
		}
	}
	// plain rename: a socket does not outlast a loss of power
	if err := os.Rename(name, path); err != nil {
		return nil, err
	}
	return l.File()
}

// withShortPath calls f with a name of the file that fits into the address of a unix socket.
func withShortPath(path string, f func(short string) error) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	return f(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}

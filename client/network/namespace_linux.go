package network

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/internal/filelock"
)

// space is an open network namespace.
type space struct {
	*netlink.Handle
	ns netns.NsHandle
}

// openSpace opens the namespace at a path; "" is that of the process.
func openSpace(path string) (*space, error) {
	open := netns.Get
	if path != "" {
		open = func() (netns.NsHandle, error) { return netns.GetFromPath(path) }
	}
	ns, err := open()
	if err != nil {
		return nil, fmt.Errorf("open network namespace %q: %w", path, err)
	}
	enter := ns
	if path == "" {
		enter = netns.None() // entering even the present namespace needs root
	}
	h, err := netlink.NewHandleAt(enter, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, errors.Join(err, ns.Close())
	}
	return &space{h, ns}, nil
}

func (s *space) close() {
	s.Close()
	_ = s.ns.Close()
}

// lockDir has an empty file for each namespace in which an agent has run. Only root can open them.
const lockDir = "/run/kilonova-locks"

// lock reserves the namespace until the lock is closed. Two agents in one namespace would remove each
// other's devices.
func (s *space) lock() (*filelock.Lock, error) {
	path, err := s.lockPath("net")
	if err != nil {
		return nil, err
	}
	lock, err := filelock.Take(path)
	if errors.Is(err, filelock.ErrHeld) {
		return nil, fmt.Errorf("another Kilonova agent manages the networks of this machine (it locks %s)", path)
	}
	return lock, err
}

// lockPath returns the namespace's file in lockDir for a purpose.
func (s *space) lockPath(purpose string) (string, error) {
	var stat unix.Stat_t
	if err := errors.Join(unix.Fstat(int(s.ns), &stat), os.MkdirAll(lockDir, 0o700)); err != nil {
		return "", err
	}
	return fmt.Sprint(lockDir, "/", purpose, "-", stat.Ino), nil
}

// links returns the devices of the namespace by name.
func (s *space) links() (map[string]netlink.Link, error) {
	all, err := dump(s.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list network devices: %w", err)
	}
	byName := make(map[string]netlink.Link, len(all))
	for _, l := range all {
		byName[l.Attrs().Name] = l
	}
	return byName, nil
}

// dump reads a table of the kernel, and starts again if the table changed meanwhile.
func dump[T any](list func() ([]T, error)) (all []T, err error) {
	for range 10 {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

// inside runs f in the namespace. Files below /proc/sys/net and new sockets and tap devices belong
// to it.
func (s *space) inside(f func() error) error {
	return nsthread.Run(func() error {
		if err := netns.Set(s.ns); err != nil {
			return err
		}
		return f()
	})
}

// sysctls sets kernel parameters below /proc/sys/net. It ignores those that the kernel does not
// have, for example without IPv6.
func (s *space) sysctls(values map[string]int) error {
	return s.inside(func() error {
		for name, value := range values { // order-free
			path := filepath.Join("/proc/sys/net", name)
			err := os.WriteFile(path, strconv.AppendInt(nil, int64(value), 10), 0)
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}

// isNamespace reports whether a namespace is mounted at the path.
func isNamespace(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == unix.NSFS_MAGIC
}

// makeNamespace makes a network namespace that exists until removeNamespace, also without a
// process.
func makeNamespace(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o444)
	if err != nil {
		return err
	}
	_ = file.Close()
	err = nsthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		return unix.Mount("/proc/thread-self/ns/net", path, "", unix.MS_BIND, "")
	})
	if err != nil {
		return fmt.Errorf("make network namespace %s: %w", path, errors.Join(err, os.Remove(path)))
	}
	return nil
}

// removeNamespace removes a network namespace with its devices.
func removeNamespace(path string) error {
	if err := unix.Unmount(path, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) &&
		!errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("unmount network namespace %s: %w", path, err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

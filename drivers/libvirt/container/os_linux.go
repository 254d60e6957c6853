package container

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
)

// execTimeout limits the wait for a started container to execute its init.
const execTimeout = 10 * time.Second

// Mount mounts a file with ext4 on dir, unless something is mounted there. The host's kernel trusts the file, so
// it must be one that the driver has formatted and that no guest can write as a disk.
func Mount(ctx context.Context, file, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	var own, parent unix.Stat_t
	err := errors.Join(unix.Stat(dir, &own), unix.Stat(filepath.Dir(dir), &parent))
	if err != nil || own.Dev != parent.Dev {
		return err
	}
	_, err = disktool.Run(ctx, "mount", "--types", "ext4", "--options", "loop,nodev", file, dir)
	return err
}

// Unmount undoes Mount, if that is needed. The removal of dir also ends the copies of the mount in other namespaces.
func Unmount(dir string) error {
	err := unix.Unmount(dir, unix.UMOUNT_NOFOLLOW)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil && err != unix.EINVAL {
		return fmt.Errorf("unmount %s: %w", dir, err)
	}
	return os.Remove(dir)
}

// openTaps opens the host's tap device of a link, and the one in the container of a controller.
func openTaps(controller int, link domain.Link) (outer, inner *os.File, err error) {
	space, err := networkOf(controller)
	if err != nil {
		return nil, nil, err
	}
	defer space.Close()
	if _, err := net.InterfaceByName(link.Tap); err != nil { // openTap would make one
		return nil, nil, fmt.Errorf("find tap device %s: %w", link.Tap, err)
	}
	if outer, err = openTap(link.Tap); err != nil {
		return nil, nil, err
	}
	if err := inside(space, func() (err error) {
		inner, err = openInner(link)
		return err
	}); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("make %s in the container: %w", link.Name, err), outer.Close())
	}
	return outer, inner, nil
}

// inside calls f on a thread in a network namespace. A thread that cannot return ends with its goroutine.
func inside(space netns.NsHandle, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		own, err := netns.Get()
		if err == nil {
			defer own.Close()
			err = netns.Set(space)
		}
		if err == nil {
			err = f()
		}
		if netns.Set(own) == nil {
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// networkOf returns the network namespace of a controller's container.
func networkOf(controller int) (netns.NsHandle, error) {
	process, err := initOf(controller)
	if err != nil {
		return netns.None(), err
	}
	return openSpace(process + "/ns/net")
}

// openSpace opens a namespace of a container. libvirt may report the start before the container has executed its
// init. Until then openSpace retries, because the file needs CAP_SYS_PTRACE, which the agent's service lacks.
func openSpace(path string) (netns.NsHandle, error) {
	for deadline := time.Now().Add(execTimeout); ; time.Sleep(20 * time.Millisecond) {
		space, err := netns.GetFromPath(path)
		if err == nil {
			return space, nil
		}
		if !errors.Is(err, fs.ErrPermission) || time.Now().After(deadline) {
			return space, fmt.Errorf("open %s: %w", path, err)
		}
	}
}

// openInner opens the container's device of a link, and makes it the first time. The container may rename the
// device, so it is found by its alias. It gets its name last, because init waits for that.
func openInner(link domain.Link) (*os.File, error) {
	if known, err := netlink.LinkByAlias(link.Tap); err == nil {
		return openTap(known.Attrs().Name)
	}
	mac, err := net.ParseMAC(link.MAC)
	if err != nil {
		return nil, err
	}
	file, err := openTap(link.Tap)
	if err != nil {
		return nil, err
	}
	device, err := netlink.LinkByName(link.Tap)
	if err == nil && link.MTU > 0 {
		err = netlink.LinkSetMTU(device, link.MTU)
	}
	if err == nil {
		err = errors.Join(netlink.LinkSetHardwareAddr(device, mac), netlink.LinkSetAlias(device, link.Tap),
			netlink.LinkSetName(device, link.Name))
	}
	if err == nil {
		err = persist(file)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// persist keeps a tap device, with its addresses, while no driver has it open.
func persist(tap *os.File) error {
	raw, err := tap.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = unix.IoctlSetInt(int(fd), unix.TUNSETPERSIST, 1) })
	return errors.Join(err, failed)
}

// openTap opens a tap device in the thread's network namespace, and makes it if it is missing.
func openTap(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(fmt.Errorf("open tap device %s: %w", name, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

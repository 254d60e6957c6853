package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// awaitFrame returns nil when an instance sends its first frame to a tap device. Filters may drop
// the frame.
func (d *dataplane) awaitFrame(ctx context.Context, device string) error {
	l, err := d.host.LinkByName(device)
	if err != nil {
		return err
	}
	var frames *os.File
	err = d.host.inside(func() error {
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			return err
		}
		frames = os.NewFile(uintptr(fd), device)
		all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
		return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: l.Attrs().Index})
	})
	if frames != nil {
		defer func() { _ = frames.Close() }()
	}
	if err != nil {
		return fmt.Errorf("listen on %s: %w", device, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = frames.Close() })
	defer stop()
	socket, err := frames.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = socket.Read(func(fd uintptr) (done bool) {
		for {
			_, from, err := unix.Recvfrom(int(fd), make([]byte, 64), 0)
			if errors.Is(err, unix.EAGAIN) {
				return false // wait
			}
			if errors.Is(err, unix.ENETDOWN) {
				continue // the device comes up again, or it is being removed and ctx is about to end
			}
			failed = err
			sender, _ := from.(*unix.SockaddrLinklayer)
			if err != nil || sender != nil && sender.Pkttype != unix.PACKET_OUTGOING {
				return true
			}
		}
	})
	return errors.Join(err, failed)
}

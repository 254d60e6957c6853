package network

import (
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// makeTaps makes the tap devices of a network that are not in old, which may be nil, and joins them
// to the bridge. It returns them for startTaps.
func (d *dataplane) makeTaps(old, s *segment, failed failures) (made []tap) {
	known := map[tap]bool{}
	if old != nil {
		for _, t := range old.taps {
			known[t] = true
		}
	}
	for _, t := range s.taps {
		if !known[t] && !failed.add(t.device, d.joinTap(t)) {
			made = append(made, t)
		}
	}
	return made
}

func (d *dataplane) joinTap(t tap) error {
	if d.devices[t.device] == nil {
		mark := func() error { return d.adopt(t.device, "port "+string(t.port)) }
		err := d.host.inside(func() error { return makeTap(t.device, d.cfg.TapUser, d.cfg.TapGroup, mark) })
		if err != nil {
			return err
		}
	}
	l := d.devices[t.device]
	return errors.Join(d.setMTU(l, t.mtu), d.join(l, t.bridge, portFlags{flood: t.flood}))
}

// startTaps lets frames pass the taps whose network is complete.
func (d *dataplane) startTaps(taps []tap, failed failures) {
	for _, t := range taps {
		if l := d.devices[t.device]; failed[t.bridge] == nil && l.Attrs().Flags&net.FlagUp == 0 {
			failed.add(t.device, d.host.LinkSetUp(l))
		}
	}
}

// makeTap makes a tap device that stays when nobody has it open. Root may always open it, others
// only if user and group allow it. mark sets the alias by which the agent finds the device again.
// It comes before the device becomes permanent: if the agent is killed, the device is gone or has
// one.
func makeTap(name string, user, group int, mark func() error) error {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	req, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
		return fmt.Errorf("make tap device %s: %w", name, err)
	}
	if err := mark(); err != nil {
		return err
	}
	err = errors.Join(unix.IoctlSetInt(fd, unix.TUNSETOWNER, user), unix.IoctlSetInt(fd, unix.TUNSETGROUP, group),
		unix.IoctlSetInt(fd, unix.TUNSETPERSIST, 1))
	if err != nil {
		return fmt.Errorf("keep tap device %s: %w", name, err)
	}
	return nil
}

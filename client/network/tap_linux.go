package network

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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
	var err error
	subport := t.tag.parent != ""
	left := !subport && d.devices[deviceName(subportPrefix, t.port)] != nil // its trunk
	if l := d.devices[t.device]; l != nil && (left || subport && l.Type() != "veth") {
		err = d.removeDevice(l)
	}
	switch {
	case err != nil || d.devices[t.device] != nil:
	case subport:
		err = d.makeSubport(&t)
	default:
		err = d.makeTap(t.port, false)
	}
	if err != nil {
		return err
	}
	l := d.devices[t.device]
	return errors.Join(d.setMTU(l, t.mtu), d.shapeTap(l, &t), d.join(l, t.bridge, portFlags{flood: t.flood}))
}

func (d *dataplane) makeTap(port structs.PortID, multiqueue bool) error {
	name := networks.DeviceName(port)
	mark := func() error { return d.adopt(name, "port "+string(port)) }
	return d.host.inside(func() error { return makeTap(name, d.cfg, multiqueue, mark) })
}

// replaceTap makes the tap device of a port anew if it has the other mode. The new device is down
// and on no bridge.
func (d *dataplane) replaceTap(port structs.PortID, multiqueue bool) (replaced bool, err error) {
	l := d.devices[networks.DeviceName(port)]
	if l == nil || isMultiqueue(l) == multiqueue {
		return false, nil
	}
	if err := d.removeDevice(l); err != nil {
		return false, err
	}
	return true, d.makeTap(port, multiqueue)
}

// unplugTap takes a tap device off its bridge, which forgets the port's flags and addresses.
func (d *dataplane) unplugTap(name string) error {
	l, err := d.host.LinkByName(name)
	if err != nil {
		return nil // the next comparison makes it
	}
	return errors.Join(d.host.LinkSetDown(l), d.host.LinkSetNoMaster(l))
}

func isMultiqueue(l netlink.Link) bool {
	t, ok := l.(*netlink.Tuntap)
	return ok && t.Flags&netlink.TUNTAP_MULTI_QUEUE != 0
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
// only if TapUser and TapGroup allow it. mark sets the alias by which the agent finds the device
// again. It comes before the device becomes permanent: if the agent is killed, the device is gone
// or has one.
func makeTap(name string, cfg *Config, multiqueue bool, mark func() error) error {
	flags := uint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if multiqueue {
		flags |= unix.IFF_MULTI_QUEUE
	}
	fd, _, err := openTun(name, flags)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := mark(); err != nil {
		return err
	}
	err = errors.Join(unix.IoctlSetInt(fd, unix.TUNSETOWNER, cfg.TapUser),
		unix.IoctlSetInt(fd, unix.TUNSETGROUP, cfg.TapGroup), unix.IoctlSetInt(fd, unix.TUNSETPERSIST, 1))
	if err != nil {
		return fmt.Errorf("keep tap device %s: %w", name, err)
	}
	return nil
}

// openTun makes a tap or tun device in the namespace of the thread. It returns a descriptor that does not
// block, and the name, in which the kernel has replaced %d by a free number.
func openTun(name string, flags uint16) (fd int, made string, err error) {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return 0, "", err
	}
	if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0); err != nil {
		return 0, "", fmt.Errorf("open /dev/net/tun: %w", err)
	}
	req.SetUint16(flags)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
		_ = unix.Close(fd)
		return 0, "", fmt.Errorf("make tap device %s: %w", name, err)
	}
	return fd, req.Name(), nil
}

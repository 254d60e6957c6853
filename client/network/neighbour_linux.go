package network

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// hasIPv6 reports whether the kernel knows IPv6. It does not with the parameter ipv6.disable=1.
var hasIPv6 = sync.OnceValue(func() bool {
	_, err := os.Stat("/proc/sys/net/ipv6")
	return err == nil
})

// families returns the address families that the kernel knows.
func families() []int {
	if hasIPv6() {
		return []int{unix.AF_INET, unix.AF_INET6}
	}
	return []int{unix.AF_INET}
}

// minIPv6MTU is the smallest MTU of a device with IPv6.
const minIPv6MTU = 1280

// supports reports whether a device can have addresses, neighbours and routes of a's IP version.
func supports(l netlink.Link, a netip.Addr) bool {
	return a.Is4() || hasIPv6() && l.Attrs().MTU >= minIPv6MTU
}

func addressOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

// syncNeighbours makes the permanent neighbours of a device those in want, which has MAC addresses
// by IP address. It leaves the others to the kernel.
func syncNeighbours(in *space, l netlink.Link, want map[netip.Addr]string) error {
	old := map[netip.Addr]string{}
	for _, family := range families() {
		entries, err := dump(func() ([]netlink.Neigh, error) { return in.NeighList(l.Attrs().Index, family) })
		if err != nil {
			return fmt.Errorf("read neighbours of %s: %w", l.Attrs().Name, err)
		}
		for _, e := range entries {
			if e.State&unix.NUD_PERMANENT != 0 {
				old[addressOf(e.IP)] = e.HardwareAddr.String()
			}
		}
	}
	return changeNeighbours(in, l, old, want)
}

// changeNeighbours replaces the permanent neighbours in old by those in next.
func changeNeighbours(in *space, l netlink.Link, old, next map[netip.Addr]string) error {
	entry := func(a netip.Addr, mac string) *netlink.Neigh {
		return &netlink.Neigh{LinkIndex: l.Attrs().Index, IP: a.AsSlice(), HardwareAddr: macBytes(mac),
			State: unix.NUD_PERMANENT}
	}
	for a, mac := range old { // order-free
		if next[a] != "" || !supports(l, a) {
			continue
		}
		if err := in.NeighDel(entry(a, mac)); err != nil && !isGone(err) {
			return fmt.Errorf("remove neighbour %s of %s: %w", a, l.Attrs().Name, err)
		}
	}
	for a, mac := range next { // order-free
		if old[a] == mac || !supports(l, a) {
			continue
		}
		if err := in.NeighSet(entry(a, mac)); err != nil {
			return fmt.Errorf("set neighbour %s of %s: %w", a, l.Attrs().Name, err)
		}
	}
	return nil
}

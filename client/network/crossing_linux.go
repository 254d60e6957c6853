package network

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// crossings sends packets across the bridges of a host, to learn what its firewall does with those of
// instances. It keeps its devices until close, because each new port of a bridge is logged by the kernel,
// and starts the spanning tree protocol over.
type crossings struct {
	host    *space
	scratch string // the name of a bridge that is made like those of networks
	// inner and outer stand for an instance behind NATBridge and for a machine outside.
	inner, outer netip.Addr
	ends         map[string]*end // by bridge and side
}

// newCrossings returns the crossings of the agent or of a command, which can exist at the same time.
// Their addresses are reserved for benchmarks (RFC 2544).
func newCrossings(host *space, agent bool) *crossings {
	c := &crossings{host: host, scratch: bridgePrefix + "-check", inner: netip.MustParseAddr("198.19.255.251"),
		ends: map[string]*end{}}
	if agent {
		c.scratch, c.inner = bridgePrefix+"-agent", netip.MustParseAddr("198.19.255.253")
	}
	c.outer = c.inner.Next()
	return c
}

// end is a tap or tun device. The kernel removes it when the file is closed.
type end struct {
	file  *os.File
	index int
}

// close removes the devices, and the route and the neighbour on NATBridge.
func (c *crossings) close() {
	if bridge, err := c.host.LinkByName(NATBridge); err == nil {
		_ = c.host.RouteDel(hostRoute(c.inner, bridge.Attrs().Index))
		_ = c.host.NeighDel(c.neighbour(bridge))
	}
	for _, e := range c.ends { // order-free
		// Closing the file may not delete the device: a child process shares it between fork and exec.
		_ = c.host.LinkDel(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: e.index}})
		_ = e.file.Close()
	}
	if bridge, err := c.host.LinkByName(c.scratch); err == nil {
		_ = c.host.LinkDel(bridge)
	}
}

// open returns a tap device in a bridge, or a tun device if bridge is nil. It repairs what other programs
// have changed. The name makes the filters treat a tap like the end of an uplink.
func (c *crossings) open(key string, bridge netlink.Link) (*end, error) {
	var link netlink.Link
	if e := c.ends[key]; e != nil {
		if link, _ = c.host.LinkByIndex(e.index); link == nil {
			_ = e.file.Close()
			delete(c.ends, key)
		}
	}
	if link == nil {
		var err error
		if link, err = c.create(key, bridge); err != nil {
			return nil, err
		}
	}
	if bridge != nil && link.Attrs().MasterIndex != bridge.Attrs().Index {
		// See makePatch for the address and the MTU.
		err := errors.Join(c.host.LinkSetHardwareAddr(link, macBytes(highestMAC)),
			c.host.LinkSetMTU(link, min(bridge.Attrs().MTU, maxTapMTU)))
		if err == nil {
			err = errors.Join(c.host.LinkSetMaster(link, bridge), c.host.LinkSetFlood(link, false))
		}
		if err != nil {
			return nil, err
		}
	}
	return c.ends[key], c.host.LinkSetUp(link)
}

const maxTapMTU = 65521

func (c *crossings) create(key string, bridge netlink.Link) (netlink.Link, error) {
	name, mode := physicalPrefix+"-check%d", uint16(unix.IFF_TAP)
	if bridge == nil {
		name, mode = "knc-check%d", unix.IFF_TUN
	}
	var fd int
	err := c.host.inside(func() (err error) {
		fd, name, err = openTun(name, mode|unix.IFF_NO_PI)
		return err
	})
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), name)
	link, err := c.host.LinkByName(name)
	if err = errors.Join(err, c.host.sysctls(map[string]int{"ipv6/conf/" + name + "/disable_ipv6": 1})); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	c.ends[key] = &end{file, link.Attrs().Index}
	return link, nil
}

// makeScratch makes the scratch bridge, unless it exists.
func (c *crossings) makeScratch() error {
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: c.scratch}}
	if err := c.host.LinkAdd(bridge); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	made, err := c.host.LinkByName(c.scratch)
	if err != nil {
		return err
	}
	return errors.Join(c.host.sysctls(map[string]int{"ipv6/conf/" + c.scratch + "/addr_gen_mode": 1}),
		(&dataplane{host: c.host}).filterBridge(made), c.host.LinkSetUp(made))
}

// errNotForwarding means that not even frames without IP cross a bridge.
var errNotForwarding = errors.New("the bridge forwards no frames between new ports: it is down, or waits for " +
	"the spanning tree protocol")

// The frames that a bridge learns an address from have an Ethernet type for experiments.
const learnType = 0x88b6

// mac returns the address of a side of the crossings.
func (c *crossings) mac(side byte) []byte { return slices.Concat([]byte{2, side}, c.inner.AsSlice()) }

func frameHeader(to, from []byte, etherType uint16) []byte {
	return binary.BigEndian.AppendUint16(slices.Concat(to, from), etherType)
}

// across reports whether IPv4 and IPv6 packets cross a bridge. They do not leave through its other ports.
func (c *crossings) across(bridge netlink.Link) (ipv4, ipv6 bool, err error) {
	from, err := c.open(bridge.Attrs().Name+"/from", bridge)
	if err != nil {
		return false, false, err
	}
	to, err := c.open(bridge.Attrs().Name+"/to", bridge)
	if err != nil {
		return false, false, err
	}
	_, _ = to.file.Write(append(frameHeader(c.mac(1), c.mac(1), learnType), make([]byte, 46)...))
	cross := func(etherType uint16, source, destination netip.Addr) bool {
		return arrives(from, to, frameHeader(c.mac(1), c.mac(0), etherType), source, destination)
	}
	if !cross(learnType, c.inner, c.outer) {
		return false, false, errNotForwarding
	}
	source := netip.MustParseAddr("2001:2::1") // RFC 5180
	return cross(unix.ETH_P_IP, c.inner, c.outer), cross(unix.ETH_P_IPV6, source, source.Next()), nil
}

func hostRoute(a netip.Addr, device int) *netlink.Route {
	return &netlink.Route{Dst: ipNet(netip.PrefixFrom(a, 32)), LinkIndex: device, Scope: netlink.SCOPE_LINK}
}

func (c *crossings) neighbour(bridge netlink.Link) *netlink.Neigh {
	return &netlink.Neigh{LinkIndex: bridge.Attrs().Index, IP: c.inner.AsSlice(), HardwareAddr: c.mac(1),
		State: netlink.NUD_PERMANENT}
}

// routed reports whether the host routes packets from NATBridge to another device, and back.
func (c *crossings) routed(bridge netlink.Link) (out, in bool, err error) {
	inside, err := c.open(NATBridge, bridge)
	if err != nil {
		return false, false, err
	}
	outside, err := c.open("/outside", nil)
	if err != nil {
		return false, false, err
	}
	// A bridge takes the address of its first port, and sends up to a second after it got one.
	for range 40 {
		if bridge, err = c.host.LinkByName(NATBridge); err != nil {
			return false, false, err
		}
		if bridge.Attrs().OperState != netlink.OperDown || bridge.Attrs().Flags&net.FlagUp == 0 {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	err = errors.Join(c.host.RouteReplace(hostRoute(c.inner, bridge.Attrs().Index)),
		c.host.RouteReplace(hostRoute(c.outer, outside.index)), c.host.NeighSet(c.neighbour(bridge)))
	if err != nil {
		return false, false, fmt.Errorf("add routes: %w", err)
	}
	out = arrives(inside, outside, frameHeader(bridge.Attrs().HardwareAddr, c.mac(1), unix.ETH_P_IP), c.inner, c.outer)
	return out, arrives(outside, inside, nil, c.outer, c.inner), nil
}

// arrives reports whether a UDP packet after header gets from one end to the other. The kernel forwards
// it during the write, so the wait can be short. A packet is lost if broadcasts have filled the queue of
// the device, which the attempt then empties.
func arrives(from, to *end, header []byte, source, destination netip.Addr) bool {
	buffer := make([]byte, 2048)
	for range 3 {
		mark := []byte(rand.Text())
		_, _ = from.file.Write(append(slices.Clip(header), udpPacket(source, destination, mark)...))
		_ = to.file.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		for n, err := to.file.Read(buffer); err == nil; n, err = to.file.Read(buffer) {
			if bytes.Contains(buffer[:n], mark) {
				return true
			}
		}
	}
	return false
}

// udpPacket returns an IP packet to the discard port. It has no checksum of UDP, and no firewall takes it
// for an answer to an earlier one.
func udpPacket(source, destination netip.Addr, data []byte) []byte {
	length := uint16(8 + len(data))
	udp := append(binary.BigEndian.AppendUint16([]byte{0xff, 0xff, 0, 9}, length), 0, 0)
	if source.Is6() {
		header := append(binary.BigEndian.AppendUint16([]byte{0x60, 0, 0, 0}, length), unix.IPPROTO_UDP, 64)
		return slices.Concat(header, source.AsSlice(), destination.AsSlice(), udp, data)
	}
	header := slices.Concat(binary.BigEndian.AppendUint16([]byte{0x45, 0}, 20+length),
		[]byte{0, 0, 0, 0, 64, unix.IPPROTO_UDP, 0, 0}, source.AsSlice(), destination.AsSlice())
	binary.BigEndian.PutUint16(header[10:], checksum(header))
	return slices.Concat(header, udp, data)
}

// checksum returns the Internet checksum (RFC 1071).
func checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

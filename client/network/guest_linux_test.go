package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// guest is an instance: a network namespace whose eth0 exchanges frames with the tap device of a
// port, as QEMU does.
type guest struct {
	*space
	lab     *lab
	port    *networks.Port
	address netip.Addr // first IPv4 address
	onHost  *os.File   // the tap device of the port
	inGuest *os.File   // eth0

	mu   sync.Mutex
	seen [][]byte // frames that arrived
}

// boot starts an instance for a port that is connected.
func (h *labHost) boot(p *networks.Port) *guest {
	t := h.lab.t
	g := &guest{lab: h.lab, port: p, space: h.lab.newSpace("guest-" + uuid.NewV4().String()[:8])}
	g.onHost = openTap(h, h.space, networks.DeviceName(p.ID))
	g.inGuest = openTap(h, g.space, "eth0")
	g.configure()
	var relays sync.WaitGroup
	relays.Go(func() { g.relay(g.inGuest, g.onHost, nil) })
	relays.Go(func() { g.relay(g.onHost, g.inGuest, g.record) })
	t.Cleanup(func() {
		require.NoError(t, errors.Join(g.onHost.Close(), g.inGuest.Close()))
		relays.Wait()
	})
	return g
}

// configure gives eth0 the addresses of the port.
func (g *guest) configure() {
	t, p := g.lab.t, g.port
	eth0, err := g.LinkByName("eth0")
	require.NoError(t, err)
	require.NoError(t, g.sysctls(map[string]int{"ipv6/conf/eth0/accept_dad": 0, "ipv6/conf/eth0/dad_transmits": 0}))
	mac, err := net.ParseMAC(p.MAC)
	require.NoError(t, err)
	require.NoError(t, g.LinkSetHardwareAddr(eth0, mac))
	require.NoError(t, g.LinkSetMTU(eth0, networks.GetNetwork(g.lab.read(), p.NetworkID).MTU))
	require.NoError(t, g.LinkSetUp(eth0))
	for _, ip := range p.FixedIPs {
		subnet := networks.GetSubnet(g.lab.read(), ip.SubnetID)
		g.addAddress(netip.PrefixFrom(ip.Address, subnet.CIDR.Bits()))
		if ip.Address.Is4() && !g.address.IsValid() {
			g.address = ip.Address
		}
		require.NoError(t, g.RouteReplace(&netlink.Route{LinkIndex: eth0.Attrs().Index, Gw: subnet.Gateway.AsSlice()}))
	}
}

func (g *guest) addAddress(p netip.Prefix) {
	eth0, err := g.LinkByName("eth0")
	require.NoError(g.lab.t, err)
	require.NoError(g.lab.t, g.AddrAdd(eth0, &netlink.Addr{IPNet: ipNet(p), Flags: unix.IFA_F_NODAD}))
}

func openTap(h *labHost, in *space, name string) *os.File {
	var file *os.File
	require.NoError(h.lab.t, in.inside(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		req, err := unix.NewIfreq(name)
		if err != nil {
			return err
		}
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
			return errors.Join(fmt.Errorf("open %s: %w", name, err), unix.Close(fd))
		}
		file = os.NewFile(uintptr(fd), name)
		return nil
	}))
	return file
}

func (g *guest) relay(from, to *os.File, record func([]byte)) {
	frame := make([]byte, 65536)
	for {
		n, err := from.Read(frame)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil || n == 0 {
			continue // the device is down
		}
		if record != nil {
			record(frame[:n])
		}
		_, _ = to.Write(frame[:n]) // lost if the device is down, as on a real wire
	}
}

func (g *guest) record(frame []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.seen = append(g.seen, slices.Clone(frame))
}

// received reports whether a frame that arrived meets the condition.
func (g *guest) received(condition func(frame []byte) bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.seen, condition)
}

// send puts a frame on the wire as the guest's kernel never would.
func (g *guest) send(frame []byte) {
	_, err := g.onHost.Write(frame)
	require.NoError(g.lab.t, err)
}

// ping sends one echo request and reports whether the reply arrives in time.
func (s *space) ping(to netip.Addr, timeout time.Duration) bool {
	network, request, reply := "ip4:icmp", byte(8), byte(0)
	if to.Is6() {
		network, request, reply = "ip6:ipv6-icmp", 128, 129
	}
	var c net.PacketConn
	err := s.inside(func() (err error) {
		c, err = net.ListenPacket(network, "")
		return err
	})
	if err != nil {
		return false
	}
	defer func() { _ = c.Close() }()
	id := uuid.NewV4()
	message := append([]byte{request, 0, 0, 0}, id[:]...)
	binary.BigEndian.PutUint16(message[2:], checksum(message))
	_ = c.SetDeadline(time.Now().Add(timeout))
	if _, err := c.WriteTo(message, &net.IPAddr{IP: to.AsSlice()}); err != nil {
		return false
	}
	answer := make([]byte, 1500)
	for {
		n, _, err := c.ReadFrom(answer)
		if err != nil {
			return false
		}
		if n == len(message) && answer[0] == reply && slices.Equal(answer[4:n], id[:]) {
			return true
		}
	}
}

// reaches waits until the target answers.
func (s *space) reaches(l *lab, to netip.Addr) {
	l.t.Helper()
	eventually(l.t, func() bool { return s.ping(to, time.Second) }, "no answer from %s", to)
}

// misses checks that the target does not answer. Callers make sure that it would if it could.
func (s *space) misses(l *lab, to netip.Addr) {
	l.t.Helper()
	require.False(l.t, s.ping(to, 300*time.Millisecond), "%s must not answer", to)
}

// serve echoes what TCP connections to a port send.
func (g *guest) serve(port int) { _ = g.listen(g.lab, port) }

// connect opens a TCP connection that must work.
func (s *space) connect(l *lab, to netip.Addr, port int) net.Conn {
	l.t.Helper()
	c := s.dial(l, to, port, 20*time.Second)
	require.NotNil(l.t, c, "connect to %s port %d", to, port)
	return c
}

// dial opens a TCP connection, or returns nil.
func (s *space) dial(l *lab, to netip.Addr, port int, timeout time.Duration) net.Conn {
	var c net.Conn
	err := s.inside(func() (err error) {
		c, err = net.DialTimeout("tcp", netip.AddrPortFrom(to, uint16(port)).String(), timeout)
		return err
	})
	if err != nil {
		return nil
	}
	l.t.Cleanup(func() { _ = c.Close() })
	return c
}

// echoes reports whether a connection still works.
func echoes(c net.Conn, timeout time.Duration) bool {
	message := []byte(uuid.NewV4().String())
	_ = c.SetDeadline(time.Now().Add(timeout))
	if _, err := c.Write(message); err != nil {
		return false
	}
	for answer := make([]byte, len(message)); ; {
		if _, err := io.ReadFull(c, answer); err != nil {
			return false
		}
		if slices.Equal(answer, message) { // earlier messages may arrive late
			return true
		}
	}
}

// listen accepts TCP connections, and returns a channel with the addresses that they come from.
func (s *space) listen(l *lab, port int) <-chan netip.Addr {
	var listener net.Listener
	require.NoError(l.t, s.inside(func() (err error) {
		listener, err = net.Listen("tcp", fmt.Sprint(":", port))
		return err
	}))
	from := make(chan netip.Addr, 100)
	var done sync.WaitGroup
	done.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			from <- c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
			done.Go(func() {
				_, _ = io.Copy(c, c)
				_ = c.Close()
			})
			context.AfterFunc(l.t.Context(), func() { _ = c.Close() })
		}
	})
	l.t.Cleanup(func() {
		_ = listener.Close()
		done.Wait()
	})
	return from
}

// route adds a route to an address.
func (g *guest) route(to, via netip.Addr) {
	eth0, err := g.LinkByName("eth0")
	require.NoError(g.lab.t, err)
	require.NoError(g.lab.t, g.RouteReplace(&netlink.Route{LinkIndex: eth0.Attrs().Index, Dst: ipNet(host(to)),
		Gw: via.AsSlice()}))
}

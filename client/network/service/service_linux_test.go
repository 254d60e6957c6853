package service

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/testtool"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	agent "github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var _ agent.Services = (*Service)(nil)

// lab is a host in a network namespace, with the sample network built by the network agent.
type lab struct {
	t       *testing.T
	dir     string
	view    networks.HostView
	agent   *agent.Agent
	service *Service
}

var inside = nsthread.Inside

// newLab starts the host. The resolver of the host knows example.org.
func newLab(t *testing.T) *lab {
	t.Helper()
	if os.Geteuid() != 0 {
		testtool.Missing(t, "network namespaces need root")
	}
	l := &lab{t: t, dir: t.TempDir()}
	l.newNamespace("host")
	resolver := newResolver(t)
	l.service = New(Config{
		Guest: func(_ context.Context, id structs.InstanceID) (*guestdata.Guest, error) {
			return &guestdata.Guest{ID: id, Hostname: "host of " + string(id)}, nil
		},
		Resolvers: func() ([]string, error) { return []string{resolver}, nil },
	})
	l.build(func() (err error) {
		l.agent, err = agent.New(agent.Config{Namespace: l.path("host"), NamespaceDir: l.path("netns"),
			CheckInterval: -1, Services: l.service})
		return err
	})
	if why := l.agent.Facts().Missing[networks.TypeLocal]; why != "" {
		l.agent.Close()
		testtool.Missing(t, why)
	}
	t.Cleanup(func() {
		l.build(func() error { return l.agent.Apply(&networks.HostView{}) })
		l.agent.Close()
		require.Empty(t, l.service.servers, "the agent removes its networks")
	})
	n := sample()
	for i := range n.Ports {
		n.Ports[i].Groups = []structs.SecurityGroupID{"group"}
	}
	l.view = networks.HostView{Networks: []networks.HostNetwork{*n}, Routers: sampleRouters(),
		Groups: []networks.HostGroup{{ID: "group", Rules: []networks.SecurityGroupRule{
			{ID: "out4", Egress: true, IPVersion: 4}, {ID: "out6", Egress: true, IPVersion: 6}}}}}
	return l
}

func (l *lab) path(name string) string { return filepath.Join(l.dir, name) }

func (l *lab) apply() {
	l.t.Helper()
	view := l.view
	l.build(func() error { return l.agent.Apply(&view) })
}

// building lets one agent at a time load filters: package nftables has a global counter.
var building sync.Mutex

func (l *lab) build(f func() error) {
	l.t.Helper()
	building.Lock()
	defer building.Unlock()
	require.NoError(l.t, f())
}

// newNamespace makes a network namespace that goes with the test.
func (l *lab) newNamespace(name string) {
	l.t.Helper()
	require.NoError(l.t, os.WriteFile(l.path(name), nil, 0o600))
	require.NoError(l.t, inside("/proc/thread-self/ns/net", func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		return unix.Mount("/proc/thread-self/ns/net", l.path(name), "", unix.MS_BIND, "")
	}))
	l.t.Cleanup(func() { require.NoError(l.t, unix.Unmount(l.path(name), unix.MNT_DETACH)) })
}

// boot connects a namespace to a port, by a veth pair in the place of its tap device.
func (l *lab) boot(p *networks.HostPort) string {
	l.t.Helper()
	name := "guest-" + string(p.InstanceID)
	l.newNamespace(name)
	guest, err := netns.GetFromPath(l.path(name))
	require.NoError(l.t, err)
	defer func() { _ = guest.Close() }()
	require.NoError(l.t, inside(l.path("host"), func() error {
		return netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: p.Device()}, PeerName: "eth0",
			PeerNamespace: netlink.NsFd(int(guest)), PeerHardwareAddr: hw(p.MAC)})
	}))
	l.apply()
	require.NoError(l.t, inside(l.path(name), func() error {
		eth0, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkSetUp(eth0)
	}))
	return l.path(name)
}

var resolvers atomic.Uint32

// newResolver starts a DNS server in the namespace of the process, which knows example.org. It has
// an address of its own, because the port must be free for UDP and for TCP.
func newResolver(t *testing.T) string {
	t.Helper()
	n := resolvers.Add(1)
	c, err := net.ListenPacket("udp", fmt.Sprintf("127.53.%d.%d:0", n>>8, n&255))
	require.NoError(t, err)
	tcp, err := net.Listen("tcp", c.LocalAddr().String())
	require.NoError(t, err)
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, m *dns.Msg) {
		reply := new(dns.Msg).SetReply(m)
		if m.Question[0].Name != "example.org." {
			reply.Rcode = dns.RcodeNameError
		} else if m.Question[0].Qtype == dns.TypeA {
			reply.Answer = []dns.RR{&dns.A{
				Hdr: dns.RR_Header{Name: "example.org.", Rrtype: dns.TypeA, Class: dns.ClassINET},
				A:   net.IP{192, 0, 2, 1}}}
		}
		_ = w.WriteMsg(reply)
	})
	for _, s := range []*dns.Server{{PacketConn: c, Handler: handler}, {Listener: tcp, Handler: handler}} {
		started := make(chan struct{})
		s.NotifyStartedFunc = func() { close(started) }
		done := make(chan error, 1)
		go func() { done <- s.ActivateAndServe() }()
		<-started
		t.Cleanup(func() {
			require.NoError(t, s.Shutdown())
			require.NoError(t, <-done)
		})
	}
	return c.LocalAddr().String()
}

// run runs a program in a namespace and returns what it prints.
func run(t *testing.T, namespace, name string, args ...string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		testtool.Missing(t, name+" is not installed")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var out strings.Builder
	c := exec.CommandContext(ctx, path, args...)
	c.Stdout, c.Stderr = &out, &out
	require.NoError(t, inside(namespace, c.Start))
	require.NoError(t, c.Wait(), "%s %v: %s", name, args, &out)
	return out.String()
}

// lookup sends a DNS query from a namespace and returns the addresses in the answer.
func lookup(namespace, protocol, server, name string, kind uint16) (all []string, err error) {
	client := dns.Client{Net: protocol, Timeout: 5 * time.Second}
	var c *dns.Conn
	if err := inside(namespace, func() (err error) {
		c, err = client.Dial(net.JoinHostPort(server, "53"))
		return err
	}); err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	reply, _, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion(name, kind), c)
	if err != nil {
		return nil, err
	}
	for _, r := range reply.Answer {
		all = append(all, strings.TrimPrefix(r.String(), r.Header().String()))
	}
	return all, nil
}

// get reads a metadata page from a namespace.
func get(namespace, address, path string) (string, error) {
	var c net.Conn
	if err := inside(namespace, func() (err error) {
		c, err = net.DialTimeout("tcp", net.JoinHostPort(address, "80"), 5*time.Second)
		return err
	}); err != nil {
		return "", err
	}
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return c, nil }}}
	reply, err := client.Get("http://metadata" + path)
	if err != nil {
		return "", err
	}
	defer func() { _ = reply.Body.Close() }()
	body, err := io.ReadAll(reply.Body)
	return string(body), err
}

// eventually waits until a condition holds.
func eventually(t *testing.T, condition func() bool, message string) {
	t.Helper()
	require.Eventually(t, condition, 20*time.Second, 50*time.Millisecond, message)
}

// configure gives the instance its first IPv4 address, and a route to the metadata service. An
// invalid next hop means that the service is on the link.
func configure(t *testing.T, guest string, p *networks.HostPort, via netip.Addr) {
	t.Helper()
	require.NoError(t, inside(guest, func() error {
		eth0, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		address := &net.IPNet{IP: p.FixedIPs[0].Address.AsSlice(), Mask: net.CIDRMask(24, 32)}
		if err := netlink.AddrAdd(eth0, &netlink.Addr{IPNet: address}); err != nil {
			return err
		}
		return netlink.RouteAdd(&netlink.Route{LinkIndex: eth0.Attrs().Index, Gw: via.AsSlice(),
			Dst: &net.IPNet{IP: metadataIPv4.AsSlice(), Mask: net.CIDRMask(32, 32)}})
	}))
}

// TestUDHCPC gets an address with the client of small Linux images, and renews it.
func TestUDHCPC(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	guest := l.boot(&l.view.Networks[0].Ports[0])
	script := l.script("#!/bin/sh\n[ \"$1\" = bound ] && set || true\n")
	out := run(t, guest, "busybox", "udhcpc", "-f", "-n", "-q", "-i", "eth0", "-s", script, "-O", "121", "-O", "mtu",
		"-O", "domain", "-O", "hostname")
	for _, want := range []string{"ip='10.0.0.11'", "subnet='255.255.255.0'", "router='10.0.0.1'", "dns='10.0.0.2'",
		"mtu='1450'", "hostname='Web-1'", "domain='openstacklocal'", "lease='86400'", "serverid='10.0.0.2'",
		"staticroutes='10.0.1.0/24 0.0.0.0 169.254.169.254/32 10.0.0.2 0.0.0.0/0 10.0.0.1'"} {
		require.Contains(t, out, want)
	}
}

// dhclient runs the DHCP client of large Linux images, and returns what it has learned.
func (l *lab) dhclient(guest string, args ...string) string {
	l.t.Helper()
	if _, err := exec.LookPath("dhclient"); err != nil {
		testtool.Missing(l.t, "dhclient is not installed")
	}
	// The client stays after it has an answer, so its script ends it.
	const script = "#!/bin/sh\nset\ncase $reason in BOUND*|RENEW6) kill $PPID; esac\n"
	return run(l.t, guest, "sh", append([]string{"-c", `dhclient "$@" || true`, "sh", "-1", "-d", "--no-pid", "-cf",
		"/dev/null", "-lf", l.path("leases"), "-sf", l.script(script), "eth0"}, args...)...)
}

// script writes an executable file. The lock keeps the children of parallel tests from inheriting it
// while it is open, which would make it "busy".
func (l *lab) script(text string) string {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(l.t, os.WriteFile(l.path("script"), []byte(text), 0o700))
	return l.path("script")
}

func TestDHClient(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.dhclient(l.boot(&l.view.Networks[0].Ports[0]), "-4")
	for _, want := range []string{"ip_address='10.0.0.11'", "interface_mtu='1450'", "domain_name='openstacklocal'"} {
		require.Contains(t, out, "new_"+want)
	}
}

// TestIPv6Modes configures an instance in each mode, by its kernel and by dhclient, and uses the
// address through the filters.
func TestIPv6Modes(t *testing.T) {
	t.Parallel()
	for _, mode := range []networks.IPv6Mode{networks.ModeSLAAC, networks.ModeStateless, networks.ModeStateful} {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			n := &l.view.Networks[0]
			n.Subnets, n.Ports = n.Subnets[2:3], n.Ports[:1]
			n.Subnets[0].RAMode, n.Subnets[0].AddressMode = mode, mode
			p := &n.Ports[0]
			if p.FixedIPs = p.FixedIPs[2:3]; mode == networks.ModeStateful {
				p.FixedIPs[0].Address = addr("fd00:1::11")
			}
			n.ServiceIPs = n.ServiceIPs[1:2]
			guest := l.boot(p)
			linkLocalIsReady(t, guest)
			eventually(t, func() bool { return len(defaultRoutes(t, guest)) == 1 }, "no default route")
			switch mode {
			case networks.ModeStateless:
				require.Contains(t, l.dhclient(guest, "-6", "-S"), "new_dhcp6_name_servers='fd00:1::2'")
			case networks.ModeStateful:
				out := l.dhclient(guest, "-6")
				require.Contains(t, out, "new_ip6_address='fd00:1::11'")
				require.Contains(t, out, "new_dhcp6_name_servers='fd00:1::2'")
				run(t, guest, "busybox", "ip", "addr", "add", "fd00:1::11/128", "dev", "eth0")
			}
			eventually(t, func() bool { return len(addressesOf(t, guest, "fd00::/16")) > 0 }, "no address")
			require.Equal(t, []netip.Addr{p.FixedIPs[0].Address}, addressesOf(t, guest, "fd00::/16"))
			eventually(t, func() bool {
				got, _ := lookup(guest, "tcp", "fd00:1::2", "db.openstacklocal.", dns.TypeAAAA)
				return slices.Equal(got, []string{"fd00:2::21"})
			}, "the name service does not answer")
		})
	}
}

func linkLocalIsReady(t *testing.T, guest string) {
	t.Helper()
	eventually(t, func() bool { return len(addressesOf(t, guest, "fe80::/64")) > 0 }, "no link-local address")
}

// addressesOf returns the addresses of eth0 in a prefix that can be used.
func addressesOf(t *testing.T, guest, in string) (all []netip.Addr) {
	require.NoError(t, inside(guest, func() error {
		eth0, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		found, err := netlink.AddrList(eth0, netlink.FAMILY_V6)
		for _, one := range found {
			if a, _ := netip.AddrFromSlice(one.IP); prefix(in).Contains(a) && one.Flags&unix.IFA_F_TENTATIVE == 0 {
				all = append(all, a)
			}
		}
		return err
	}))
	return all
}

// defaultRoutes returns the next hops of the IPv6 default routes.
func defaultRoutes(t *testing.T, guest string) (all []string) {
	require.NoError(t, inside(guest, func() error {
		routes, err := netlink.RouteList(nil, netlink.FAMILY_V6)
		for _, r := range routes {
			if r.Gw != nil && (r.Dst == nil || r.Dst.IP.IsUnspecified()) {
				all = append(all, r.Gw.String())
			}
		}
		return err
	}))
	return all
}

// TestAdvertisements lets the kernel of an instance configure itself. It loses the default route as
// soon as the router is gone.
func TestAdvertisements(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	p := &l.view.Networks[0].Ports[0]
	guest := l.boot(p)
	own := p.FixedIPs[2].Address
	eventually(t, func() bool { return slices.Contains(addressesOf(t, guest, "fd00::/16"), own) }, "no SLAAC address")
	require.Equal(t, []netip.Addr{own}, addressesOf(t, guest, "fd00::/16"), "the other subnet uses DHCPv6")
	require.Equal(t, []string{linkLocal(routerMAC).String()}, defaultRoutes(t, guest))

	l.view.Routers = nil
	l.apply()
	eventually(t, func() bool { return len(defaultRoutes(t, guest)) == 0 }, "the default route stays")
}

// TestDNSAndMetadata asks all services from an instance, before and after changes of the network.
func TestDNSAndMetadata(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	p := &l.view.Networks[0].Ports[0]
	guest := l.boot(p)
	configure(t, guest, p, addr("10.0.0.2"))
	linkLocalIsReady(t, guest)
	check := func(remote string) {
		t.Helper()
		for _, protocol := range []string{"udp", "tcp"} {
			for name, want := range map[string]string{"db.openstacklocal.": remote, "example.org.": "192.0.2.1"} {
				got, err := lookup(guest, protocol, "10.0.0.2", name, dns.TypeA)
				require.NoError(t, err, protocol)
				require.Equal(t, []string{want}, got, protocol)
			}
		}
		for _, address := range []string{"169.254.169.254", "fe80::a9fe:a9fe%" + scopeOf(t, guest)} {
			body, err := get(guest, address, "/latest/meta-data/hostname")
			require.NoError(t, err)
			require.Equal(t, "host of web", body)
		}
	}
	check("10.0.0.21")

	before := l.service.servers[sample().ID]
	n := *sample()
	n.Ports = l.view.Networks[0].Ports
	n.Remote[0].Addresses[0] = addr("10.0.0.22")
	l.view.Networks = []networks.HostNetwork{n}
	l.apply()
	check("10.0.0.22")
	require.Same(t, before, l.service.servers[n.ID], "a change of the network keeps the sockets")
}

// TestMetadataRoutes reaches the metadata service in each way that DHCP options lead to.
func TestMetadataRoutes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		port int
		via  netip.Addr
	}{
		"by the service address":    {0, addr("10.0.0.2")},
		"by the gateway":            {0, addr("10.0.0.1")}, // clients that ignore routes
		"without a service address": {1, netip.Addr{}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			p := &l.view.Networks[0].Ports[c.port]
			guest := l.boot(p)
			configure(t, guest, p, c.via)
			body, err := get(guest, "169.254.169.254", "/latest/meta-data/hostname")
			require.NoError(t, err)
			require.Equal(t, "host of "+string(p.InstanceID), body)
		})
	}
}

// TestRenewal renews a lease as clients do: by UDP, at the address of the server.
func TestRenewal(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	p := &l.view.Networks[0].Ports[0]
	guest := l.boot(p)
	configure(t, guest, p, addr("10.0.0.2"))
	var c net.Conn
	require.NoError(t, inside(guest, func() (err error) {
		c, err = net.DialUDP("udp4", &net.UDPAddr{Port: 68}, &net.UDPAddr{IP: net.IP{10, 0, 0, 2}, Port: 67})
		return err
	}))
	defer func() { _ = c.Close() }()
	require.NoError(t, c.SetDeadline(time.Now().Add(10*time.Second)))
	m, err := dhcpv4.New(dhcpv4.WithHwAddr(hw(p.MAC)), dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest),
		dhcpv4.WithClientIP(net.IP{10, 0, 0, 11}))
	require.NoError(t, err)
	b := make([]byte, 1500)
	for range 3 { // a refused port would be an error from the second time on
		_, err = c.Write(m.ToBytes())
		require.NoError(t, err)
		length, err := c.Read(b)
		require.NoError(t, err)
		reply, err := dhcpv4.FromBytes(b[:length])
		require.NoError(t, err)
		require.Equal(t, dhcpv4.MessageTypeAck, reply.MessageType())
		require.Equal(t, "10.0.0.11", reply.YourIPAddr.String())
	}
}

// scopeOf returns the number of eth0, because package net remembers names of other namespaces.
func scopeOf(t *testing.T, guest string) (scope string) {
	require.NoError(t, inside(guest, func() error {
		eth0, err := netlink.LinkByName("eth0")
		if err == nil {
			scope = fmt.Sprint(eth0.Attrs().Index)
		}
		return err
	}))
	return scope
}

// TestLostDevice deletes the service device, which the agent makes again in its next check.
func TestLostDevice(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	p := &l.view.Networks[0].Ports[0]
	guest := l.boot(p)
	configure(t, guest, p, addr("10.0.0.2"))
	_, err := get(guest, "169.254.169.254", "/latest/meta-data/hostname")
	require.NoError(t, err)
	v := l.service.servers[sample().ID]
	require.NoError(t, inside(v.namespace, func() error {
		device, err := netlink.LinkByName(v.device)
		if err != nil {
			return err
		}
		return netlink.LinkDel(device)
	}))
	l.build(func() error { return l.agent.Check() })
	linkLocalIsReady(t, guest)
	eventually(t, func() bool {
		body, err := get(guest, "fe80::a9fe:a9fe%"+scopeOf(t, guest), "/latest/meta-data/hostname")
		return err == nil && body == "host of web"
	}, "no metadata by IPv6")
}

// TestUpdateFails reports what is missing.
func TestUpdateFails(t *testing.T) {
	t.Parallel()
	s := New(Config{})
	n := sample()
	require.ErrorContains(t, s.Update(filepath.Join(t.TempDir(), "none"), "kns", n, nil), "open network namespace")
	n.ServiceMAC = ""
	require.ErrorContains(t, s.Update("", "kns", n, nil), "no port for its services")
	require.NoError(t, s.Remove(n.ID))
	require.NoError(t, s.Close())
}

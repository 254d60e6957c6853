package network

import (
	"context"
	"iter"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// stream sends numbered datagrams to an address and counts the answers, until stop. Every datagram
// waits for the answer to the one before, so a lost one shows.
type stream struct {
	answered atomic.Int64
	lost     atomic.Int64
	stop     context.CancelFunc
	done     sync.WaitGroup
}

func (g *guest) stream(to netip.Addr) *stream {
	var c net.Conn
	require.NoError(g.lab.t, g.inside(func() (err error) {
		c, err = net.Dial("udp", netip.AddrPortFrom(to, 7).String())
		return err
	}))
	ctx, cancel := context.WithCancel(context.Background())
	s := &stream{stop: cancel}
	s.done.Go(func() {
		defer func() { _ = c.Close() }()
		for n := byte(0); ctx.Err() == nil; n++ {
			_, _ = c.Write([]byte{n})
			answer := make([]byte, 1)
			_ = c.SetReadDeadline(time.Now().Add(2 * time.Second))
			if _, err := c.Read(answer); err != nil || answer[0] != n {
				s.lost.Add(1)
				continue
			}
			s.answered.Add(1)
		}
	})
	g.lab.t.Cleanup(func() {
		cancel()
		s.done.Wait()
	})
	return s
}

// end stops the stream and returns how many datagrams were lost.
func (s *stream) end() int64 {
	s.stop()
	s.done.Wait()
	return s.lost.Load()
}

// flows waits until further datagrams were answered.
func (s *stream) flows(t *testing.T) {
	t.Helper()
	before := s.answered.Load()
	eventually(t, func() bool { return s.answered.Load() > before+20 }, "answers")
}

// echo answers datagrams at port 7.
func (g *guest) echo() {
	var c net.PacketConn
	require.NoError(g.lab.t, g.inside(func() (err error) {
		c, err = net.ListenPacket("udp", ":7")
		return err
	}))
	var done sync.WaitGroup
	done.Go(func() {
		data := make([]byte, 1500)
		for {
			n, from, err := c.ReadFrom(data)
			if err != nil {
				return
			}
			_, _ = c.WriteTo(data[:n], from)
		}
	})
	g.lab.t.Cleanup(func() {
		_ = c.Close()
		done.Wait()
	})
}

// TestRestart restarts the agents while datagrams cross a network, a router and an address
// translation. None is lost.
func TestRestart(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, external := l.newWorld(), l.external()
	red, blue := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "10.0.2.0/24")
	l.gatewayHost(l.router(external, red, blue), l.hosts[1])
	a, b, c := l.port(l.hosts[0], red, nil), l.port(l.hosts[1], red, nil), l.port(l.hosts[1], blue, nil)
	l.floatingIP(external, b)
	l.apply()
	one, two, three := l.hosts[0].boot(a), l.hosts[1].boot(b), l.hosts[1].boot(c)
	outside := &guest{lab: l, space: w.space}
	outside.echo()
	two.echo()
	three.echo()
	var streams []*stream
	for _, s := range []struct {
		from *guest
		to   netip.Addr
	}{{one, two.address}, {one, three.address}, {one, w.address}, {two, w.address}} {
		s.from.reaches(l, s.to)
		streams = append(streams, s.from.stream(s.to))
	}
	for range 2 {
		for _, h := range l.hosts {
			h.agent.Close()
			for _, s := range streams {
				s.flows(t)
			}
			h.start()
			require.NoError(t, h.agent.Restore())
			require.NoError(t, h.agent.Check())
			for _, s := range streams {
				s.flows(t)
			}
		}
		l.apply()
	}
	for i, s := range streams {
		require.Zero(t, s.end(), "datagrams lost in stream %d", i)
	}
}

// TestRepair deletes all rules of the host, as the restart of a firewall service does. The agent
// loads them again.
func TestRepair(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	h.restart(func(cfg *Config) { cfg.CheckInterval = time.Hour })
	n := l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(h, n, nil), l.port(h, n, inGroup(l.group(false)))
	l.apply()
	one, two := h.boot(a), h.boot(b)
	one.reaches(l, one.address)
	c, err := connect(h.space.ns)
	require.NoError(t, err)
	c.FlushRuleset()
	require.NoError(t, c.Flush())
	eventually(t, func() bool {
		tables, err := c.ListTablesOfFamily(nftables.TableFamilyBridge)
		return err == nil && len(tables) == 1
	}, "the tables are back")
	one.misses(l, two.address)

	untouched := func() bool {
		h.agent.build.Lock()
		defer h.agent.build.Unlock()
		return h.agent.plane.filters.untouched()
	}
	eventually(t, untouched, "the check is complete")
	c.FlushTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyBridge})
	require.NoError(t, c.Flush())
	require.False(t, untouched())
	require.NoError(t, h.agent.Check())
	one.misses(l, two.address)
}

// TestMultiqueue replaces a tap device twice. The port keeps its network and its filters.
func TestMultiqueue(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	n := l.network(networks.Network{}, "10.0.0.0/24")
	a, open, closed := l.port(h, n, nil), l.port(h, n, nil), l.port(h, n, inGroup(l.group(false)))
	l.apply()
	for _, multiqueue := range []bool{true, true, false} {
		require.NoError(t, h.agent.SetTapMode([]PortBinding{{PortID: open.ID}, {PortID: closed.ID}},
			TapMode{Multiqueue: multiqueue}))
		h.restart(func(*Config) {})
		l.apply()
		link, err := h.space.LinkByName(networks.DeviceName(open.ID))
		require.NoError(t, err)
		require.Equal(t, multiqueue, isMultiqueue(link))
		require.NotZero(t, link.Attrs().MasterIndex)
	}
	one := h.boot(a)
	one.reaches(l, h.boot(open).address)
	one.misses(l, h.boot(closed).address)
}

// TestMigration prepares a port on a second host, and moves it there.
func TestMigration(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	n := l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(l.hosts[0], n, nil), l.port(l.hosts[0], n, nil)
	l.apply()
	one, source := l.hosts[0].boot(a), l.hosts[0].boot(b)
	one.reaches(l, source.address)

	propose(l, networks.BindingCreate, &networks.BindingCreateRequest{PortID: b.ID, HostID: l.hosts[1].id, Now: 2})
	l.apply()
	wired, err := l.hosts[1].agent.Wired(t.Context(), []PortBinding{{PortID: b.ID, Generation: 1}})
	require.NoError(t, err)
	require.True(t, wired[0].Inactive)
	require.False(t, wired[0].Arrived)
	target := l.hosts[1].boot(b)
	eventually(t, func() bool {
		target.send((&frame{"ff:ff:ff:ff:ff:ff", b.MAC, etherRARP, make([]byte, 28)}).bytes())
		p, _ := l.hosts[1].agent.Status(b.ID)
		return p.Arrived
	}, "the agent sees the first frame")
	require.True(t, one.ping(source.address, 5*time.Second), "the source still has the address")
	target.misses(l, one.address)

	arrived, _ := l.hosts[1].agent.Status(b.ID)
	propose(l, networks.PortReported, &networks.PortReportRequest{HostID: l.hosts[1].id, Now: 3,
		Ports: []networks.PortReport{arrived.Report()}})
	l.apply()
	target.reaches(l, one.address)
	source.misses(l, one.address)
	for _, h := range l.hosts { // back, and there again
		propose(l, networks.BindingActivate, &networks.BindingActivateRequest{PortID: b.ID, HostID: h.id, Now: 3})
	}
	propose(l, networks.BindingDelete, &networks.BindingDeleteRequest{PortID: b.ID, HostID: l.hosts[0].id, Now: 4})
	l.apply()
	one.reaches(l, target.address)
}

// TestPortWithoutArrivalIsRemovedQuietly removes an inactive port that no guest has used, as the source of a
// migration and the destination of a failed one do.
func TestPortWithoutArrivalIsRemovedQuietly(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	n := l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(l.hosts[0], n, nil), l.port(l.hosts[0], n, nil)
	propose(l, networks.BindingCreate, &networks.BindingCreateRequest{PortID: b.ID, HostID: l.hosts[1].id, Now: 2})
	l.apply()
	l.hosts[0].boot(a).reaches(l, l.hosts[0].boot(b).address)

	propose(l, networks.BindingDelete, &networks.BindingDeleteRequest{PortID: b.ID, HostID: l.hosts[1].id, Now: 3})
	l.apply()
	require.NotContains(t, l.hosts[1].log.String(), "cannot see when")
}

// TestReports checks what the servers learn of ports.
func TestReports(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	h.restart(func(cfg *Config) { cfg.CheckInterval = time.Hour })
	good := l.port(h, l.network(networks.Network{}, "10.0.0.0/24"), nil)
	bad := l.port(h, l.network(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: physical, MTU: 1500},
		"10.1.0.0/24"), nil)
	link, err := h.space.LinkByName("br-ex")
	require.NoError(t, err)
	require.NoError(t, h.space.LinkDel(link))
	require.ErrorContains(t, h.agent.Apply(networks.ViewOf(l.read(), h.id)), "br-ex")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	next, stop := iter.Pull(h.agent.Reports(ctx))
	defer func() { stop() }()
	reported := func() map[structs.PortID]networks.PortStatus {
		all := map[structs.PortID]networks.PortStatus{}
		ports, _ := next()
		for _, p := range ports {
			all[p.PortID] = p.Report().Status
		}
		return all
	}
	type statuses = map[structs.PortID]networks.PortStatus
	require.Equal(t, statuses{good.ID: networks.PortActive, bad.ID: networks.PortError}, reported())
	_, err = h.agent.Wired(t.Context(), []PortBinding{{good.ID, 1}, {bad.ID, 1}})
	require.ErrorContains(t, err, "physnet1")
	wired, err := h.agent.Wired(t.Context(), []PortBinding{{good.ID, 1}})
	require.NoError(t, err)
	require.Equal(t, good.MAC, wired[0].MAC)
	require.NoError(t, h.space.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br-ex"}}))
	require.Equal(t, statuses{bad.ID: networks.PortActive}, reported(), "the agent tries again")

	l.changePort(good.ID, func(p *networks.Port) { p.AdminDown = true })
	l.apply()
	require.Equal(t, statuses{good.ID: networks.PortDown}, reported())
	stop()
	next, stop = iter.Pull(h.agent.Reports(ctx))
	require.Len(t, reported(), 2, "a new session gets all ports")

	cancel()
	_, err = h.agent.Wired(ctx, []PortBinding{{good.ID, 2}})
	require.ErrorIs(t, err, context.Canceled)
}

// TestResume checks that the first view of a connection repairs the kernel, although it is the same
// as the last one.
func TestResume(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	l.port(h, n, nil)
	l.port(l.hosts[1], n, nil)
	l.apply()
	want := h.state()
	uplink, err := h.space.LinkByName(deviceName(vxlanPrefix, n))
	require.NoError(t, err)
	require.NoError(t, h.space.LinkDel(uplink))
	require.NoError(t, h.agent.Resume(networks.ViewOf(l.read(), h.id)))
	require.Equal(t, want, h.state())
}

// TestOnePortFails checks that a port that cannot be connected leaves the others of its network alone.
func TestOnePortFails(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	a := l.port(h, n, nil)
	l.apply()
	b, bad := l.port(h, n, nil), l.port(h, n, nil)
	obstacle := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: networks.DeviceName(bad.ID)}}
	require.NoError(t, h.space.LinkAdd(obstacle))
	require.ErrorContains(t, h.agent.Apply(networks.ViewOf(l.read(), h.id)), obstacle.Name)
	_, err := h.agent.Wired(t.Context(), []PortBinding{{bad.ID, 1}})
	require.Error(t, err)
	_, err = h.agent.Wired(t.Context(), []PortBinding{{a.ID, 1}, {b.ID, 1}})
	require.NoError(t, err)
	require.True(t, h.agent.Detached(a.ID))
	h.boot(a).reaches(l, h.boot(b).address)
	require.False(t, h.agent.Detached(a.ID))
	require.NoError(t, h.space.LinkDel(obstacle))
}

// TestRestoreAfterFullDisk restarts an agent that could not store its last view. It must not go back
// to an older one, which lacks the port of a running instance.
func TestRestoreAfterFullDisk(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	require.NoError(t, unix.Mount("none", h.cfg.Dir, "tmpfs", 0, "size=4k"))
	defer func() { require.NoError(t, unix.Unmount(h.cfg.Dir, unix.MNT_DETACH)) }()
	for !strings.Contains(h.log.String(), "no space left") {
		l.port(h, n, nil)
		l.apply()
	}
	want := h.state()
	h.restart(func(*Config) {})
	require.NoError(t, h.agent.Restore())
	require.Equal(t, want, h.state())
}

// TestSecondAgent checks that a second agent on a machine leaves the devices of the first alone.
func TestSecondAgent(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	l.port(h, l.network(networks.Network{}, "10.0.0.0/24"), nil)
	l.apply()
	want := h.state()
	second, err := New(Config{Namespace: h.cfg.Namespace, Dir: t.TempDir()})
	require.NoError(t, err)
	defer second.Close()
	require.Contains(t, second.Facts().Missing[networks.TypeVXLAN], "another Kilonova agent")
	require.NoError(t, second.Resume(&networks.HostView{}))
	require.Equal(t, want, h.state())
}

// TestWithoutPrivileges starts an agent in a process that may not change networks.
func TestWithoutPrivileges(t *testing.T) {
	t.Parallel()
	if os.Geteuid() == 0 && os.Getenv("KILONOVA_TEST_CHILD") == "" {
		child := exec.Command("setpriv", "--bounding-set", "-all", "--inh-caps", "-all", os.Args[0],
			"-test.run", "^"+t.Name()+"$")
		child.Env = append(os.Environ(), "KILONOVA_TEST_CHILD=1")
		out, err := child.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	a, err := New(Config{Dir: t.TempDir()})
	require.NoError(t, err)
	defer a.Close()
	require.NotEmpty(t, a.Facts().Missing[networks.TypeLocal])
	require.NoError(t, a.Resume(&networks.HostView{}))
	require.NoError(t, a.UnplugAll(t.Context(), "instance"), "every deletion of a guest calls it")
}

package network

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func newBalancerLab(t testing.TB, hosts int) *lab {
	testtool.Slow(t)
	testtool.Need(t, "haproxy")
	return newLab(t, hosts)
}

// webListener returns port 80 with a pool of ports at 8080.
func webListener(protocol string, ports ...*networks.Port) networks.Balancer {
	pool := networks.Pool{Part: networks.Part{ID: uuid.NewV4().String()}, Protocol: protocol,
		Algorithm: networks.RoundRobin}
	for _, p := range ports {
		pool.Members = append(pool.Members, networks.PoolMember{Part: networks.Part{ID: string(p.ID)},
			Address: p.FixedIPs[0].Address, Port: 8080, Weight: 1})
	}
	l := networks.NewListener()
	l.ID, l.PoolID = uuid.NewV4().String(), pool.ID
	l.Protocol, l.Port = protocol, 80
	return networks.Balancer{Listeners: []networks.Listener{l}, Pools: []networks.Pool{pool}}
}

func (l *lab) write(change func(*state.Txn)) {
	tx := l.m.Store.Begin(l.read().Index() + 1)
	change(tx)
	tx.Commit()
}

// balancer creates a balancer on a host.
func (l *lab) balancer(h *labHost, n structs.NetworkID, b networks.Balancer) *networks.Balancer {
	b.ID, b.ProjectID = structs.BalancerID(uuid.NewV4().String()), project
	l.write(func(tx *state.Txn) {
		made, err := networks.CreateBalancer(tx, &networks.BalancerSpec{Balancer: b,
			Port: networks.PortSpec{Port: networks.Port{NetworkID: n}, AutoAddresses: true}}, 1)
		require.NoError(l.t, err)
		networks.BindBalancer(tx, made, h.id, 1)
	})
	return networks.GetBalancer(l.read(), b.ID)
}

// change changes a balancer, and waits until its host runs the result.
func (l *lab) change(h *labHost, id structs.BalancerID, edit func(*networks.Balancer)) {
	l.t.Helper()
	b := networks.GetBalancer(l.read(), id).Copy()
	edit(b)
	propose(l, networks.BalancerUpdate, &networks.BalancerUpdateRequest{Balancer: *b, Now: 1})
	l.apply()
	eventually(l.t, func() bool { return h.report(b).Revision == b.Revision+1 }, "the host has the change")
	require.Empty(l.t, h.report(b).Failure)
}

func (h *labHost) report(b *networks.Balancer) networks.BalancerReport {
	if s, _ := h.agent.Status(b.PortID); s.Balancer != nil {
		return *s.Balancer
	}
	return networks.BalancerReport{Revision: -1}
}

// processes returns the ids of a balancer's processes on a host.
func (h *labHost) processes(b *networks.Balancer) (pids []int) {
	dir := filepath.Join(h.cfg.NamespaceDir+".haproxy", balancerNamespace+string(b.PortID))
	links, _ := filepath.Glob("/proc/[0-9]*/fd/3")
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, dir) {
			pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
			pids = append(pids, pid)
		}
	}
	return pids
}

// web answers at port 8080 with a name, the client's address and X-Forwarded-For. /health fails while sick is set.
func (s *space) web(l *lab, name string) (sick *atomic.Bool) {
	var listener net.Listener
	require.NoError(l.t, s.inside(func() (err error) {
		listener, err = net.Listen("tcp", ":8080")
		return err
	}))
	sick = &atomic.Bool{}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/health") && sick.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		from, _, _ := net.SplitHostPort(r.RemoteAddr)
		_, _ = fmt.Fprintf(w, "%s %s %s", name, from, r.Header.Get("X-Forwarded-For"))
	})}
	go func() { _ = server.Serve(listener) }()
	l.t.Cleanup(func() { _ = server.Close() })
	return sick
}

// get sends one request on a new connection to port 80.
func (s *space) get(to netip.Addr, timeout time.Duration) (string, error) {
	var c net.Conn
	err := s.inside(func() (err error) {
		c, err = net.DialTimeout("tcp", netip.AddrPortFrom(to, 80).String(), timeout)
		return err
	})
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close() }()
	return getOn(c, timeout)
}

func getOn(c net.Conn, timeout time.Duration) (string, error) {
	_ = c.SetDeadline(time.Now().Add(timeout))
	_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: shop\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d", response.StatusCode)
	}
	return string(body), err
}

// answers returns who has answered several requests, after a first one has succeeded.
func (s *space) answers(l *lab, to netip.Addr) map[string]bool {
	l.t.Helper()
	eventually(l.t, func() bool {
		_, err := s.get(to, time.Second)
		return err == nil
	}, "%s answers", to)
	all := map[string]bool{}
	for range 8 {
		text, err := s.get(to, 20*time.Second)
		require.NoError(l.t, err)
		all[text] = true
	}
	return all
}

func open(p *networks.Port) { p.NoSecurity = true }

func TestBalancerServesThroughChangesAndRestarts(t *testing.T) {
	t.Parallel()
	l := newBalancerLab(t, 2)
	w, external := l.newWorld(), l.external()
	front, back := l.network(networks.Network{}, "10.0.0.0/24"), l.network(networks.Network{}, "10.0.1.0/24")
	l.gatewayHost(l.router(external, front, back), l.hosts[1])
	a, b := l.port(l.hosts[0], front, open), l.port(l.hosts[1], back, open)
	spec := webListener(networks.ProtocolHTTP, a, b)
	spec.Listeners[0].ForwardedFor = true
	spec.Pools[0].Monitor = &networks.Monitor{Part: networks.Part{ID: "m"}, Type: networks.ProtocolHTTP, Delay: 1,
		Timeout: 10, Rise: 1, Fall: 1, Method: "GET", Path: "/health?a=%20&b=(c)", Codes: "200-204"}
	h := l.hosts[0]
	lb := l.balancer(h, front, spec)
	address := l.floatingIP(external, networks.GetPort(l.read(), lb.PortID)).Address
	l.apply()
	require.Empty(t, h.report(lb).Failure)
	sick := l.hosts[0].boot(a).web(l, "a")
	l.hosts[1].boot(b).web(l, "b")
	from := fmt.Sprint(" ", lb.VIP.Address, " ", w.address)
	eventually(t, func() bool { return len(h.report(lb).Down) == 0 && len(w.answers(l, address)) == 2 }, "both are up")
	require.Equal(t, map[string]bool{"a" + from: true, "b" + from: true}, w.answers(l, address))
	for _, pid := range h.processes(lb) {
		status, err := os.ReadFile(fmt.Sprint("/proc/", pid, "/status"))
		require.NoError(t, err)
		require.NotRegexp(t, `Uid:.*\t0\b`, string(status))
		require.Contains(t, string(status), "CapEff:\t0000000000000000")
		score, err := os.ReadFile(fmt.Sprint("/proc/", pid, "/oom_score_adj"))
		require.NoError(t, err)
		require.Equal(t, "1000\n", string(score))
	}

	sick.Store(true)
	// The report alone proves nothing: it may be that of a check from before the member listened.
	eventually(t, func() bool { return len(w.answers(l, address)) == 1 }, "the member gets no requests")
	require.Equal(t, map[string]bool{"b" + from: true}, w.answers(l, address))
	eventually(t, func() bool { return slices.Equal(h.report(lb).Down, []string{string(a.ID)}) }, "the member is down")
	sick.Store(false)

	ctx, stop := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	var requests atomic.Int64
	asking.Go(func() {
		for ctx.Err() == nil {
			if _, err := w.get(address, 20*time.Second); err != nil {
				t.Errorf("request %d: %v", requests.Load(), err)
			}
			requests.Add(1)
		}
	})
	kept := w.connect(l, address, 80)
	for i := range 10 {
		l.change(h, lb.ID, func(b *networks.Balancer) { b.Pools[0].Members[i%2].Weight = 2 + i })
	}
	l.restartAll()
	l.apply()
	stop()
	asking.Wait()
	_, err := getOn(kept, 20*time.Second)
	require.NoError(t, err, "a connection from before the changes")
	l.change(h, lb.ID, func(b *networks.Balancer) { b.Pools[0].Algorithm = networks.LeastConnections })
	w.answers(l, address)
	traffic, err := h.agent.BalancerTraffic(lb.PortID)
	require.NoError(t, err)
	require.GreaterOrEqual(t, traffic[lb.Listeners[0].ID].Connections, int64(9))

	for _, pid := range h.processes(lb) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // a worker may have ended with its master
	}
	w.answers(l, address)

	propose(l, networks.BalancerDelete, &networks.BalancerDeleteRequest{ID: lb.ID, Cascade: true})
	l.apply()
	eventually(t, func() bool { return len(h.processes(lb)) == 0 }, "the processes have ended")
}

func TestBalancerSettings(t *testing.T) {
	t.Parallel()
	l := newBalancerLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(h, n, open), l.port(h, n, open)
	c := l.port(h, n, open)
	lb := l.balancer(h, n, webListener(networks.ProtocolTCP, a, b))
	vip := lb.VIP.Address
	l.apply()
	h.boot(a).web(l, "a")
	h.boot(b).web(l, "b")
	client := h.boot(c)
	require.Len(t, client.answers(l, vip), 2)
	require.False(t, client.ping(vip, 300*time.Millisecond), "only the ports of listeners are open")

	l.change(h, lb.ID, func(b *networks.Balancer) { b.Pools[0].Members[0].Backup = true })
	require.Equal(t, map[string]bool{fmt.Sprint("b ", vip, " "): true}, client.answers(l, vip))
	l.change(h, lb.ID, func(b *networks.Balancer) { b.Pools[0].Members[0].Backup, b.Pools[0].Sticky = false, true })
	require.Len(t, client.answers(l, vip), 1)
	l.change(h, lb.ID, func(b *networks.Balancer) {
		b.Pools[0].Sticky, b.Pools[0].Algorithm = false, networks.SourceIP
	})
	require.Len(t, client.answers(l, vip), 1)

	allow := func(prefix netip.Prefix) {
		l.change(h, lb.ID, func(b *networks.Balancer) { b.Listeners[0].Allowed = []netip.Prefix{prefix} })
	}
	allow(host(a.FixedIPs[0].Address))
	eventually(t, func() bool {
		_, err := client.get(vip, time.Second)
		return err != nil
	}, "the client is refused")
	allow(host(c.FixedIPs[0].Address))
	client.answers(l, vip)

	for _, protocol := range []string{networks.ProtocolProxyV2, networks.ProtocolProxy} { // each is valid
		l.change(h, lb.ID, func(b *networks.Balancer) {
			b.Listeners[0].ConnectionLimit, b.Listeners[0].Timeouts = 5, networks.Timeouts{Inspect: 1}
			b.Pools[0].Protocol, b.Pools[0].Members[0].MonitorPort = protocol, 443
			b.Pools[0].Monitor = &networks.Monitor{Part: networks.Part{ID: "m"}, Type: networks.ProtocolHTTPS, Delay: 1,
				Timeout: 1, Rise: 1, Fall: 1, Method: "HEAD", Path: "/", Codes: "200,202"}
		})
	}
	echo := client.listen(l, 8080)
	l.change(h, lb.ID, func(b *networks.Balancer) {
		b.Pools[0].Monitor, b.Pools[0].Members = nil, webListener(networks.ProtocolTCP, c).Pools[0].Members
	})
	eventually(t, func() bool {
		conn := client.connect(l, vip, 80)
		defer func() { _ = conn.Close() }()
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		line, _ := bufio.NewReader(conn).ReadString('\n')
		return strings.HasPrefix(line, fmt.Sprint("PROXY TCP4 ", c.FixedIPs[0].Address, " ", vip))
	}, "the member learns the client's address")
	require.Equal(t, vip, <-echo)
}

func TestBalancerWithIPv6(t *testing.T) {
	t.Parallel()
	l := newBalancerLab(t, 2)
	n := l.network(networks.Network{}, "2001:db8::/64")
	a, c := l.port(l.hosts[1], n, open), l.port(l.hosts[1], n, open)
	lb := l.balancer(l.hosts[0], n, webListener(networks.ProtocolHTTP, a))
	l.apply()
	l.hosts[1].boot(a).web(l, "a")
	require.Len(t, l.hosts[1].boot(c).answers(l, lb.VIP.Address), 1)
}

// The agent of the old host is dead, and its HAProxy still runs.
func TestOnlyTheNewHostServesAMovedBalancer(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"floating IP", "physical network"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			l := newBalancerLab(t, 2)
			old, next := l.hosts[0], l.hosts[1]
			w, external := l.newWorld(), l.external()
			n := external
			if kind == "floating IP" {
				n = l.network(networks.Network{}, "10.0.0.0/24")
				l.gatewayHost(l.router(external, n), next)
			}
			a, b := l.port(old, n, open), l.port(next, n, open)
			lb := l.balancer(old, n, webListener(networks.ProtocolHTTP, a))
			address := lb.VIP.Address
			if n != external {
				address = l.floatingIP(external, networks.GetPort(l.read(), lb.PortID)).Address
			}
			l.apply()
			old.boot(a).web(l, "old")
			next.boot(b).web(l, "new")
			require.Equal(t, map[string]bool{fmt.Sprint("old ", lb.VIP.Address, " "): true}, w.answers(l, address))

			moved := lb.Copy()
			moved.Pools[0].Members = webListener(networks.ProtocolHTTP, b).Pools[0].Members
			propose(l, networks.BalancerUpdate, &networks.BalancerUpdateRequest{Balancer: *moved})
			l.write(func(tx *state.Txn) { networks.BindBalancer(tx, networks.GetBalancer(tx, lb.ID), next.id, 2) })
			require.NoError(t, next.agent.Apply(networks.ViewOf(l.read(), next.id)))
			eventually(t, func() bool { return old.agent.locked(old.agent.plane.isFenced) }, "the old host is silenced")
			require.NotEmpty(t, old.processes(lb))
			require.NoError(t, old.agent.Check()) // announces its addresses
			require.Equal(t, map[string]bool{fmt.Sprint("new ", lb.VIP.Address, " "): true}, w.answers(l, address))
		})
	}
}

func TestBalancerReachesNoServiceOfItsNetwork(t *testing.T) {
	t.Parallel()
	l := newBalancerLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	l.router("", n)
	a := l.port(h, n, open)
	lb := l.balancer(h, n, webListener(networks.ProtocolTCP, a))
	l.apply()
	enter := func(name string) *space {
		s, err := openSpace(filepath.Join(h.cfg.NamespaceDir, name))
		require.NoError(t, err)
		t.Cleanup(s.close)
		return s
	}
	inside, service := enter(balancerNamespace+string(lb.PortID)), enter(serviceNamespace+string(n))
	service.listen(l, 80)
	g := h.boot(a)
	g.serve(8080)
	inside.connect(l, a.FixedIPs[0].Address, 8080)
	for _, to := range []netip.Addr{metadataIPv4, serviceAddresses(networks.ViewOf(l.read(), h.id).Network(n))[0]} {
		g.connect(l, to, 80)
		require.Nil(t, inside.dial(l, to, 80, 500*time.Millisecond), to)
	}
}

var requestRate = regexp.MustCompile(`Requests/sec:\s+([0-9.]+)`)

// BenchmarkBalancer compares a balancer with a bare HAProxy, both between the same client and members on one bridge.
// The bare one is the same program in a namespace whose port has no filters, with a configuration of a few lines.
func BenchmarkBalancer(b *testing.B) {
	l := newBalancerLab(b, 1)
	testtool.Need(b, "wrk")
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	member, client := l.port(h, n, open), l.port(h, n, open)
	bare := l.port(h, n, open)
	lb := l.balancer(h, n, webListener(networks.ProtocolHTTP, member))
	l.apply()
	spaces := map[*networks.Port]*space{}
	for _, p := range []*networks.Port{member, client, bare} {
		spaces[p] = h.plugDirectly(p)
	}
	runHAProxy(l, spaces[member],
		"frontend f\n bind :8080\n http-request return status 200 content-type text/plain string ok")
	runHAProxy(l, spaces[bare], fmt.Sprintf("listen l\n bind :80\n server s %s:8080", member.FixedIPs[0].Address))
	measure := func(to netip.Addr, options ...string) float64 {
		spaces[client].answers(l, to)
		var out []byte
		require.NoError(b, spaces[client].inside(func() (err error) {
			out, err = exec.Command("wrk",
				append(options, "-t1", "-c32", "-d2s", fmt.Sprint("http://", to))...).Output()
			return err
		}))
		require.NotContains(b, string(out), "Non-2xx")
		rate, _ := strconv.ParseFloat(string(requestRate.FindSubmatch(out)[1]), 64)
		return rate
	}
	for name, options := range map[string][]string{"kept": nil, "new": {"-H", "Connection: close"}} {
		b.Run(name, func(b *testing.B) {
			var own, other float64
			for b.Loop() {
				own += measure(lb.VIP.Address, options...)
				other += measure(bare.FixedIPs[0].Address, options...)
			}
			b.ReportMetric(own/float64(b.N), "requests/s")
			b.ReportMetric(own/other, "of-bare")
		})
	}
}

// plugDirectly connects a namespace by a veth pair in place of the port's tap device, which a guest relays slowly.
func (h *labHost) plugDirectly(p *networks.Port) *space {
	t, s := h.lab.t, h.lab.newSpace(string(p.ID))
	name := networks.DeviceName(p.ID)
	d := h.agent.plane
	require.NoError(t, d.removeDevice(d.devices[name]))
	require.NoError(t, d.makeLink(s, &link{device: name, bridge: deviceName(bridgePrefix, p.NetworkID), mac: p.MAC,
		mtu: 1450, addresses: []netip.Prefix{netip.PrefixFrom(p.FixedIPs[0].Address, 24)}}, ""))
	require.NoError(t, h.agent.Check())
	return s
}

func runHAProxy(l *lab, in *space, config string) {
	path := filepath.Join(l.t.TempDir(), "haproxy.cfg")
	defaults := "global\n maxconn 1000\ndefaults\n mode http\n timeout connect 5s\n timeout client 50s\n timeout server 50s\n"
	require.NoError(l.t, os.WriteFile(path, []byte(defaults+config+"\n"), 0o600))
	cmd := exec.Command("haproxy", "-f", path)
	require.NoError(l.t, in.inside(cmd.Start))
	l.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}

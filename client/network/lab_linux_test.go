package network

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/internal/testtool"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// lab is a small cloud in network namespaces: a physical network, hosts with an agent each, and the
// state of the servers.
type lab struct {
	t     testing.TB
	m     *fsmtest.Machine
	dir   string
	wire  *space // has the bridge that connects the hosts
	hosts []*labHost
	other int // machines on the physical network
}

// labHost is a host with its own kernel state.
type labHost struct {
	lab    *lab
	id     structs.HostID
	space  *space
	tunnel netip.Addr
	cfg    Config
	agent  *Agent
	log    logBuffer
}

// logBuffer collects the log of an agent.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

const (
	project  = structs.ProjectID("11111111111111111111111111111111")
	physical = "physnet1" // has wireNet
	inner    = "physnet2" // for networks of projects
)

// wireNet is the physical network. Hosts have their tunnel addresses in it, from 101, and it is the
// external network of routers, with addresses from 10.
var wireNet = netip.MustParsePrefix("192.0.2.0/24")

func wireAddress(last int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(last)}) }

func newLab(t testing.TB, hosts int) *lab {
	t.Helper()
	if os.Geteuid() != 0 {
		testtool.Missing(t, "network namespaces need root")
	}
	if why := probe(); why[networks.TypeVXLAN] != "" {
		testtool.Missing(t, why[networks.TypeVXLAN])
	}
	l := &lab{t: t, m: fsmtest.New(), dir: t.TempDir()}
	l.wire = l.newSpace("wire")
	snooping := false
	for _, name := range []string{"wire", "inner"} {
		bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}, MulticastSnooping: &snooping}
		require.NoError(t, l.wire.LinkAdd(bridge))
		require.NoError(t, l.wire.LinkSetUp(bridge))
	}
	for range hosts {
		l.addHost()
	}
	return l
}

// newSpace makes a namespace that goes with the test.
func (l *lab) newSpace(name string) *space {
	path := filepath.Join(l.dir, name)
	require.NoError(l.t, makeNamespace(path))
	s, err := openSpace(path)
	require.NoError(l.t, err)
	l.t.Cleanup(func() {
		s.close()
		require.NoError(l.t, removeNamespace(path))
	})
	lo, err := s.LinkByName("lo")
	require.NoError(l.t, err)
	require.NoError(l.t, s.LinkSetUp(lo))
	return s
}

// plug connects a namespace to a physical network by a device with the name.
func (l *lab) plug(s *space, wire, name string) netlink.Link {
	l.other++
	bridge, err := l.wire.LinkByName(wire)
	require.NoError(l.t, err)
	far := fmt.Sprint("port", l.other)
	require.NoError(l.t, l.wire.LinkAdd(&netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: far, MasterIndex: bridge.Attrs().Index},
		PeerName:  name, PeerNamespace: netlink.NsFd(int(s.ns))}))
	outer, err := l.wire.LinkByName(far)
	require.NoError(l.t, err)
	require.NoError(l.t, l.wire.LinkSetUp(outer))
	inner, err := s.LinkByName(name)
	require.NoError(l.t, err)
	require.NoError(l.t, s.LinkSetUp(inner))
	return inner
}

// addHost makes a host. Its own bridge br-ex has the network card, as hosts with external networks
// do.
func (l *lab) addHost() *labHost {
	t, number := l.t, len(l.hosts)+1
	name := fmt.Sprint("h", number)
	h := &labHost{lab: l, id: structs.HostID(uuid.NewV4().String()), space: l.newSpace(name),
		tunnel: wireAddress(100 + number)}
	for _, b := range [][3]string{{"br-in", "inner", "eth1"}, {"br-ex", "wire", "eth0"}} {
		bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: b[0]}}
		require.NoError(t, h.space.LinkAdd(bridge))
		require.NoError(t, h.space.LinkSetUp(bridge))
		require.NoError(t, h.space.LinkSetMaster(l.plug(h.space, b[1], b[2]), bridge))
		if b[1] == "wire" {
			a := &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(h.tunnel, wireNet.Bits()))}
			require.NoError(t, h.space.AddrAdd(bridge, a))
		}
	}
	h.cfg = Config{Tunnel: h.tunnel, BridgeMappings: map[string]string{physical: "br-ex", inner: "br-in"},
		Dir: t.TempDir(), Logger: hclog.New(&hclog.LoggerOptions{Output: &h.log}),
		Namespace: filepath.Join(l.dir, name), NamespaceDir: filepath.Join(l.dir, name+"-netns"), CheckInterval: -1}
	h.start()
	t.Cleanup(func() {
		err := h.agent.Apply(&networks.HostView{}) // removes everything
		h.agent.Close()
		if t.Failed() {
			for _, name := range h.leftovers() {
				_ = removeNamespace(filepath.Join(h.cfg.NamespaceDir, name))
			}
			return
		}
		require.NoError(t, err)
		require.Empty(t, h.space.rules(t))
		require.Empty(t, h.leftovers())
	})
	l.hosts = append(l.hosts, h)
	a := h.agent.Facts()
	a.HostID, a.Host = h.id, name
	propose(l, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: a})
	return h
}

func (h *labHost) start() {
	var err error
	h.agent, err = New(h.cfg)
	require.NoError(h.lab.t, err)
}

// restart replaces the agent by one with another configuration.
func (h *labHost) restart(change func(*Config)) {
	h.agent.Close()
	change(&h.cfg)
	h.start()
}

func propose[Request, Result any](l *lab, c fsm.Command[Request, Result], r *Request) {
	l.t.Helper()
	require.NoError(l.t, fsmtest.Propose(l.m, c, r))
}

func (l *lab) read() state.Reader { return l.m.Store.Snapshot() }

// apply sends each host its view.
func (l *lab) apply() {
	l.t.Helper()
	for _, h := range l.hosts {
		require.NoError(l.t, h.agent.Apply(networks.ViewOf(l.read(), h.id)))
		require.NotContains(l.t, h.log.String(), "cannot apply a change", "the agent fell back to a full comparison")
	}
}

// network creates a network with a subnet for each prefix. The first address is the gateway's.
func (l *lab) network(n networks.Network, prefixes ...string) structs.NetworkID {
	n.ID, n.ProjectID = structs.NetworkID(uuid.NewV4().String()), project
	if n.Type == "" {
		n.Type, n.MTU = networks.TypeVXLAN, 1450
	}
	propose(l, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{n}, Now: 1})
	for _, text := range prefixes {
		cidr := netip.MustParsePrefix(text)
		s := networks.Subnet{ID: structs.SubnetID(uuid.NewV4().String()), NetworkID: n.ID, CIDR: cidr,
			Gateway: cidr.Addr().Next(), NoDHCP: n.External}
		first := cidr.Addr().Next().Next()
		for range 8 {
			first = first.Next()
		}
		last := first
		for range 80 {
			last = last.Next()
		}
		s.ProjectID, s.Pools = project, []networks.AddressRange{{First: first, Last: last}}
		propose(l, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{s}, Now: 1})
	}
	return n.ID
}

// port creates a port on a host. change may be nil.
func (l *lab) port(h *labHost, id structs.NetworkID, change func(*networks.Port)) *networks.Port {
	p := networks.Port{ID: structs.PortID(uuid.NewV4().String()), NetworkID: id, DeviceID: uuid.NewV4().String(),
		DeviceOwner: networks.OwnerCompute, Binding: networks.Binding{HostID: h.id}}
	p.ProjectID = project
	if change != nil {
		change(&p)
	}
	propose(l, networks.PortCreate, &networks.PortCreateRequest{Now: 1, Ports: []networks.PortSpec{
		{Port: p, AutoAddresses: len(p.FixedIPs) == 0, DefaultGroup: p.Groups == nil && !p.NoSecurity}}})
	return networks.GetPort(l.read(), p.ID)
}

// eventually waits until a condition holds.
func eventually(t testing.TB, condition func() bool, message string, args ...any) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for !condition() {
		select {
		case <-ctx.Done():
			require.FailNowf(t, "timeout", message, args...)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// leftovers returns the devices and namespaces of the agent on a host.
func (h *labHost) leftovers() []string {
	links, err := h.space.LinkList()
	require.NoError(h.lab.t, err)
	var all []string
	for _, l := range links {
		if name := l.Attrs().Name; strings.HasPrefix(name, "kn") || strings.HasPrefix(name, "tap") {
			all = append(all, name)
		}
	}
	entries, _ := os.ReadDir(h.cfg.NamespaceDir)
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

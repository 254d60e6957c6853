package network

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var strictRates = flag.Bool("strict-rates", false, "want 90 % of each bandwidth limit, which needs an idle machine")

// qosPolicy creates a policy with rules.
func (l *lab) qosPolicy(rules ...networks.QoSRule) structs.QoSPolicyID {
	id := structs.QoSPolicyID(uuid.NewV4().String())
	propose(l, networks.QoSPolicyPut, &networks.QoSPolicyPutRequest{Policies: []networks.QoSPolicy{{ID: id}}})
	for i := range rules {
		rules[i].ID, rules[i].PolicyID = structs.QoSRuleID(uuid.NewV4().String()), id
	}
	propose(l, networks.QoSRulePut, &networks.QoSRulePutRequest{Rules: rules})
	return id
}

// tenMbit has a small burst, which counts little in a short measurement.
func tenMbit(ingress bool) networks.QoSRule {
	return networks.QoSRule{Type: networks.QoSBandwidth, Ingress: ingress,
		Rate: networks.Rate{PerSecond: 10000, Burst: 200}}
}

// wantTenMbit sends 1 MB over TCP. Load on the machine can only lower the rate, so the lower bound needs a flag.
func (l *lab) wantTenMbit(what string, from, at *space, to netip.Addr) {
	const size = 1 << 20
	var listener net.Listener
	require.NoError(l.t, at.inside(func() (err error) {
		listener, err = net.Listen("tcp4", ":0")
		return err
	}))
	defer func() { _ = listener.Close() }()
	sender := from.connect(l, to, listener.Addr().(*net.TCPAddr).Port)
	receiver, err := listener.Accept()
	require.NoError(l.t, err)
	start := time.Now()
	var sending sync.WaitGroup
	defer sending.Wait()
	defer func() { _ = errors.Join(sender.Close(), receiver.Close()) }()
	sending.Go(func() { _, _ = sender.Write(make([]byte, size)) })
	require.NoError(l.t, receiver.SetDeadline(start.Add(time.Minute)))
	_, err = io.CopyN(io.Discard, receiver, size)
	require.NoError(l.t, err, what)
	rate := 8 * size / 1e6 / time.Since(start).Seconds()
	l.t.Logf("%s: %.2f Mbit/s", what, rate)
	require.Less(l.t, rate, 11.0, what)
	require.True(l.t, rate > 9 || !*strictRates, what)
}

func TestPortBandwidth(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(h, n, nil), l.port(h, n, nil)
	l.apply()
	one, two, before := h.boot(a), h.boot(b), h.kernel()
	require.NotRegexp(t, "qdisc|qos-|first-|provider|"+queuePrefix, strings.Join(before, " "),
		"ports without these features pay nothing")
	limit := func(id structs.QoSPolicyID) {
		l.changePort(a.ID, func(p *networks.Port) { p.QoSPolicyID = id })
		l.apply()
	}
	both := l.qosPolicy(tenMbit(false), tenMbit(true))
	limit(both)
	l.wantTenMbit("egress", one.space, two.space, two.address)
	l.restartAll()
	l.wantTenMbit("ingress", two.space, one.space, one.address)
	l.wantTenMbit("egress after a restart", one.space, two.space, two.address)
	added := strings.Join(without(h.kernel(), before), " ")
	require.Equal(t, 3, strings.Count(added, "qdisc"), added)
	limit("")
	require.Equal(t, before, h.kernel())

	limit(both)
	h.restart(func(*Config) {})
	limit("")
	require.Equal(t, before, h.kernel(), "a new agent removes the limits of the old one")
	one.reaches(l, two.address)
}

// The commands are those of libvirt at the start of a guest whose flavor limits the outbound traffic.
func TestFlavorLimitsAPortWithAPolicy(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "tc")
	l := newLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	policy := l.qosPolicy(tenMbit(false), tenMbit(true))
	p := l.port(h, n, func(p *networks.Port) { p.QoSPolicyID = policy })
	l.apply()
	dev, ports := " dev "+networks.DeviceName(p.ID), []PortBinding{{PortID: p.ID}}
	unload := "tc qdisc del" + dev + " root || true; tc qdisc del" + dev + " ingress || true; "
	h.shell(unload + "! tc qdisc add" + dev + " ingress")

	require.NoError(t, h.agent.SetTapMode(ports, TapMode{LimitedEgress: true}))
	h.restart(func(cfg *Config) { cfg.CheckInterval = time.Hour })
	l.apply()
	tap, err := h.space.LinkByName(networks.DeviceName(p.ID))
	require.NoError(t, err)
	qdiscs := func() (types []string) {
		all, _ := h.space.QdiscList(tap)
		for _, q := range all {
			types = append(types, q.Type())
		}
		return types
	}
	h.shell(unload + "tc qdisc add" + dev + " ingress")
	require.Eventually(t, func() bool { return slices.Equal(qdiscs(), []string{"tbf", "ingress"}) }, time.Minute,
		10*time.Millisecond, "the policy limits the other direction")
	require.NoError(t, h.agent.Check())
	require.Equal(t, []string{"tbf", "ingress"}, qdiscs(), "a repair keeps the flavor's limit")

	h.shell(unload)
	require.NoError(t, h.agent.SetTapMode(ports, TapMode{}))
	require.Equal(t, []string{"tbf", "clsact"}, qdiscs(), "a flavor without limits")
}

func TestOneOfTwoFiltersIsRemoved(t *testing.T) {
	t.Parallel()
	newLab(t, 1)
	require.NoError(t, inScratch(func(in *space) error {
		require.NoError(t, probePortFeatures(in)) // leaves the filters of a limit and of a subport
		l, err := in.LinkByName("kn0")
		require.NoError(t, err)
		d := &dataplane{host: in}
		require.NoError(t, d.removeFilters(l, func(priority uint16) bool { return priority == queuePriority }))
		left, err := in.FilterList(l, netlink.HANDLE_MIN_INGRESS)
		assert.Len(t, left, 1)
		return err
	}))
}

func TestExternalBandwidth(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 1)
	h, w, external := l.hosts[0], l.newWorld(), l.external()
	n := l.network(networks.Network{}, "10.0.0.0/24")
	router, policy := l.router(external, n), l.qosPolicy(tenMbit(false), tenMbit(true))
	l.gatewayHost(router, h)
	a, b := l.port(h, n, func(p *networks.Port) { p.NoSecurity = true }), l.port(h, n, nil)
	f, v := *l.floatingIP(external, a), *networks.GetRouter(l.read(), router)
	l.apply()
	f.QoSPolicyID, v.QoSPolicyID = policy, policy
	propose(l, networks.FloatingIPUpdate, &networks.FloatingIPUpdateRequest{FloatingIP: f})
	propose(l, networks.RouterUpdate, &networks.RouterUpdateRequest{RouterSpec: networks.RouterSpec{Router: v}})
	l.apply()
	one, two := h.boot(a), h.boot(b)
	l.wantTenMbit("to a floating IP", w.space, one.space, f.Address)
	l.wantTenMbit("from a floating IP", one.space, w.space, w.address)
	l.wantTenMbit("by the gateway", two.space, w.space, w.address)
}

func TestPacketRateAndDSCP(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	rate := networks.Rate{PerSecond: 1}
	policy := l.qosPolicy(networks.QoSRule{Type: networks.QoSMarking, DSCP: 46},
		networks.QoSRule{Type: networks.QoSPacketRate, Rate: rate},
		networks.QoSRule{Type: networks.QoSPacketRate, Rate: rate, Ingress: true})
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24", "fd00:1::/64")
	a := l.port(h, n, func(p *networks.Port) { p.NoSecurity, p.QoSPolicyID = true, policy })
	b := l.port(h, n, func(p *networks.Port) { p.NoSecurity = true })
	l.apply()
	l.restartAll()
	one, two := h.boot(a), h.boot(b)
	for _, ip := range b.FixedIPs {
		one.reaches(l, ip.Address) // so the checksum is right
	}
	two.awaits(append(macBytes(a.MAC), 0x08, 0x00, 0x45, 46<<2))
	require.True(t, two.received(func(f []byte) bool {
		return bytes.Equal(f[12:14], []byte{0x86, 0xdd}) && binary.BigEndian.Uint16(f[14:])>>6&0x3f == 46
	}))
	for from, to := range map[*guest]*guest{one: two, two: one} {
		start, frame := time.Now(), textFrame(to.port.MAC, from.port.MAC, "flood")
		for range 900 { // fewer than the queue of a tap device holds
			from.send(frame)
		}
		allowed := 100 + 1 + int(time.Since(start).Milliseconds())
		eventually(t, func() bool {
			from.send(textFrame(to.port.MAC, from.port.MAC, "last"))
			return to.received(containing("last"))
		}, "frames pass again")
		count := 0
		to.received(func(f []byte) bool {
			count += bytes.Count(f, []byte("flood"))
			return false
		})
		require.LessOrEqual(t, count, allowed)
		require.Greater(t, count, 50)
	}
}

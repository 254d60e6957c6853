package hyperv

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// packet is the first of a connection. port is its destination's.
type packet struct {
	ingress        bool
	protocol, port int
	local, remote  netip.Addr
}

// decide returns the ACL of the highest weight that matches, as Hyper-V documents it, or nil.
func decide(acls []wmi.Values, p packet) (best wmi.Values) {
	direction, portKey := uint64(outbound), "RemotePort"
	if p.ingress {
		direction, portKey = inbound, "LocalPort"
	}
	for _, a := range acls {
		text := func(key string) string {
			s, _ := a[key].(string)
			return strings.TrimPrefix(s, anything)
		}
		within := func(key string, addr netip.Addr) bool {
			if strings.Contains(text(key), "/") {
				return netip.MustParsePrefix(text(key)).Contains(addr)
			}
			return text(key) == "" || netip.MustParseAddr(text(key)) == addr
		}
		ports := strings.Split(text(portKey), "-")
		low, _ := strconv.Atoi(ports[0])
		high, _ := strconv.Atoi(ports[len(ports)-1])
		protocols := []string{"", strconv.Itoa(p.protocol), map[int]string{tcp: "TCP", udp: "UDP"}[p.protocol]}
		if a["Direction"] == direction && slices.Contains(protocols, text("Protocol")) &&
			(high == 0 || low <= p.port && p.port <= high) && within("LocalIPAddress", p.local) &&
			within("RemoteIPAddress", p.remote) && (best == nil || a["Weight"].(uint64) > best["Weight"].(uint64)) {
			best = a
		}
	}
	return best
}

// TestACLsFollowTheFilter changes the filter of one port again and again, and sends every kind of packet
// through the ACLs that Hyper-V has then.
func TestACLsFollowTheFilter(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{Delay: 1}).start()
	spec, nic := l.spec(), newInterface(t)
	spec.Interfaces = []driver.Interface{nic}
	l.create(spec)
	own, foreign := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("192.0.2.8")
	remotes := []netip.Prefix{anyIPv4, netip.MustParsePrefix("198.51.100.0/24"), netip.MustParsePrefix("::/0")}
	rule := rapid.Custom(func(t *rapid.T) driver.FilterRule {
		r := driver.FilterRule{Ingress: rapid.Bool().Draw(t, "ingress"), Stateless: rapid.Bool().Draw(t, "stateless"),
			Remote:   rapid.SampledFrom(remotes).Draw(t, "remote"),
			Protocol: rapid.SampledFrom([]int{0, 1, tcp, udp, 47}).Draw(t, "protocol")}
		if narrow := rapid.Bool().Draw(t, "narrow"); narrow && r.Protocol == 1 {
			r.ICMPType = new(8)
		} else if narrow && (r.Protocol == tcp || r.Protocol == udp) {
			r.PortMin, r.PortMax = 22, rapid.IntRange(22, 23).Draw(t, "port")
		}
		return r
	})
	rapid.Check(t, func(t *rapid.T) {
		rules := rapid.SliceOfN(rule, 0, 4).Draw(t, "rules")
		nic.SwitchPort.Filter.Rules = rules
		req := &driver.InterfaceRequest{InstanceRef: *next(spec), Interface: nic}
		require.NoError(t, l.d.UpdateInterface(l.ctx(), req))
		acls := l.values(spec, aclClass)
		for i := range 2 * 2 * 4 * 3 {
			p := packet{ingress: i%2 == 0, remote: netip.MustParseAddr([]string{"198.51.100.1", "203.0.113.1"}[i/2%2]),
				protocol: []int{1, tcp, udp, 47}[i/4%4], port: 22 + i/16, local: own}
			var passes, stateful bool
			for _, r := range rules {
				if r.Ingress == p.ingress && r.Remote.Contains(p.remote) && r.ICMPType == nil &&
					(r.Protocol == 0 || r.Protocol == p.protocol) && (r.PortMax == 0 || p.port <= r.PortMax) {
					passes, stateful = true, stateful || !r.Stateless && (p.protocol == tcp || p.protocol == udp)
				}
			}
			a := decide(acls, p)
			require.Equal(t, passes, a["Action"] == uint64(allow), "%+v", p)
			require.Equal(t, stateful, a["Stateful"] == true, "%+v", p)
			p.local = foreign
			a = decide(acls, p)
			require.True(t, a["Action"] == uint64(deny) || p.ingress && a["Stateful"] == false, "spoofed: %+v", p)
		}
	})
}

func TestPortSettings(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec, nic := l.spec(), newInterface(t)
	nic.MAC = "fa:16:3e:00:0a:ff"
	spec.Interfaces = []driver.Interface{nic}
	l.create(spec)
	type values = map[string]any
	request := func() *driver.InterfaceRequest {
		return &driver.InterfaceRequest{InstanceRef: *next(spec), Interface: nic}
	}
	require.Subset(t, l.values(spec, adapter.class)[0], values{"Address": "FA163E000AFF", "StaticMacAddress": true})
	require.Subset(t, l.values(spec, vlanClass)[0], values{"AccessVlanId": uint64(7), "OperationMode": uint64(1)})
	require.Subset(t, l.values(spec, securityClass)[0], values{"AllowMacSpoofing": false, "EnableDhcpGuard": true,
		"EnableRouterGuard": true})
	require.EqualValues(t, portUp, l.values(spec, connection.class)[0]["EnabledState"])

	own, neighbour := netip.MustParseAddr("2001:db8::7"), netip.MustParseAddr("2001:db8::1")
	nic.SwitchPort.Filter = &driver.PortFilter{Addresses: []netip.Prefix{netip.PrefixFrom(own, 128)}}
	require.NoError(t, l.d.UpdateInterface(l.ctx(), request()))
	acls := l.values(spec, aclClass)
	for remote, action := range map[netip.Addr]int{neighbour: allow, netip.MustParseAddr("2001:db8:1::1"): deny} {
		for _, ingress := range []bool{true, false} {
			require.EqualValues(t, action, decide(acls, packet{ingress, icmpv6, 0, own, remote})["Action"])
		}
	}

	require.NoError(t, l.d.Suspend(l.ctx(), next(spec)))
	nic.SwitchPort = &driver.SwitchPortInterface{Switch: "no part of an update", Down: true}
	require.NoError(t, l.d.UpdateInterface(l.ctx(), request()))
	require.Empty(t, l.values(spec, aclClass))
	require.Len(t, l.values(spec, vlanClass), 1)
	require.NoError(t, l.d.Resume(l.ctx(), next(spec)))
	require.Equal(t, true, l.values(spec, securityClass)[0]["AllowMacSpoofing"])
	require.EqualValues(t, portDown, l.values(spec, connection.class)[0]["EnabledState"])

	nic = newInterface(t)
	require.ErrorContains(t, second(l.d.AttachInterface(l.ctx(), request())), "generation 1")
	require.Len(t, l.inspect(spec).Devices, 1)
	nic.SwitchPort.Switch = "' OR ElementName <> '"
	spec.Interfaces[0].SwitchPort = nic.SwitchPort
	require.NoError(t, l.d.Redefine(l.ctx(), spec))
	require.ErrorContains(t, l.reboot(spec), "has 0 virtual switches")
	require.Equal(t, driver.PowerRunning, l.inspect(spec).Power)
	l.stop(spec)
	require.ErrorContains(t, second(l.d.AttachInterface(l.ctx(), request())), "has 0 virtual switches")
	require.Len(t, l.inspect(spec).Devices, 1, "a port without a switch would prevent the next start")
}

func TestFilterChangesDuringASnapshot(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec, nic := l.spec(), newInterface(t)
	spec.Interfaces = []driver.Interface{nic}
	l.create(spec)
	l.sim.Inject(simulator.Fault{Kind: simulator.JobHangs, Method: "ConvertVirtualHardDisk"})
	ctx, cancel := context.WithCancel(t.Context())
	ended, path := make(chan error), filepath.Join(t.TempDir(), "snapshot")
	go func() {
		ended <- l.d.Snapshot(ctx, &driver.SnapshotRequest{InstanceRef: *next(spec), Path: path, Format: "vhdx"})
	}()
	require.Eventually(t, func() bool { return l.guest(spec).record.Checkpoint }, testwait.Timeout, time.Millisecond)
	nic.SwitchPort = &driver.SwitchPortInterface{Filter: &driver.PortFilter{}}
	require.NoError(t, l.d.UpdateInterface(l.ctx(), &driver.InterfaceRequest{InstanceRef: *next(spec), Interface: nic}))
	require.Len(t, l.values(spec, aclClass), 2)
	require.NoError(t, l.d.Stop(l.ctx(), &driver.StopRequest{InstanceRef: driver.InstanceRef{
		InstanceID: spec.InstanceID, Generation: 1}}), "as does the end of the lease")
	cancel()
	require.ErrorIs(t, testwait.Receive(t, ended), context.Canceled)
	require.Empty(t, l.guest(spec).record.Interfaces[0].SwitchPort.Filter.Rules)
}

func TestTooManyACLs(t *testing.T) {
	t.Parallel()
	f := &driver.PortFilter{}
	for i := range 1 << 15 {
		f.Addresses = append(f.Addresses, netip.MustParsePrefix(fmt.Sprintf("10.0.%d.%d/32", i/256, i%256)))
		f.Rules = append(f.Rules, driver.FilterRule{Remote: f.Addresses[i]})
	}
	all, _ := aclsOf(f)
	require.Len(t, all, maxACLs+1, "the product of rules and addresses is not built")
}

func TestLongAddressesInACLs(t *testing.T) {
	t.Parallel()
	const long = "2001:1db8:1111:2222:f816:3eff:fe11:2200"
	l := newLab(t, simulator.Config{}).start()
	spec, nic := l.spec(), newInterface(t)
	one, many := netip.MustParsePrefix(long+"/128"), netip.MustParsePrefix(long+"/120")
	nic.SwitchPort.Filter = &driver.PortFilter{Addresses: []netip.Prefix{one, many},
		Rules: []driver.FilterRule{{Protocol: tcp, Remote: one}, {Protocol: udp, Remote: many}}}
	spec.Interfaces = []driver.Interface{nic}
	acls := l.values(l.create(spec), aclClass)
	require.EqualValues(t, allow, decide(acls, packet{false, tcp, 1, one.Addr(), one.Addr()})["Action"])
	require.EqualValues(t, deny, decide(acls, packet{false, udp, 1, one.Addr(), one.Addr()})["Action"])
	_, omitted := aclsOf(nic.SwitchPort.Filter)
	require.Equal(t, 2, omitted)
}

// TestACLsOfFirstRelease wants them untouched while connections may depend on them.
func TestACLsOfFirstRelease(t *testing.T) {
	t.Parallel()
	l := newLab(t, simulator.Config{}).start()
	spec, nic := l.spec(), newInterface(t)
	nic.SwitchPort.Filter.Rules = nil
	spec.Interfaces = []driver.Interface{nic}
	g := l.guest(l.create(spec))
	port, err := first(devices[object](l.ctx(), g, connection.class))
	require.NoError(t, err)
	for i, protocol := range []string{"TCP", "UDP"} {
		old := wmi.Values{"Direction": uint8(outbound), "Action": uint8(allow), "Protocol": protocol, "Stateful": true,
			"Weight": uint16(30100 + i), "LocalIPAddress": "192.0.2.7/32", "RemoteIPAddress": "0.0.0.0/0"}
		require.NoError(t, g.do(l.ctx(), systemService, "AddFeatureSettings", wmi.Values{
			"AffectedConfiguration": port.Path, "FeatureSettings": []wmi.Settings{{Class: aclClass, Values: old}}}))
	}
	before := l.values(spec, aclClass)
	nic.SwitchPort.Filter.Rules = []driver.FilterRule{{Protocol: tcp, Remote: anyIPv4}}
	require.NoError(t, l.update(spec, nic))
	require.Equal(t, before[:3], l.values(spec, aclClass), "only the revoked one goes")

	require.NoError(t, l.reboot(spec))
	after := l.values(spec, aclClass)
	require.Len(t, after, 3)
	require.Subset(t, after[2], wmi.Values{"LocalIPAddress": "192.0.2.7", "IdleSessionTimeout": uint64(65535)})
	require.Equal(t, acl{LocalIPAddress: "fe80::7"}.canonical(), acl{LocalIPAddress: "FE80::7/128"}.canonical())
}

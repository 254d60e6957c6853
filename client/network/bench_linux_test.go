package network

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/viewfeed"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks/networkstest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BenchmarkChange measures how long an agent needs to bring one change into the kernel, by the number
// of taps on its host. All are in one network with a router, and in one security group.
func BenchmarkChange(b *testing.B) {
	for _, taps := range []int{10, 1000} {
		b.Run(fmt.Sprint(taps, "-taps"), func(b *testing.B) {
			l := newLab(b, 2)
			h, other := l.hosts[0], l.hosts[1]
			n := networkstest.NewLargeNetwork(b, l.m)
			n.AddPorts(h.id, taps)
			n.AddPorts(other.id, 1)
			view := networks.ViewOf(l.read(), h.id)
			for _, c := range []struct {
				name   string
				change func()
			}{
				{"rule", func() { l.rule(networks.SecurityGroupRule{GroupID: n.Group, Protocol: "tcp"}) }},
				{"remote-port", func() { n.AddPorts(other.id, 1) }},
				{"port", func() { n.AddPorts(h.id, 1) }},
			} {
				c.change()
				old := view
				view = old.Apply(old.ChangeTo(networks.ViewOf(l.read(), h.id)))
				b.Run("add-"+c.name, func(b *testing.B) { measureChange(b, h.agent, old, view) })
				b.Run("remove-"+c.name, func(b *testing.B) { measureChange(b, h.agent, view, old) })
			}
			b.Run("restart", func(b *testing.B) {
				for b.Loop() {
					h.restart(func(*Config) {})
					require.NoError(b, h.agent.Resume(view))
				}
			})
			b.Run("check", func(b *testing.B) {
				for b.Loop() {
					require.NoError(b, h.agent.Check())
				}
			})
		})
	}
}

func measureChange(b *testing.B, a *Agent, from, to *networks.HostView) {
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		require.NoError(b, a.Apply(from))
		b.StartTimer()
		require.NoError(b, a.Apply(to))
	}
}

// BenchmarkFirstPacket measures the time from the creation of a port until its first packet has passed
// the security group of an instance on another host, and all hosts have the port. Each host has five
// ports of the network. Two hosts are real; the others only receive their views. The state machine
// runs without Raft and RPC.
func BenchmarkFirstPacket(b *testing.B) {
	for _, hosts := range []int{10, 200} {
		b.Run(fmt.Sprint(hosts, "-hosts"), func(b *testing.B) {
			l := newLab(b, 2)
			feed, n := viewfeed.New(l.m.Store), networkstest.NewLargeNetwork(b, l.m)
			all := append([]*labHost{}, l.hosts...)
			for i := len(all); i < hosts; i++ {
				a := networks.Agent{HostID: structs.HostID(fmt.Sprint(i)), Tunnel: wireAddress(i + 110)}
				propose(l, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: a})
				all = append(all, &labHost{id: a.HostID})
			}
			for _, h := range all {
				n.AddPorts(h.id, 5)
			}
			addPort := func(h *labHost) *networks.Port {
				id := n.AddPorts(h.id, 1)[0]
				return networks.GetPort(l.read(), id)
			}
			target := addPort(all[1])
			awaitHosts := l.follow(feed, all)
			awaitHosts()
			receiver := all[1].boot(target)
			var times []time.Duration
			for b.Loop() {
				before := b.Elapsed()
				p := addPort(all[0])
				awaitHosts()
				tap := openTap(all[0], all[0].space, networks.DeviceName(p.ID))
				data := datagram(p.FixedIPs[0].Address, receiver.address, 1, 1, []byte(p.ID))
				for !receiver.received(func(f []byte) bool { return bytes.Contains(f, []byte(p.ID)) }) {
					_, err := tap.Write((&frame{target.MAC, p.MAC, etherIPv4, data}).bytes())
					require.NoError(b, err)
					time.Sleep(100 * time.Microsecond) // between two packets
				}
				b.StopTimer()
				times = append(times, b.Elapsed()-before)
				require.NoError(b, tap.Close())
				propose(l, networks.PortDelete, &networks.PortDeleteRequest{ID: p.ID})
				awaitHosts()
				time.Sleep(50 * time.Millisecond) // the feed pauses after each change
				b.StartTimer()
			}
			slices.Sort(times)
			b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms")
			b.ReportMetric(times[len(times)-1].Seconds()*1000, "max-ms")
		})
	}
}

// follow sends hosts their views as encoded changes. The function that it returns waits until each
// has applied one more change.
func (l *lab) follow(feed *viewfeed.Feed, hosts []*labHost) (await func()) {
	applied := make(chan struct{}, len(hosts))
	var followers sync.WaitGroup
	l.t.Cleanup(followers.Wait)
	for _, h := range hosts {
		followers.Go(func() {
			received := &networks.HostView{}
			req := networks.WatchRequest{HostSession: networks.HostSession{HostID: h.id}}
			for sent := range feed.Changes(l.t.Context(), req) {
				var change networks.HostViewChange
				data, err := structs.Encode(sent)
				assert.NoError(l.t, errors.Join(err, structs.Decode(data, &change)))
				if change.Empty() {
					continue
				}
				if h.agent != nil {
					received = received.Apply(&change)
					assert.NoError(l.t, h.agent.Apply(received))
				}
				applied <- struct{}{}
			}
		})
	}
	return func() {
		for range hosts {
			<-applied
		}
	}
}

// BenchmarkThroughput runs iperf3 between instances on two hosts: in turn through the agent's filters,
// and through the same bridges and tunnels without any rule or connection tracking.
func BenchmarkThroughput(b *testing.B) {
	if _, err := exec.LookPath("iperf3"); err != nil {
		testtool.Missing(b, "iperf3 is not installed")
	}
	var pairs [2][2]*guest
	for i := range pairs {
		l := newLab(b, 2)
		n := l.network(networks.Network{}, "10.0.0.0/24")
		for j, h := range l.hosts {
			pairs[i][j] = h.bootWithVeth(l.port(h, n, nil))
			// Otherwise the host's own bridges pass all packets to the filters, too.
			require.NoError(b, h.space.sysctls(map[string]int{"bridge/bridge-nf-call-iptables": 0}))
		}
		l.apply()
	}
	for _, h := range pairs[1][0].lab.hosts {
		h.removeFilters(pairs[1][0].port.NetworkID)
	}
	var sums [2]float64
	for b.Loop() {
		for i, pair := range pairs {
			sums[i] += iperf(b, pair[0], pair[1])
		}
	}
	b.ReportMetric(sums[0]/float64(b.N)/1e9, "Gbit/s")
	b.ReportMetric(sums[1]/float64(b.N)/1e9, "unfiltered-Gbit/s")
	b.ReportMetric(100*sums[0]/sums[1], "%")
}

// bootWithVeth starts an instance whose port is a veth pair, so that no process copies its frames. It
// must be called before the host gets its first view.
func (h *labHost) bootWithVeth(p *networks.Port) *guest {
	g := &guest{lab: h.lab, port: p, space: h.lab.newSpace("guest-" + string(p.ID))}
	veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: networks.DeviceName(p.ID)}, PeerName: "eth0",
		PeerNamespace: netlink.NsFd(int(g.ns))}
	require.NoError(h.lab.t, errors.Join(h.space.LinkAdd(veth), h.space.LinkSetAlias(veth, aliasPrefix+"port")))
	g.configure()
	return g
}

func (h *labHost) removeFilters(n structs.NetworkID) {
	for _, command := range []string{"nft flush ruleset",
		"ip link set " + deviceName(bridgePrefix, n) + " type bridge nf_call_iptables 0"} {
		require.NoError(h.lab.t, h.space.inside(exec.Command("sh", "-c", command).Run))
	}
}

// iperf returns the bits per second of one TCP connection.
func iperf(b *testing.B, from, to *guest) float64 {
	from.reaches(from.lab, to.address)
	server := exec.CommandContext(b.Context(), "iperf3", "--server", "--one-off")
	require.NoError(b, to.inside(server.Start))
	var result struct {
		End struct {
			Received struct {
				Rate float64 `json:"bits_per_second"`
			} `json:"sum_received"`
		}
	}
	eventually(b, func() bool {
		var out bytes.Buffer
		client := exec.Command("iperf3", "--client", to.address.String(), "--time", "2", "--json")
		client.Stdout = &out
		return from.inside(client.Run) == nil && json.Unmarshal(out.Bytes(), &result) == nil &&
			result.End.Received.Rate > 0
	}, "iperf3 has a result")
	require.NoError(b, server.Wait())
	return result.End.Received.Rate
}

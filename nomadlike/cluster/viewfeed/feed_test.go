package viewfeed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks/networkstest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// host receives its view as a client does: as encoded changes.
type host struct {
	id      structs.HostID
	noPeers bool
	checked bool // it asks only for ports with checks

	mu    sync.Mutex
	view  *networks.HostView
	woken int // number of changes from the feed
	bytes int // of the last change
}

// follow starts hosts in a synctest bubble. Every second one is connected to a physical network. The
// fifth one asks for no peers, and the sixth one for checked ports.
func follow(t *testing.T, m *fsmtest.Machine, n int) (hosts []*host, ids []structs.HostID) {
	f := New(m.Store)
	for i := range n {
		h := &host{id: structs.HostID(fmt.Sprint("host-", i)), view: &networks.HostView{}, noPeers: i == 4,
			checked: i == 5 && n == 6}
		hosts, ids = append(hosts, h), append(ids, h.id)
		a := networks.Agent{HostID: h.id, Tunnel: netip.AddrFrom4([4]byte{198, 18, byte(i >> 8), byte(i)}),
			Physical: []string{"physical"}[:i%2]}
		require.NoError(t, fsmtest.Propose(m, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: a}))
		go func() {
			for change := range f.Changes(t.Context(), networks.WatchRequest{
				HostSession: networks.HostSession{HostID: h.id}, NoPeers: h.noPeers,
				OnlyChecked: h.checked}) {
				h.receive(t, change)
			}
		}()
	}
	return hosts, ids
}

func (h *host) receive(t *testing.T, change *networks.ViewMessage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.woken++
	if change.Empty() {
		return
	}
	var received networks.HostViewChange
	data, err := structs.Encode(change)
	assert.NoError(t, errors.Join(err, structs.Decode(data, &received)))
	again, err := structs.Encode(&received)
	assert.NoError(t, err)
	assert.Equal(t, data, again, "a message must have the encoding of its change")
	h.view, h.bytes = h.view.Apply(&received), len(data)
}

// settle lets the feed deliver everything. The time is that of the bubble.
func settle() {
	time.Sleep(time.Second)
	synctest.Wait()
}

func (h *host) requireCurrent(t *testing.T, m *fsmtest.Machine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var want networks.HostView
	data, err := structs.Encode(networks.ViewOf(m.Store.Snapshot(), h.id))
	require.NoError(t, errors.Join(err, structs.Decode(data, &want)))
	if h.checked {
		ports := func(v *networks.HostView) (all []networks.HostPort) {
			for _, n := range v.Networks {
				all = append(all, n.Ports...)
			}
			return all
		}
		require.ElementsMatch(t, slices.DeleteFunc(ports(&want), func(p networks.HostPort) bool {
			return !p.Member.Checked()
		}), ports(h.view))
		return
	}
	if h.noPeers {
		for i := range want.Networks {
			want.Networks[i].Remote, want.Networks[i].Peers = nil, nil
		}
		for i := range want.Groups {
			want.Groups[i].Members = nil
		}
	}
	change := h.view.ChangeTo(&want)
	require.True(t, change.Empty(), "%s has\n%+v\nand lacks\n%+v", h.id, h.view, change)
}

// holder is the last host that had an external address.
type holder struct {
	host       structs.HostID
	generation uint64
}

// requireNewer checks that the host has each external address with a higher generation than the host
// before it. Otherwise that one could silence it.
func (h *host) requireNewer(t *testing.T, holders map[netip.Addr]holder) {
	hold := func(a netip.Addr, generation uint64) {
		if holders[a].host != h.id {
			require.Greater(t, generation, holders[a].generation, a)
		}
		holders[a] = holder{h.id, generation}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.view.Routers {
		if r.External.Here {
			hold(r.External.Addresses[0].Addr(), r.External.Generation)
		}
		for _, f := range r.FloatingIPs {
			hold(f.Address, f.Generation)
		}
	}
}

// TestHostsFollowTheState compares what hosts have put together from changes with a view that is
// built from the state.
func TestHostsFollowTheState(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := fsmtest.New()
				m.Store.KeepDecoded([]int{1000, 3}[seed%2])
				hosts, ids := follow(t, m, 6)
				cloud, err := networkstest.New(m, seed, "physical", ids...)
				require.NoError(t, err)
				holders := map[netip.Addr]holder{}
				for round := range 80 {
					for range 1 + round%3*int(1+seed%4*3) {
						cloud.Change()
					}
					if round%7 == 0 {
						a := *networks.GetAgent(m.Store.Snapshot(), ids[round%4])
						a.Physical = []string{"physical"}[len(a.Physical):]
						a.Tunnel = netip.AddrFrom4([4]byte{198, 18, 0, byte(round % 3)}) // hosts may share one
						m.Write(func(tx *state.Txn) { networks.PutAgent(tx, &a) })
					}
					settle()
					for _, h := range hosts {
						h.requireCurrent(t, m)
						h.requireNewer(t, holders)
					}
				}
			})
		})
	}
}

// TestOnePort checks that a new port reaches only the hosts of its network, in a message that does
// not grow with the network.
func TestOnePort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fsmtest.New()
		hosts, _ := follow(t, m, 3)
		own, peer, stranger := hosts[0], hosts[1], hosts[2]
		red, blue := networkstest.NewLargeNetwork(t, m), networkstest.NewLargeNetwork(t, m)
		blue.AddPorts(stranger.id, 1)
		red.AddPorts(peer.id, 1)
		settle()
		woken := stranger.woken
		var sizes []int
		for _, others := range []int{1, 1000} {
			red.AddPorts(own.id, others)
			settle()
			red.AddPorts(own.id, 1)
			settle()
			peer.requireCurrent(t, m)
			sizes = append(sizes, own.bytes+peer.bytes)
		}
		require.InDelta(t, sizes[0], sizes[1], 20)
		require.Equal(t, woken, stranger.woken)
	})
}

// A host that is behind by more than the history of a network gets the network as a whole.
func TestSlowHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fsmtest.New()
		_, ids := follow(t, m, 2)
		n, cache := networkstest.NewLargeNetwork(t, m), networks.NewViewCache()
		n.AddPorts(ids[0], 1)
		slow := &host{id: ids[0], view: &networks.HostView{}}
		cursor := cache.Open(m.Store.Snapshot(), networks.WatchRequest{
			HostSession: networks.HostSession{HostID: slow.id}}, func(bool) {})
		slow.receive(t, cursor.Next(m.Store.Snapshot()))
		for range 100 {
			port := n.AddPorts(ids[1], 1)[0]
			cache.Advance(m.Store.Snapshot())
			require.NoError(t, fsmtest.Propose(m, networks.PortDelete, &networks.PortDeleteRequest{ID: port}))
		}
		n.AddPorts(ids[1], 1)
		change := cursor.Next(m.Store.Snapshot())
		require.Len(t, change.Networks, 1)
		slow.receive(t, change)
		slow.requireCurrent(t, m)

		cursor.Close()
		require.Equal(t, networks.NewViewCache(), cache, "the last cursor must release everything")
	})
}

// Under load the number of messages does not grow with the hosts of a network, a host gets its own
// ports at once, and all hosts end with the whole view.
func TestBusyNetwork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const ports, interval = 40, 50 * time.Millisecond
		m := fsmtest.New()
		hosts, ids := follow(t, m, 200)
		n := networkstest.NewLargeNetwork(t, m)
		for _, id := range ids {
			n.AddPorts(id, 1)
		}
		settle()
		messages := func() (sum int) {
			synctest.Wait()
			for _, h := range hosts {
				h.mu.Lock()
				sum += h.woken
				h.mu.Unlock()
			}
			return sum
		}
		before := messages()
		for _, h := range hosts[:ports] {
			n.AddPorts(h.id, 1)
			time.Sleep(interval)
			synctest.Wait()
			h.mu.Lock()
			own := h.view.Networks[0].Ports
			h.mu.Unlock()
			require.Len(t, own, 2)
		}
		require.LessOrEqual(t, messages()-before, ports+int((time.Second+ports*interval)/peersInterval))
		settle()
		for _, h := range hosts[:10] {
			h.requireCurrent(t, m)
		}
	})
}

// Hosts that read at different times share encoded edits, also while their tunnel addresses change.
func TestHostsAtDifferentPositions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, cache, rng := fsmtest.New(), networks.NewViewCache(), rand.New(rand.NewPCG(1, 2))
		_, ids := follow(t, m, 8)
		n := networkstest.NewLargeNetwork(t, m)
		var reads []func()
		for _, id := range ids {
			h := &host{id: id, view: &networks.HostView{}}
			cursor := cache.Open(m.Store.Snapshot(), networks.WatchRequest{
				HostSession: networks.HostSession{HostID: id}}, func(bool) {})
			reads = append(reads, func() {
				h.receive(t, cursor.Next(m.Store.Snapshot()))
				h.requireCurrent(t, m)
			})
		}
		var ports []structs.PortID
		for range 4000 {
			switch i, dice := rng.IntN(len(ids)), rng.IntN(30); {
			case dice == 0:
				a := networks.Agent{HostID: ids[i], Tunnel: netip.AddrFrom4([4]byte{198, 18, 0, byte(rng.IntN(8))})}
				m.Write(func(tx *state.Txn) { networks.PutAgent(tx, &a) })
			case dice > 6:
				reads[i]()
			case rng.IntN(30) >= len(ports):
				ports = append(ports, n.AddPorts(ids[i], 1)...)
			default:
				j := rng.IntN(len(ports))
				require.NoError(t, fsmtest.Propose(m, networks.PortDelete, &networks.PortDeleteRequest{ID: ports[j]}))
				ports = slices.Delete(ports, j, j+1)
			}
		}
	})
}

// BenchmarkPeers sends a new port to the 200 hosts of its network, and then its removal.
func BenchmarkPeers(b *testing.B) {
	m, cache := fsmtest.New(), networks.NewViewCache()
	n := networkstest.NewLargeNetwork(b, m)
	var cursors []*networks.ViewCursor
	for i := range 200 {
		a := networks.Agent{HostID: structs.HostID(fmt.Sprint(i)),
			Tunnel: netip.AddrFrom4([4]byte{198, 18, 0, byte(i)})}
		m.Write(func(tx *state.Txn) { networks.PutAgent(tx, &a) })
		n.AddPorts(a.HostID, 1)
		cursors = append(cursors, cache.Open(m.Store.Snapshot(), networks.WatchRequest{
			HostSession: networks.HostSession{HostID: a.HostID}}, func(bool) {}))
	}
	send := func() {
		for _, c := range cursors {
			_, _ = structs.Encode(c.Next(m.Store.Snapshot()))
		}
	}
	send()
	for b.Loop() {
		port := n.AddPorts("0", 1)[0]
		send()
		require.NoError(b, fsmtest.Propose(m, networks.PortDelete, &networks.PortDeleteRequest{ID: port}))
		send()
	}
}

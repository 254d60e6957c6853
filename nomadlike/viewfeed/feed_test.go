package viewfeed

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/networks/networkstest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// host receives its view as a client does: as encoded changes.
type host struct {
	id structs.HostID

	mu    sync.Mutex
	view  *networks.HostView
	woken int // number of views from the feed
	bytes int // of the last change
}

// follow starts hosts in a synctest bubble. Every second one is connected to a physical network, and
// the last one does not know edits.
func follow(t *testing.T, m *fsmtest.Machine, n int) (hosts []*host, ids []structs.HostID) {
	f := New(m.Store)
	for i := range n {
		h := &host{id: structs.HostID(fmt.Sprint("host-", i)), view: &networks.HostView{}}
		hosts, ids = append(hosts, h), append(ids, h.id)
		a := networks.Agent{HostID: h.id, Tunnel: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}),
			Physical: []string{"physical"}[:i%2]}
		require.NoError(t, fsmtest.Propose(m, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: a}))
		go func() {
			sent := &networks.HostView{}
			for view := range f.Views(t.Context(), h.id) {
				change := sent.ChangeTo(view)
				if i == n-1 {
					change = sent.ChangeWithoutEdits(view)
				}
				h.receive(t, change)
				sent = view
			}
		}()
	}
	return hosts, ids
}

func (h *host) receive(t *testing.T, change *networks.HostViewChange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.woken++
	if change.Empty() {
		return
	}
	var received networks.HostViewChange
	data, err := structs.Encode(change)
	assert.NoError(t, errors.Join(err, structs.Decode(data, &received)))
	h.view, h.bytes = h.view.Apply(&received), len(data)
}

// settle lets the feed deliver everything. The time is that of the bubble.
func settle() {
	<-time.After(time.Second)
	synctest.Wait()
}

func (h *host) requireCurrent(t *testing.T, m *fsmtest.Machine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var want networks.HostView
	data, err := structs.Encode(networks.ViewOf(m.Store.Snapshot(), h.id))
	require.NoError(t, errors.Join(err, structs.Decode(data, &want)))
	change := h.view.ChangeWithoutEdits(&want)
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
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := fsmtest.New()
				hosts, ids := follow(t, m, 4)
				cloud, err := networkstest.New(m, seed, "physical", ids...)
				require.NoError(t, err)
				holders := map[netip.Addr]holder{}
				for round := range 80 {
					for range 1 + round%3 {
						cloud.Change()
					}
					if round%7 == 0 {
						a := *networks.GetAgent(m.Store.Snapshot(), ids[round%4])
						a.Physical = []string{"physical"}[len(a.Physical):]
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
// not grow with the network, and that a reader catches up after too many commits.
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
		for _, others := range []int{1, maxPending + 1} {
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

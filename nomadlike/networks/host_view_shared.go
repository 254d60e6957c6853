package networks

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// history has the latest edits of a list. A position counts all edits that were ever made.
type history[T comparable] struct {
	first int // position of edits[0]
	edits []listEdit[T]
}

type listEdit[T any] struct {
	value T
	added bool
}

// shortestHistory is the number of edits that are kept even for a short list.
const shortestHistory = 32

// record adds an edit of a list that has size elements. It drops edits when the list itself is shorter.
func (h *history[T]) record(v T, added bool, size int) {
	if keep := max(size, shortestHistory); len(h.edits) >= 2*keep {
		h.first += len(h.edits) - keep
		h.edits = slices.Clone(h.edits[len(h.edits)-keep:])
	}
	h.edits = append(h.edits, listEdit[T]{v, added})
}

func (h *history[T]) end() int { return h.first + len(h.edits) }

// since returns the sum of the edits from a position, which must not be below h.first.
func (h *history[T]) since(position int) (e Edit[T]) {
	edits := h.edits[position-h.first:]
	sums := map[T]int{}
	for _, edit := range edits {
		if edit.added {
			sums[edit.value]++
		} else {
			sums[edit.value]--
		}
	}
	for _, edit := range edits {
		switch v := edit.value; {
		case sums[v] > 0:
			e.Added, sums[v] = append(e.Added, v), sums[v]-1
		case sums[v] < 0:
			e.Removed, sums[v] = append(e.Removed, v), sums[v]+1
		}
	}
	return e
}

// sharedNetwork is what the views of all hosts have in common about a network.
type sharedNetwork struct {
	cursors  cursorSet
	settings *HostNetwork // without ports and peers; it is replaced, never changed
	routers  []structs.RouterID

	// The other fields are set when the first host asks for peers.
	tunnels map[netip.Addr]int // number of ports at each
	ports   []*peerPort        // sorted by MAC address and id
	history history[*peerPort]
}

// peerPort is a port as all hosts but its own see it. It does not change.
type peerPort struct {
	RemotePort
	host structs.HostID
}

// peerOf returns nil if p is nil, or if no host has it as a remote port.
func peerOf(r state.Reader, p *Port) *peerPort {
	if p == nil || !p.listed() || !p.Binding.Bound() {
		return nil
	}
	return &peerPort{remotePort(r, p), p.Binding.HostID}
}

// read reads the settings and routers from the state, and reports whether they have changed.
func (n *sharedNetwork) read(r state.Reader, id structs.NetworkID) bool {
	settings, routers := networkSettings(r, id)
	if deepEqual(n.settings, settings) {
		settings = n.settings
	}
	changed := settings != n.settings || !slices.Equal(routers, n.routers)
	n.settings, n.routers = settings, routers
	return changed
}

func (n *sharedNetwork) loadPeers(r state.Reader) {
	if n.tunnels != nil {
		return
	}
	n.tunnels = map[netip.Addr]int{}
	for p := range NetworkPorts(r, n.settings.ID) {
		if peer := peerOf(r, p); peer != nil {
			n.ports = append(n.ports, peer)
			n.tunnels[peer.Tunnel]++
		}
	}
}

// search finds a port. Two ports can have the same MAC address in the middle of an update.
func (n *sharedNetwork) search(mac string, id structs.PortID) (int, bool) {
	return slices.BinarySearchFunc(n.ports, mac, func(p *peerPort, mac string) int {
		return cmp.Or(cmp.Compare(p.MAC, mac), cmp.Compare(p.ID, id))
	})
}

// replace removes the port old and adds now. Either may be nil. replaced is set if it did both.
func (n *sharedNetwork) replace(old *Port, now *peerPort) (changed, replaced bool) {
	i, found := 0, false
	if old != nil {
		i, found = n.search(old.MAC, old.ID)
	}
	if found {
		was := n.ports[i]
		if now != nil && was.host == now.host && sameRemote(&was.RemotePort, &now.RemotePort) {
			return false, false
		}
		if n.tunnels[was.Tunnel]--; n.tunnels[was.Tunnel] == 0 {
			delete(n.tunnels, was.Tunnel)
		}
		n.ports = slices.Delete(n.ports, i, i+1)
		n.history.record(was, false, len(n.ports))
	}
	if now != nil {
		i, _ = n.search(now.MAC, now.ID)
		n.ports = slices.Insert(n.ports, i, now)
		n.tunnels[now.Tunnel]++
		n.history.record(now, true, len(n.ports))
	}
	return found || now != nil, found && now != nil
}

// peerHost is a host that asks for peers.
type peerHost struct {
	id     structs.HostID
	tunnel netip.Addr
}

// peers returns HostNetwork.Remote and HostNetwork.Peers.
func (n *sharedNetwork) peers(h peerHost) ([]RemotePort, []netip.Addr) {
	tunnels := slices.DeleteFunc(slices.SortedFunc(maps.Keys(n.tunnels), netip.Addr.Compare), func(t netip.Addr) bool {
		return !t.IsValid() || t == h.tunnel && n.remoteAt(t, h) == 0
	})
	return remoteFor(h, n.ports), tunnels
}

func remoteFor(h peerHost, ports []*peerPort) (remote []RemotePort) {
	remote = slices.Grow(remote, len(ports))
	for _, p := range ports {
		if p.host != h.id {
			remote = append(remote, p.RemotePort)
		}
	}
	return remote
}

// remoteAt returns the number of ports that other hosts than h have at a tunnel address.
func (n *sharedNetwork) remoteAt(tunnel netip.Addr, h peerHost) (count int) {
	if tunnel != h.tunnel {
		return n.tunnels[tunnel]
	}
	for _, p := range n.ports { // hosts can share an address
		if p.Tunnel == tunnel && p.host != h.id {
			count++
		}
	}
	return count
}

// editPeers sets the remote ports and peers of e to their changes since a position of the history.
func (n *sharedNetwork) editPeers(e *NetworkEdit, h peerHost, position int) {
	edit := n.history.since(position)
	e.Remote = Edit[RemotePort]{remoteFor(h, edit.Removed), remoteFor(h, edit.Added)}
	growth := map[netip.Addr]int{}
	for i := range e.Remote.Removed {
		growth[e.Remote.Removed[i].Tunnel]--
	}
	for i := range e.Remote.Added {
		growth[e.Remote.Added[i].Tunnel]++
	}
	for tunnel, by := range growth { // order-free: an edit has no order
		switch now := n.remoteAt(tunnel, h); {
		case by == 0 || !tunnel.IsValid():
		case now == 0:
			e.Peers.Removed = append(e.Peers.Removed, tunnel)
		case now == by:
			e.Peers.Added = append(e.Peers.Added, tunnel)
		}
	}
}

// sharedGroup is what the views of all hosts have in common about a security group.
type sharedGroup struct {
	cursors  cursorSet
	settings *HostGroup // with rules and without members; it is replaced, never changed

	loaded  bool // the first host has asked for the members
	members []netip.Prefix
	history history[netip.Prefix]
}

// read reads the settings from the state, and reports whether they have changed.
func (g *sharedGroup) read(r state.Reader, id structs.SecurityGroupID) bool {
	settings := groupSettings(r, id)
	for _, rule := range GroupRules(r, id) {
		settings.Rules = append(settings.Rules, *rule)
	}
	if deepEqual(g.settings, settings) {
		return false
	}
	g.settings = settings
	return true
}

func (g *sharedGroup) loadMembers(r state.Reader) {
	if !g.loaded {
		g.members, g.loaded = groupMembers(r, g.settings.ID), true
	}
}

// edit adds or removes members.
func (g *sharedGroup) edit(members []netip.Prefix, add bool) {
	for _, m := range members {
		if add {
			g.members = memberOrder.insert(g.members, &m)
		} else {
			g.members = memberOrder.remove(g.members, &m)
		}
		g.history.record(m, add, len(g.members))
	}
}

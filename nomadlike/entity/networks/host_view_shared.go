package networks

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// history has the latest edits of a list. A position counts all edits that were ever made.
type history[T comparable] struct {
	first int // position of edits[0]
	edits []listEdit[T]
	// encoded[i] is the message for hosts that are i+1 edits behind. Most hosts are only a few behind.
	encoded [8]msgpack.Raw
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
	clear(h.encoded[:])
}

func (h *history[T]) end() int { return h.first + len(h.edits) }

// since returns the sum of the edits from a position, which must not be below h.first.
func (h *history[T]) since(position int) (e Edit[T]) {
	edits := h.edits[position-h.first:]
	if !slices.ContainsFunc(edits, func(edit listEdit[T]) bool { return !edit.added }) {
		e.Added = slices.Grow(e.Added, len(edits))
		for _, edit := range edits {
			e.Added = append(e.Added, edit.value)
		}
		return e
	}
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

// encodeOnce returns the result of encode for the edits from a position, or nil if there are none. All
// hosts at that position may get the same result.
func (h *history[T]) encodeOnce(position int, encode func() msgpack.Raw) msgpack.Raw {
	switch behind := h.end() - position; {
	case behind == 0:
		return nil
	case behind > len(h.encoded):
		return encode()
	default:
		if h.encoded[behind-1] == nil {
			h.encoded[behind-1] = encode()
		}
		return h.encoded[behind-1]
	}
}

// sharedNetwork is what the views of all hosts have in common about a network.
type sharedNetwork struct {
	cursors  cursorSet
	settings *HostNetwork // without ports and peers; it is replaced, never changed
	routers  []structs.RouterID

	loaded  bool         // the first host has asked for peers, which sets the other fields
	tunnels []netip.Addr // sorted; once for each port
	ports   []*peerPort  // sorted by MAC address and id
	history history[*peerPort]
}

// peerPort is a port as all hosts but its own see it. It does not change.
type peerPort struct {
	host    peerHost
	encoded msgpack.Raw // its RemotePort
	mac     string
	id      structs.PortID
}

// peerOf returns nil if p is nil, or if no host has it as a remote port.
func peerOf(r state.Reader, p *Port) *peerPort {
	if p == nil || !p.listed() || !p.Binding.Bound() {
		return nil
	}
	remote := remotePort(r, p)
	// The strings of a port that was packed may keep all of it in memory.
	return &peerPort{peerHostOf(r, p.Binding.HostID), encodePart(&remote), strings.Clone(p.MAC),
		structs.PortID(strings.Clone(string(p.ID)))}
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
	if n.loaded {
		return
	}
	n.loaded = true
	for p := range NetworkPorts(r, n.settings.ID) {
		if peer := peerOf(r, p); peer != nil {
			n.ports, n.tunnels = append(n.ports, peer), append(n.tunnels, peer.host.tunnel)
		}
	}
	slices.SortFunc(n.tunnels, netip.Addr.Compare)
}

// search finds a port. Two ports can have the same MAC address in the middle of an update.
func (n *sharedNetwork) search(mac string, id structs.PortID) (int, bool) {
	return slices.BinarySearchFunc(n.ports, mac, func(p *peerPort, mac string) int {
		return cmp.Or(cmp.Compare(p.mac, mac), cmp.Compare(p.id, id))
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
		if now != nil && was.host == now.host && bytes.Equal(was.encoded, now.encoded) {
			return false, false
		}
		n.tunnels = peerOrder.remove(n.tunnels, &was.host.tunnel)
		n.ports = slices.Delete(n.ports, i, i+1)
		n.history.record(was, false, len(n.ports))
	}
	if now != nil {
		i, _ = n.search(now.mac, now.id)
		n.ports = slices.Insert(n.ports, i, now)
		n.tunnels = peerOrder.insert(n.tunnels, &now.host.tunnel)
		n.history.record(now, true, len(n.ports))
	}
	return found || now != nil, found && now != nil
}

// peerHost is a host of a network. The tunnel address comes first, because it is quicker to compare.
type peerHost struct {
	tunnel netip.Addr
	id     structs.HostID
}

func peerHostOf(r state.Reader, id structs.HostID) peerHost {
	if a := GetAgent(r, id); a != nil {
		return peerHost{a.Tunnel, a.HostID}
	}
	return peerHost{id: id}
}

// peers returns HostNetwork.Remote and HostNetwork.Peers.
func (n *sharedNetwork) peers(h peerHost) ([]msgpack.Raw, []netip.Addr) {
	tunnels := slices.DeleteFunc(slices.Compact(slices.Clone(n.tunnels)), func(t netip.Addr) bool {
		return !t.IsValid() || t == h.tunnel && n.remoteAt(t, h) == 0
	})
	return remoteFor(h, n.ports), tunnels
}

func remoteFor(h peerHost, ports []*peerPort) (remote []msgpack.Raw) {
	remote = slices.Grow(remote, len(ports))
	for _, p := range ports {
		if p.host != h {
			remote = append(remote, p.encoded)
		}
	}
	return remote
}

// remoteAt returns the number of ports that other hosts than h have at a tunnel address.
func (n *sharedNetwork) remoteAt(tunnel netip.Addr, h peerHost) (count int) {
	if tunnel != h.tunnel {
		first, _ := slices.BinarySearchFunc(n.tunnels, tunnel, netip.Addr.Compare)
		for first+count < len(n.tunnels) && n.tunnels[first+count] == tunnel {
			count++
		}
		return count
	}
	for _, p := range n.ports { // hosts can share an address
		if p.host.tunnel == tunnel && p.host != h {
			count++
		}
	}
	return count
}

// editFor returns the encoded NetworkEdit for a host at a position of the history, or nil if it needs
// none. own is the edit of the host's ports, and may be nil.
func (n *sharedNetwork) editFor(h peerHost, position int, own *Edit[HostPort]) msgpack.Raw {
	encode := func() msgpack.Raw {
		e := networkEditMessage{ID: n.settings.ID}
		if n.editPeers(&e, h, position); own != nil {
			e.Ports = *own
		}
		if e.Ports.empty() && e.Remote.empty() {
			return nil
		}
		return encodePart(&e)
	}
	// The edit is the same for all hosts, except those at whose tunnel address a port has changed.
	atHost := func(e listEdit[*peerPort]) bool { return e.value.host.tunnel == h.tunnel }
	if own != nil || slices.ContainsFunc(n.history.edits[position-n.history.first:], atHost) {
		return encode()
	}
	return n.history.encodeOnce(position, encode)
}

// editPeers sets the remote ports and peers of e to their changes since a position of the history.
func (n *sharedNetwork) editPeers(e *networkEditMessage, h peerHost, position int) {
	edit := n.history.since(position)
	e.Remote = Edit[msgpack.Raw]{remoteFor(h, edit.Removed), remoteFor(h, edit.Added)}
	growth := map[netip.Addr]int{}
	grow := func(ports []*peerPort, by int) {
		for _, p := range ports {
			if p.host != h && p.host.tunnel.IsValid() {
				growth[p.host.tunnel] += by
			}
		}
	}
	grow(edit.Removed, -1)
	grow(edit.Added, 1)
	for tunnel, by := range growth { // order-free: an edit has no order
		switch now := n.remoteAt(tunnel, h); {
		case by == 0:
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

// editFor returns the encoded GroupEdit for a host at a position of the history, or nil if it needs none.
func (g *sharedGroup) editFor(position int, newRules bool) msgpack.Raw {
	if newRules {
		return encodePart(&GroupEdit{g.settings.ID, true, g.settings.Rules, g.history.since(position)})
	}
	return g.history.encodeOnce(position, func() msgpack.Raw {
		if members := g.history.since(position); !members.empty() {
			return encodePart(&GroupEdit{ID: g.settings.ID, Members: members})
		}
		return nil
	})
}

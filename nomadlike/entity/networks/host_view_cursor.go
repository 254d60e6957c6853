package networks

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// ViewCursor records what one host has received of its view. It has references into a ViewCache instead
// of copies. Its lists are sorted like those of a view.
type ViewCursor struct {
	cache   *ViewCache
	request WatchRequest
	notify  func(urgent bool)

	host     peerHost
	ports    []ownPort // by network and MAC address
	networks []sentNetwork
	groups   []sentGroup
	routers  []sentRouter

	// These fields say what has changed since the last call of Next.
	newPorts map[structs.PortID]*Port // as they were at that call, if the host had them
	newPeers bool
	newParts bool // the settings of a network, group or router, or which of them the host needs
}

// ownPort is a port with a binding to the host that works. It does not refer to the entity, which the
// state may have packed to save memory.
type ownPort struct {
	id      structs.PortID
	network structs.NetworkID
	mac     string
	extras  portExtras
}

// portVersion is a port with what the host needs from other tables.
type portVersion struct {
	*Port
	extras portExtras
}

type sentNetwork struct {
	id       structs.NetworkID
	shared   *sharedNetwork
	sent     *HostNetwork    // settings; nil if the host does not have the network
	position int             // in the history of the peers
	ports    *Edit[HostPort] // to be sent; may be nil
	needed   bool
}

// groupParts says which parts of a group a view has.
type groupParts struct{ name, rules, members bool }

type sentGroup struct {
	id          structs.SecurityGroupID
	shared      *sharedGroup
	sent        *HostGroup // settings; nil if the host does not have the group
	position    int        // in the history of the members
	has, needed groupParts
}

type sentRouter struct {
	id              structs.RouterID
	sent, now       *HostRouter         // nil for a router that does not exist
	networks        []structs.NetworkID // those that the host can carry
	current, needed bool
}

// Open returns a cursor for a host that has an empty view. Advance calls notify when Next may have
// something to return; urgent is false if that is only ports of other hosts that have come or gone. The
// caller must close the cursor.
func (c *ViewCache) Open(r state.Reader, req WatchRequest, notify func(urgent bool)) *ViewCursor {
	if len(c.hosts) == 0 {
		c.begin(r)
	}
	c.Advance(r)
	v := &ViewCursor{cache: c, request: req, notify: notify, newParts: true, newPorts: map[structs.PortID]*Port{}}
	for p := range HostPorts(r, req.HostID) {
		if req.wants(p) {
			v.newPorts[p.ID] = p
		}
	}
	c.hosts[req.HostID] = append(c.hosts[req.HostID], v)
	return v
}

// Close releases what only this cursor needs of the cache.
func (v *ViewCursor) Close() {
	v.needNothing()
	v.dropUnneeded(&ViewMessage{})
	c, host := v.cache, v.request.HostID
	c.hosts[host] = slices.DeleteFunc(c.hosts[host], func(o *ViewCursor) bool { return o == v })
	if len(c.hosts[host]) == 0 {
		delete(c.hosts, host)
	}
	if len(c.hosts) == 0 {
		c.seen = viewTables{}
	}
}

// Pending reports whether Next may have something to return.
func (v *ViewCursor) Pending() bool { return v.newParts || v.newPeers || len(v.newPorts) > 0 }

// EstimatePorts tells how large the result of Next will be. It counts the ports of the networks and
// groups that must be sent in full instead of as edits. A change of settings, routers or rules can cause
// that on all hosts at once. It ignores the network and groups that a new port brings to its own host.
//
// Like Next, it advances the cache to r.
func (v *ViewCursor) EstimatePorts(r state.Reader) (ports int) {
	v.cache.Advance(r)
	if v.request.NoPeers || !v.newParts {
		return 0
	}
	if v.newParts {
		v.findNeeded(r) // Next does this again, because the state may change until then
	}
	for _, n := range v.networks {
		if n.needed && n.sent != n.shared.settings {
			n.shared.loadPeers(r)
			ports += len(n.shared.ports)
		}
	}
	for _, g := range v.groups {
		if g.needed.members && g.needsWhole() {
			g.shared.loadMembers(r)
			ports += len(g.shared.members)
		}
	}
	return ports
}

func (v *ViewCursor) portChanged(known *Port) {
	if v.newPorts == nil {
		v.newPorts = map[structs.PortID]*Port{}
	}
	if v.newPorts[known.ID] == nil {
		v.newPorts[known.ID] = known
	}
	v.notify(true)
}

func (v *ViewCursor) partsChanged() {
	v.newParts = true
	v.notify(true)
}

func (v *ViewCursor) routerChanged(id structs.RouterID) {
	if i, found := v.findRouter(id); found {
		v.routers[i].current = false
		v.partsChanged()
	}
}

// Next advances the cache to r, and returns the change of the view since the last call. The change
// shares memory with the cache and must not be modified, but stays valid.
func (v *ViewCursor) Next(r state.Reader) *ViewMessage {
	v.cache.Advance(r)
	change := &ViewMessage{Index: r.Index()}
	v.updatePorts(r)
	if v.newParts {
		v.findNeeded(r)
		v.dropUnneeded(change)
	}
	host := peerHostOf(r, v.request.HostID)
	if host != v.host && !v.request.NoPeers { // the histories have the host's ports at its old address
		for i := range v.networks {
			v.networks[i].sent = nil
		}
	}
	v.host = host
	all := v.newParts || v.newPeers
	for i := range v.networks {
		if n := &v.networks[i]; all || n.sent == nil || n.ports != nil {
			v.sendNetwork(r, n, change)
		}
	}
	for i := range v.groups {
		if g := &v.groups[i]; all || g.has != g.needed {
			v.sendGroup(r, g, change)
		}
	}
	for i := range v.routers {
		v.routers[i].send(change)
	}
	v.newPorts, v.newPeers, v.newParts = nil, false, false
	return change
}

func (v *ViewCursor) findPort(network structs.NetworkID, mac string) (int, bool) {
	return slices.BinarySearchFunc(v.ports, mac, func(p ownPort, mac string) int {
		if order := strings.Compare(string(p.network), string(network)); order != 0 {
			return order
		}
		return strings.Compare(p.mac, mac)
	})
}

// updatePorts reads the ports that have changed. A new port only adds to what the host needs, which
// takes no look at its other ports.
func (v *ViewCursor) updatePorts(r state.Reader) {
	var added []portVersion
	for _, id := range slices.Sorted(maps.Keys(v.newPorts)) {
		var now portVersion
		if p := GetPort(r, id); p != nil && p.boundTo(v.request.HostID) && v.request.wants(p) {
			now = portVersion{p, extrasOf(r, p)}
		}
		if i, found := v.findPort(v.newPorts[id].NetworkID, v.newPorts[id].MAC); found && v.ports[i].id == id {
			old := portVersion{v.newPorts[id], v.ports[i].extras}
			if now.Port != nil && v.samePort(old, now) {
				continue
			}
			if e := v.portEdit(old); e != nil {
				e.Removed = append(e.Removed, v.hostPort(old))
			}
			v.ports, v.newParts = slices.Delete(v.ports, i, i+1), true
		}
		if now.Port != nil {
			added = append(added, now)
		}
	}
	for _, p := range added { // after the removals, which may have freed their MAC addresses
		i, _ := v.findPort(p.NetworkID, p.MAC)
		v.needPort(r, p.Port)
		n, _ := v.findNetwork(p.NetworkID)
		// The strings of a port that was packed may keep all of it in memory.
		v.ports = slices.Insert(v.ports, i, ownPort{structs.PortID(strings.Clone(string(p.ID))), v.networks[n].id,
			strings.Clone(p.MAC), p.extras})
		if e := v.portEdit(p); e != nil {
			e.Added = append(e.Added, v.hostPort(p))
		}
	}
}

func (v *ViewCursor) hostPort(p portVersion) HostPort { return p.onHost(v.request.HostID, p.extras) }

func (v *ViewCursor) samePort(a, b portVersion) bool {
	return a.NetworkID == b.NetworkID && a.listed() == b.listed() && samePort(new(v.hostPort(a)), new(v.hostPort(b)))
}

// portEdit returns the edit in which a change of the port is sent, or nil if it needs none.
func (v *ViewCursor) portEdit(p portVersion) *Edit[HostPort] {
	i, _ := v.findNetwork(p.NetworkID)
	n := &v.networks[i]
	if n.sent == nil || !p.listed() {
		return nil
	}
	if n.ports == nil {
		n.ports = &Edit[HostPort]{}
	}
	return n.ports
}

func (v *ViewCursor) findNetwork(id structs.NetworkID) (int, bool) {
	return slices.BinarySearchFunc(v.networks, id, func(n sentNetwork, id structs.NetworkID) int {
		return cmp.Compare(n.id, id)
	})
}

func (v *ViewCursor) findRouter(id structs.RouterID) (int, bool) {
	return slices.BinarySearchFunc(v.routers, id, func(r sentRouter, id structs.RouterID) int {
		return cmp.Compare(r.id, id)
	})
}

// findNeeded marks the networks, groups and routers that the host needs, and adds those that are new.
func (v *ViewCursor) findNeeded(r state.Reader) {
	v.needNothing()
	for _, own := range v.ports {
		if p := GetPort(r, own.id); p != nil { // nil only before updatePorts
			v.needPort(r, p)
		}
	}
	for router := range routerTable.Scan(r, "gateway_host", string(v.request.HostID)) {
		v.needRouter(r, router.ID)
	}
}

func (v *ViewCursor) needNothing() {
	for i := range v.networks {
		v.networks[i].needed = false
	}
	for i := range v.groups {
		v.groups[i].needed = groupParts{}
	}
	for i := range v.routers {
		v.routers[i].needed = false
	}
}

func (v *ViewCursor) needPort(r state.Reader, p *Port) {
	v.needNetwork(r, p.NetworkID)
	if p.NoSecurity || !p.listed() {
		return
	}
	for _, id := range p.Groups {
		g := v.needGroup(r, id)
		if g.needed.rules {
			continue
		}
		g.needed.rules = true
		rules := g.shared.settings.Rules
		for i := range rules {
			if remote := rules[i].RemoteGroupID; remote != "" {
				v.needGroup(r, remote).needed.members = !v.request.NoPeers
			}
		}
	}
}

// needGroup returns a pointer that is valid until the next call.
func (v *ViewCursor) needGroup(r state.Reader, id structs.SecurityGroupID) *sentGroup {
	i, found := slices.BinarySearchFunc(v.groups, id, func(g sentGroup, id structs.SecurityGroupID) int {
		return cmp.Compare(g.id, id)
	})
	if !found {
		g := v.cache.groups[id]
		if g == nil {
			g = &sharedGroup{cursors: cursorSet{}}
			g.read(r, id)
			v.cache.groups[id] = g
		}
		g.cursors[v] = true
		v.groups = slices.Insert(v.groups, i, sentGroup{id: g.settings.ID, shared: g})
	}
	v.groups[i].needed.name = true
	return &v.groups[i]
}

func (v *ViewCursor) needNetwork(r state.Reader, id structs.NetworkID) {
	i, found := v.findNetwork(id)
	if !found {
		n := v.cache.networks[id]
		if n == nil {
			n = &sharedNetwork{cursors: cursorSet{}}
			n.read(r, id)
			v.cache.networks[id] = n
		}
		n.cursors[v] = true
		v.networks = slices.Insert(v.networks, i, sentNetwork{id: n.settings.ID, shared: n})
	}
	if n := &v.networks[i]; !n.needed {
		n.needed = true
		for _, router := range n.shared.routers {
			v.needRouter(r, router)
		}
	}
}

func (v *ViewCursor) needRouter(r state.Reader, id structs.RouterID) {
	i, found := v.findRouter(id)
	if !found {
		if v.cache.routers[id] == nil {
			v.cache.routers[id] = cursorSet{}
		}
		v.cache.routers[id][v] = true
		v.routers = slices.Insert(v.routers, i, sentRouter{id: id})
	}
	s := &v.routers[i]
	if s.needed {
		return
	}
	if s.needed = true; !s.current {
		s.now, s.networks, s.current = nil, nil, true
		if router := GetRouter(r, id); router != nil {
			b := viewBuilder{r: r, host: v.request.HostID}
			s.now, s.networks = new(b.router(router)), b.routerNetworks(router)
		}
	}
	for _, network := range s.networks {
		v.needNetwork(r, network)
	}
}

// dropUnneeded removes networks, groups and routers from the cursor, and adds them to the change.
func (v *ViewCursor) dropUnneeded(c *ViewMessage) {
	v.networks = slices.DeleteFunc(v.networks, func(n sentNetwork) bool {
		if !n.needed {
			c.RemovedNetworks = appendIf(n.sent != nil, c.RemovedNetworks, n.id)
			releasePart(v, n.shared.cursors, v.cache.networks, n.id)
		}
		return !n.needed
	})
	v.groups = slices.DeleteFunc(v.groups, func(g sentGroup) bool {
		if !g.needed.name {
			c.RemovedGroups = appendIf(g.sent != nil, c.RemovedGroups, g.id)
			releasePart(v, g.shared.cursors, v.cache.groups, g.id)
		}
		return !g.needed.name
	})
	v.routers = slices.DeleteFunc(v.routers, func(r sentRouter) bool {
		if !r.needed {
			c.RemovedRouters = appendIf(r.sent != nil, c.RemovedRouters, r.id)
			releasePart(v, v.cache.routers[r.id], v.cache.routers, r.id)
		}
		return !r.needed
	})
}

func appendIf[T any](condition bool, list []T, v T) []T {
	if condition {
		return append(list, v)
	}
	return list
}

// releasePart removes a cursor from the users of a part of the cache, and the part with its last user.
func releasePart[K comparable, V any](v *ViewCursor, users cursorSet, parts map[K]V, id K) {
	if delete(users, v); len(users) == 0 {
		delete(parts, id)
	}
}

// sendNetwork adds a network or its edit to the change, if it differs from what the host has.
func (v *ViewCursor) sendNetwork(r state.Reader, n *sentNetwork, c *ViewMessage) {
	shared, peers := n.shared, !v.request.NoPeers
	if !peers {
		n.position = shared.history.end()
	}
	var edit msgpack.Raw
	whole := n.sent != shared.settings || n.position < shared.history.first
	if !whole {
		edit = shared.editFor(v.host, n.position, n.ports)
	}
	switch {
	case whole:
		network := networkMessage{HostNetwork: *shared.settings}
		for i, _ := v.findPort(n.id, ""); i < len(v.ports) && v.ports[i].network == n.id; i++ {
			p := portVersion{GetPort(r, v.ports[i].id), v.ports[i].extras}
			network.Ports = appendIf(p.listed(), network.Ports, v.hostPort(p))
		}
		if peers {
			shared.loadPeers(r)
			network.Remote, network.Peers = shared.peers(v.host)
		}
		c.Networks = append(c.Networks, network)
	case edit != nil:
		c.NetworkEdits = append(c.NetworkEdits, edit)
	}
	n.sent, n.position, n.ports = shared.settings, shared.history.end(), nil
}

// needsWhole reports whether no edit can bring the host's copy of the group up to date.
func (g *sentGroup) needsWhole() bool {
	now := g.shared.settings
	return g.has != g.needed || g.sent != now && !g.sent.sameSettings(now) || g.position < g.shared.history.first
}

// sendGroup adds a group or its edit to the change, if it differs from what the host has.
func (v *ViewCursor) sendGroup(r state.Reader, g *sentGroup, c *ViewMessage) {
	shared := g.shared
	if !g.needed.members {
		g.position = shared.history.end()
	}
	var edit msgpack.Raw
	whole := g.needsWhole()
	if !whole {
		changed := g.sent != shared.settings
		newRules := changed && g.needed.rules && !reflect.DeepEqual(g.sent.Rules, shared.settings.Rules)
		edit = shared.editFor(g.position, newRules)
	}
	switch {
	case whole:
		group := *shared.settings
		if !g.needed.rules {
			group.Rules = nil
		}
		if g.needed.members {
			shared.loadMembers(r)
			group.Members = slices.Clone(shared.members)
		}
		c.Groups = append(c.Groups, group)
	case edit != nil:
		c.GroupEdits = append(c.GroupEdits, edit)
	}
	g.sent, g.position, g.has = shared.settings, shared.history.end(), g.needed
}

func (r *sentRouter) send(c *ViewMessage) {
	switch {
	case r.sent == r.now || deepEqual(r.sent, r.now):
	case r.now == nil:
		c.RemovedRouters = append(c.RemovedRouters, r.id)
	default:
		c.Routers = append(c.Routers, *r.now)
	}
	r.sent = r.now
}

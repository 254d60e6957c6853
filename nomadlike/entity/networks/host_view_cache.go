package networks

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ViewCache computes the changes of the views of many hosts. It has each network and security group
// once, however many hosts need it, and applies each change of a port to it once. The result for a host
// is always that of ViewOf. The cache and its cursors must be used by one goroutine at a time.
type ViewCache struct {
	hosts    map[structs.HostID][]*ViewCursor
	networks map[structs.NetworkID]*sharedNetwork
	groups   map[structs.SecurityGroupID]*sharedGroup
	routers  map[structs.RouterID]cursorSet
	seen     viewTables
}

// viewTables has the tables that views are made from.
type viewTables struct {
	index       uint64 // of the last Advance; every command raises it
	ports       state.Follower[Port]
	networks    state.Follower[Network]
	subnets     state.Follower[Subnet]
	groups      state.Follower[SecurityGroup]
	rules       state.Follower[SecurityGroupRule]
	routers     state.Follower[Router]
	floatingIPs state.Follower[FloatingIP]
	agents      state.Follower[Agent]
	drops       state.Follower[ProviderRule]
	qos         state.Follower[QoSPolicy]
	balancers   state.Follower[Balancer]
}

type cursorSet map[*ViewCursor]bool

// ConcernsViews reports whether a change of the state may change the view of a host.
func ConcernsViews(c state.Change) bool {
	switch cmp.Or(c.After, c.Before).(type) {
	case *Port, *Network, *Subnet, *SecurityGroup, *SecurityGroupRule, *Router, *FloatingIP, *Agent,
		*ProviderRule, *QoSPolicy, *Balancer:
		return true
	}
	return false
}

// NewViewCache returns an empty cache.
func NewViewCache() *ViewCache {
	return &ViewCache{hosts: map[structs.HostID][]*ViewCursor{}, networks: map[structs.NetworkID]*sharedNetwork{},
		groups: map[structs.SecurityGroupID]*sharedGroup{}, routers: map[structs.RouterID]cursorSet{}}
}

// Advance brings the cache to the state r, and notifies the cursors whose views may have changed.
func (c *ViewCache) Advance(r state.Reader) {
	if len(c.hosts) == 0 || r.Index() == c.seen.index {
		return
	}
	c.seen.index = r.Index()
	u := cacheUpdate{ViewCache: c, r: r}
	follow(r, portTable, &c.seen.ports, u.port) // first, because the others look at ports
	follow(r, networkTable, &c.seen.networks, func(old, now *Network) {
		u.network(cmp.Or(now, old).ID)
		if old != nil && now != nil && old.QoSPolicyID != now.QoSPolicyID {
			u.ownPorts(NetworkPorts(r, now.ID))
		}
	})
	follow(r, subnetTable, &c.seen.subnets, each(func(s *Subnet) {
		u.network(s.NetworkID)
		u.balancersIn(s.ID)
	}))
	follow(r, balancerTable, &c.seen.balancers, each(u.balancer))
	follow(r, groupTable, &c.seen.groups, each(func(g *SecurityGroup) { u.group(g.ID) }))
	follow(r, ruleTable, &c.seen.rules, each(func(v *SecurityGroupRule) { u.group(v.GroupID) }))
	follow(r, routerTable, &c.seen.routers, each(u.router))
	follow(r, floatingIPTable, &c.seen.floatingIPs, each(u.floatingIP))
	follow(r, agentTable, &c.seen.agents, func(old, now *Agent) { u.agent(cmp.Or(now, old).HostID) })
	follow(r, qosPolicyTable, &c.seen.qos, u.qosPolicy)
	follow(r, providerRuleTable, &c.seen.drops, func(_, _ *ProviderRule) {
		u.staleNetworks = slices.AppendSeq(u.staleNetworks, maps.Keys(c.networks)) // order-free: finish sorts them
	})
	u.finish()
}

// begin makes an unused cache start at the state r, without reading it.
func (c *ViewCache) begin(r state.Reader) {
	state.Changes(portTable, r, &c.seen.ports)
	state.Changes(networkTable, r, &c.seen.networks)
	state.Changes(subnetTable, r, &c.seen.subnets)
	state.Changes(groupTable, r, &c.seen.groups)
	state.Changes(ruleTable, r, &c.seen.rules)
	state.Changes(routerTable, r, &c.seen.routers)
	state.Changes(floatingIPTable, r, &c.seen.floatingIPs)
	state.Changes(agentTable, r, &c.seen.agents)
	state.Changes(providerRuleTable, r, &c.seen.drops)
	state.Changes(qosPolicyTable, r, &c.seen.qos)
	state.Changes(balancerTable, r, &c.seen.balancers)
}

func follow[T any](r state.Reader, t *state.Table[T], f *state.Follower[T], changed func(old, now *T)) {
	for old, now := range state.Changes(t, r, f) {
		changed(old, now)
	}
}

// each returns a function that calls f with those of its arguments that are not nil.
func each[T any](f func(*T)) func(old, now *T) {
	return func(old, now *T) {
		if old != nil {
			f(old)
		}
		if now != nil {
			f(now)
		}
	}
}

// cacheUpdate is one call of Advance. Its lists have the networks and groups to read again at the end.
type cacheUpdate struct {
	*ViewCache
	r              state.Reader
	staleNetworks  []structs.NetworkID
	routedNetworks []structs.NetworkID // whose routers are stale, too
	staleGroups    []structs.SecurityGroupID
}

func (u *cacheUpdate) port(old, now *Port) {
	if old != nil && now != nil && onlyStatusDiffers(old, now) {
		u.floatingIPsOf(now) // their generations follow the port's log index
		return
	}
	each(func(p *Port) {
		if p.floods() || p.ownService() || p.DeviceOwner == OwnerRouterInterface {
			u.staleNetworks = append(u.staleNetworks, p.NetworkID)
		}
		if p.router() {
			u.staleRouter(structs.RouterID(p.DeviceID))
		}
		u.ownPort(p, cmp.Or(old, p))
		u.floatingIPsOf(p)
		if old == nil || now == nil || !slices.Equal(old.FixedIPs, now.FixedIPs) || old.router() != now.router() {
			for _, ip := range p.FixedIPs {
				u.balancersIn(ip.SubnetID)
			}
		}
	})(old, now)
	if old != nil && now != nil && old.NetworkID != now.NetworkID { // only after a restore
		u.peer(old, nil)
		u.peer(nil, now)
	} else {
		u.peer(old, now)
	}
	u.members(old, now)
}

// onlyStatusDiffers reports whether a port has a new status, and is the same in all that views show. It is
// false for the ports of routers.
func onlyStatusDiffers(old, now *Port) bool {
	if old.Status == now.Status || now.router() {
		return false
	}
	same := *now
	same.Meta, same.Resource, same.Status, same.Binding.Wired = old.Meta, old.Resource, old.Status, old.Binding.Wired
	return old.ProjectID == now.ProjectID && reflect.DeepEqual(old, &same)
}

// ownPort notifies the hosts that p is bound to. known is the port as their cursors may have it.
func (u *cacheUpdate) ownPort(p, known *Port) {
	notify := func(b *Binding) {
		for _, c := range u.hosts[b.HostID] {
			if c.request.wants(p) {
				c.portChanged(known)
			}
		}
	}
	notify(&p.Binding)
	for i := range p.Others {
		notify(&p.Others[i])
	}
}

// balancer notifies the host of a balancer, which may be deleted.
func (u *cacheUpdate) balancer(b *Balancer) {
	if p := GetPort(u.r, b.PortID); p != nil {
		u.ownPort(p, p)
	}
}

// balancersIn notifies the hosts of the balancers whose members depend on the addresses in a subnet.
func (u *cacheUpdate) balancersIn(id structs.SubnetID) {
	for b := range balancerTable.Scan(u.r, "subnet", string(id)) {
		u.balancer(b)
	}
}

// floatingIPsOf notifies the hosts that may translate a floating IP of the port.
func (u *cacheUpdate) floatingIPsOf(p *Port) {
	if len(u.routers) == 0 {
		return
	}
	for f := range PortFloatingIPs(u.r, p.ID) {
		if v := GetRouter(u.r, f.RouterID); v != nil {
			for _, c := range slices.Concat(u.hosts[p.Binding.HostID], u.hosts[v.GatewayHostID]) {
				c.routerChanged(v.ID)
			}
		}
	}
}

func (u *cacheUpdate) peer(old, now *Port) {
	n := u.networks[cmp.Or(now, old).NetworkID]
	if n == nil || !n.loaded {
		return
	}
	if changed, replaced := n.replace(old, peerOf(u.r, now)); changed {
		n.cursors.peersChanged(replaced) // a port that has moved must be reachable again soon
	}
}

func (u *cacheUpdate) members(old, now *Port) {
	updated := old != nil && now != nil
	if updated && slices.Equal(old.Groups, now.Groups) && slices.Equal(old.FixedIPs, now.FixedIPs) &&
		slices.Equal(old.AddressPairs, now.AddressPairs) {
		return
	}
	for i, p := range []*Port{old, now} {
		if p == nil {
			continue
		}
		for _, id := range p.Groups {
			if g := u.groups[id]; g != nil && g.loaded {
				g.edit(p.appendSources(nil), i == 1)
				g.cursors.peersChanged(updated)
			}
		}
	}
}

func (u *cacheUpdate) network(id structs.NetworkID) {
	u.staleNetworks, u.routedNetworks = append(u.staleNetworks, id), append(u.routedNetworks, id)
}

func (u *cacheUpdate) group(id structs.SecurityGroupID) { u.staleGroups = append(u.staleGroups, id) }

func (u *cacheUpdate) router(v *Router) {
	u.staleRouter(v.ID)
	for _, c := range u.hosts[v.GatewayHostID] {
		c.partsChanged()
	}
}

func (u *cacheUpdate) staleRouter(id structs.RouterID) {
	for c := range u.routers[id] { // order-free: cursors are independent
		c.routerChanged(id)
	}
}

func (u *cacheUpdate) floatingIP(f *FloatingIP) {
	u.staleRouter(f.RouterID)
	if p := GetPort(u.r, f.PortID); p != nil {
		u.ownPort(p, p)
	}
}

// agent follows a host that has another tunnel address, or can carry other networks.
func (u *cacheUpdate) agent(host structs.HostID) {
	for _, c := range u.hosts[host] {
		for i := range c.routers {
			c.routerChanged(c.routers[i].id)
		}
	}
	for v := range routerTable.Scan(u.r, "gateway_host", string(host)) {
		u.staleRouter(v.ID)
	}
	for p := range HostPorts(u.r, host) {
		u.peer(p, p)
		u.floatingIPsOf(p)
	}
}

func (u *cacheUpdate) finish() {
	for _, id := range distinct(u.staleNetworks) {
		if n := u.networks[id]; n != nil && n.read(u.r, id) {
			n.cursors.partsChanged()
		}
	}
	for _, id := range distinct(u.staleGroups) {
		if g := u.groups[id]; g != nil && g.read(u.r, id) {
			g.cursors.partsChanged()
		}
	}
	if len(u.routers) == 0 {
		return
	}
	for _, id := range distinct(u.routedNetworks) { // also for hosts that cannot carry the network
		for p := range portTable.Scan(u.r, "router", string(id)) {
			u.staleRouter(structs.RouterID(p.DeviceID))
		}
	}
}

// distinct sorts a list in place and removes repetitions.
func distinct[T cmp.Ordered](list []T) []T {
	slices.Sort(list)
	return slices.Compact(list)
}

func (s cursorSet) partsChanged() {
	for c := range s { // order-free: cursors are independent
		c.partsChanged()
	}
}

func (s cursorSet) peersChanged(urgent bool) {
	for c := range s { // order-free: cursors are independent
		if !c.request.NoPeers && (urgent || !c.newPeers) {
			c.newPeers = true
			c.notify(urgent)
		}
	}
}

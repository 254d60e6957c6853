package networks

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostViewChange turns one view of a host into the next one.
type HostViewChange struct {
	Index uint64 `codec:"i"`
	// Networks, Groups and Routers are new, or replace those with the same id.
	Networks []HostNetwork `codec:"n,omitempty"`
	Groups   []HostGroup   `codec:"g,omitempty"`
	Routers  []HostRouter  `codec:"r,omitempty"`

	RemovedNetworks []structs.NetworkID       `codec:"xn,omitempty"`
	RemovedGroups   []structs.SecurityGroupID `codec:"xg,omitempty"`
	RemovedRouters  []structs.RouterID        `codec:"xr,omitempty"`

	// NetworkEdits and GroupEdits name only the ports, rules and members that differ, so their size
	// does not depend on that of the network or group.
	NetworkEdits []NetworkEdit `codec:"en,omitempty"`
	GroupEdits   []GroupEdit   `codec:"eg,omitempty"`
}

// NetworkEdit changes the ports of a network.
type NetworkEdit struct {
	ID     structs.NetworkID `codec:"id"`
	Ports  Edit[HostPort]    `codec:"p"`
	Remote Edit[RemotePort]  `codec:"r"`
	Peers  Edit[netip.Addr]  `codec:"h"`
}

// GroupEdit changes the rules or the members of a security group.
type GroupEdit struct {
	ID       structs.SecurityGroupID `codec:"id"`
	NewRules bool                    `codec:"nr,omitempty"` // Rules replaces those of the group
	Rules    []SecurityGroupRule     `codec:"r,omitempty"`
	Members  Edit[netip.Prefix]      `codec:"m"`
}

// Empty reports whether the two views have the same content.
func (c *HostViewChange) Empty() bool {
	return len(c.Networks)+len(c.Groups)+len(c.Routers)+len(c.NetworkEdits)+len(c.GroupEdits)+
		len(c.RemovedNetworks)+len(c.RemovedGroups)+len(c.RemovedRouters) == 0
}

// ChangeTo returns the change that turns v into next.
func (v *HostView) ChangeTo(next *HostView) *HostViewChange {
	c := v.replacements(next)
	for i := range next.Networks {
		n := &next.Networks[i]
		if old := v.Network(n.ID); old != nil && old.sameSettings(n) {
			e := NetworkEdit{n.ID, portOrder.edit(old.Ports, n.Ports), remoteOrder.edit(old.Remote, n.Remote),
				peerOrder.edit(old.Peers, n.Peers)}
			if !e.Ports.empty() || !e.Remote.empty() || !e.Peers.empty() {
				c.NetworkEdits = append(c.NetworkEdits, e)
			}
		}
	}
	for i := range next.Groups {
		g := &next.Groups[i]
		if old := v.Group(g.ID); old != nil && old.sameSettings(g) {
			e := GroupEdit{ID: g.ID, Members: memberOrder.edit(old.Members, g.Members)}
			if !reflect.DeepEqual(old.Rules, g.Rules) {
				e.NewRules, e.Rules = true, g.Rules
			}
			if e.NewRules || !e.Members.empty() {
				c.GroupEdits = append(c.GroupEdits, e)
			}
		}
	}
	return c
}

// replacements returns a change with the networks, groups and routers that are new, removed, or have
// other settings.
func (v *HostView) replacements(next *HostView) *HostViewChange {
	c := &HostViewChange{Index: next.Index}
	c.Networks, c.RemovedNetworks = difference(v.Networks, next.Networks, HostNetwork.key, (*HostNetwork).sameSettings)
	c.Groups, c.RemovedGroups = difference(v.Groups, next.Groups, HostGroup.key, (*HostGroup).sameSettings)
	c.Routers, c.RemovedRouters = difference(v.Routers, next.Routers, HostRouter.key, deepEqual)
	return c
}

// Apply returns the view after the change. It does not change v, and shares unchanged lists with it.
func (v *HostView) Apply(c *HostViewChange) *HostView {
	next := &HostView{Index: c.Index,
		Networks: merge(v.Networks, c.Networks, c.RemovedNetworks, HostNetwork.key),
		Groups:   merge(v.Groups, c.Groups, c.RemovedGroups, HostGroup.key),
		Routers:  merge(v.Routers, c.Routers, c.RemovedRouters, HostRouter.key)}
	for _, e := range c.NetworkEdits {
		if n := next.Network(e.ID); n != nil {
			n.Ports, n.Remote = portOrder.apply(n.Ports, e.Ports), remoteOrder.apply(n.Remote, e.Remote)
			n.Peers = peerOrder.apply(n.Peers, e.Peers)
		}
	}
	for _, e := range c.GroupEdits {
		if g := next.Group(e.ID); g != nil {
			g.Members = memberOrder.apply(g.Members, e.Members)
			if e.NewRules {
				g.Rules = e.Rules
			}
		}
	}
	return next
}

// Copy returns a view in which the fields of networks, groups and routers can be assigned without
// changing v. The lists in these fields are still shared.
func (v *HostView) Copy() *HostView {
	return &HostView{v.Index, slices.Clone(v.Networks), slices.Clone(v.Groups), slices.Clone(v.Routers)}
}

// Network returns a network of the view, or nil.
func (v *HostView) Network(id structs.NetworkID) *HostNetwork {
	return find(v.Networks, id, HostNetwork.key)
}

// Group returns a security group of the view, or nil.
func (v *HostView) Group(id structs.SecurityGroupID) *HostGroup {
	return find(v.Groups, id, HostGroup.key)
}

// Router returns a router of the view, or nil.
func (v *HostView) Router(id structs.RouterID) *HostRouter {
	return find(v.Routers, id, HostRouter.key)
}

func (n HostNetwork) key() structs.NetworkID     { return n.ID }
func (g HostGroup) key() structs.SecurityGroupID { return g.ID }
func (r HostRouter) key() structs.RouterID       { return r.ID }

// sameSettings reports whether a NetworkEdit can turn n into o.
func (n *HostNetwork) sameSettings(o *HostNetwork) bool {
	edited := *n
	edited.Ports, edited.Remote, edited.Peers = o.Ports, o.Remote, o.Peers
	return deepEqual(&edited, o)
}

// sameSettings reports whether a GroupEdit can turn g into o.
func (g *HostGroup) sameSettings(o *HostGroup) bool {
	return g.Name == o.Name && g.Stateless == o.Stateless
}

func deepEqual[T any](a, b *T) bool { return reflect.DeepEqual(a, b) }

// find returns the element with a key from a list that is sorted by key, or nil.
func find[T any, K ~string](list []T, k K, key func(T) K) *T {
	if i, found := slices.BinarySearchFunc(list, k, func(v T, k K) int { return cmp.Compare(key(v), k) }); found {
		return &list[i]
	}
	return nil
}

// difference returns the elements of next that are new or not the same as in old, and the keys of
// old that next lacks. Both lists are sorted by key.
func difference[T any, K ~string](old, next []T, key func(T) K, same func(a, b *T) bool) (changed []T, gone []K) {
	for i := range next {
		if before := find(old, key(next[i]), key); before == nil || !same(before, &next[i]) {
			changed = append(changed, next[i])
		}
	}
	for _, v := range old {
		if find(next, key(v), key) == nil {
			gone = append(gone, key(v))
		}
	}
	return changed, gone
}

// merge is the reverse of difference.
func merge[T any, K ~string](old, changed []T, gone []K, key func(T) K) []T {
	next := slices.Clone(changed)
	for _, v := range old {
		if find(changed, key(v), key) == nil && !slices.Contains(gone, key(v)) {
			next = append(next, v)
		}
	}
	slices.SortFunc(next, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
	return next
}

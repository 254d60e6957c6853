package networks

import (
	"net/netip"
	"slices"
	"sort"
	"strings"
)

// Edit is the difference between two sorted lists. An element that has changed is in both fields.
type Edit[T any] struct {
	Removed []T `codec:"x,omitempty"`
	Added   []T `codec:"a,omitempty"`
}

func (e *Edit[T]) empty() bool { return len(e.Removed)+len(e.Added) == 0 }

// order describes a kind of sorted list.
type order[T any] struct {
	compare func(a, b *T) int
	equal   func(a, b *T) bool
}

// Orders of the lists in a view.
var (
	portOrder   = order[HostPort]{func(a, b *HostPort) int { return strings.Compare(a.MAC, b.MAC) }, samePort}
	remoteOrder = order[RemotePort]{func(a, b *RemotePort) int { return strings.Compare(a.MAC, b.MAC) }, sameRemote}
	peerOrder   = order[netip.Addr]{func(a, b *netip.Addr) int { return a.Compare(*b) }, sameValue[netip.Addr]}
	memberOrder = order[netip.Prefix]{func(a, b *netip.Prefix) int { return comparePrefixes(*a, *b) },
		sameValue[netip.Prefix]}
)

func sameValue[T comparable](a, b *T) bool { return *a == *b }

func samePointee[T comparable](a, b *T) bool { return a == b || a != nil && b != nil && *a == *b }

// samePort and sameRemote run for every port of a changed network, so they avoid reflection.
func samePort(a, b *HostPort) bool {
	return a.ID == b.ID && a.ProjectID == b.ProjectID && a.InstanceID == b.InstanceID && a.MAC == b.MAC &&
		a.Generation == b.Generation && a.AdminDown == b.AdminDown && a.NoSecurity == b.NoSecurity &&
		a.Inactive == b.Inactive && a.Hostname == b.Hostname && a.Order == b.Order && a.Tag == b.Tag &&
		slices.Equal(a.FixedIPs, b.FixedIPs) && slices.Equal(a.AddressPairs, b.AddressPairs) &&
		slices.Equal(a.Groups, b.Groups) && slices.Equal(a.DHCPOptions, b.DHCPOptions) &&
		slices.Equal(a.FloatingIPs, b.FloatingIPs) && a.Member.equal(b.Member) && samePointee(a.Limits, b.Limits) &&
		a.Trunk == b.Trunk && samePointee(a.Parent, b.Parent) &&
		(a.Balancer == b.Balancer || deepEqual(a.Balancer, b.Balancer))
}

func sameRemote(a, b *RemotePort) bool {
	return a.ID == b.ID && a.MAC == b.MAC && a.Tunnel == b.Tunnel && a.Hostname == b.Hostname &&
		a.ProjectID == b.ProjectID && a.Group == b.Group && a.Rank == b.Rank && slices.Equal(a.Addresses, b.Addresses)
}

// edit returns the edit that turns old into next.
func (o order[T]) edit(old, next []T) (e Edit[T]) {
	if len(old) == len(next) && len(old) > 0 && &old[0] == &next[0] {
		return e // views share the lists that did not change
	}
	for len(old) > 0 && len(next) > 0 {
		switch {
		case o.equal(&old[0], &next[0]):
			old, next = old[1:], next[1:]
		case o.compare(&old[0], &next[0]) <= 0:
			e.Removed, old = append(e.Removed, old[0]), old[1:]
		default:
			e.Added, next = append(e.Added, next[0]), next[1:]
		}
	}
	return Edit[T]{append(e.Removed, old...), append(e.Added, next...)}
}

// apply returns a list after an edit. It does not change the list.
func (o order[T]) apply(list []T, e Edit[T]) []T {
	if e.empty() {
		return list
	}
	list = append(make([]T, 0, len(list)+len(e.Added)), list...)
	for i := range e.Removed {
		list = o.remove(list, &e.Removed[i])
	}
	for i := range e.Added {
		list = o.insert(list, &e.Added[i])
	}
	return list
}

func (o order[T]) search(list []T, v *T) (i int, found bool) {
	return sort.Find(len(list), func(i int) int { return o.compare(v, &list[i]) })
}

// insert adds an element in place.
func (o order[T]) insert(list []T, v *T) []T {
	i, _ := o.search(list, v)
	return slices.Insert(list, i, *v)
}

// remove removes one element that sorts like v, in place. An empty result is nil.
func (o order[T]) remove(list []T, v *T) []T {
	if i, found := o.search(list, v); found {
		list = slices.Delete(list, i, i+1)
	}
	if len(list) == 0 {
		return nil
	}
	return list
}

package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// routeProtocol marks the routes of the agent. Nothing else has registered the number.
const routeProtocol = 75

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	a, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), bits)
}

// syncRoutes makes the routes and policies of a namespace those of the plan.
func syncRoutes(in *space, n *namespace) error {
	devices, err := in.links()
	if err != nil {
		return err
	}
	for _, family := range families() {
		err = errors.Join(err, syncFamilyRoutes(in, n, devices, family), syncPolicies(in, n, family))
	}
	return err
}

func syncFamilyRoutes(in *space, n *namespace, devices map[string]netlink.Link, family int) error {
	old, err := in.RouteListFiltered(family, &netlink.Route{Protocol: routeProtocol, Table: unix.RT_TABLE_UNSPEC},
		netlink.RT_FILTER_PROTOCOL|netlink.RT_FILTER_TABLE)
	if err != nil {
		return fmt.Errorf("read routes: %w", err)
	}
	names := map[int]string{}
	for name, l := range devices { // order-free
		names[l.Attrs().Index] = name
	}
	var want []route
	for _, r := range n.routes {
		l, to := devices[r.device], r.destination.Addr()
		if l != nil && supports(l, to) && to.Is4() == (family == netlink.FAMILY_V4) {
			want = append(want, r)
		}
	}
	for i := range old {
		via, _ := netip.AddrFromSlice(old[i].Gw)
		known := route{prefixOf(old[i].Dst), via.Unmap(), names[old[i].LinkIndex], old[i].Table}
		if !known.destination.IsValid() {
			known.destination = everyIPv4
			if family == netlink.FAMILY_V6 {
				known.destination = everyIPv6
			}
		}
		if at := slices.Index(want, known); at >= 0 {
			want = slices.Delete(want, at, at+1)
			continue
		}
		if err := in.RouteDel(&old[i]); err != nil && !isGone(err) {
			return fmt.Errorf("remove route to %s: %w", known.destination, err)
		}
	}
	for _, r := range want {
		added := &netlink.Route{LinkIndex: devices[r.device].Attrs().Index, Dst: ipNet(r.destination), Table: r.table,
			Protocol: routeProtocol, Scope: netlink.SCOPE_LINK, Family: family}
		if r.via.IsValid() {
			added.Scope, added.Gw, added.Flags = netlink.SCOPE_UNIVERSE, r.via.AsSlice(), int(netlink.FLAG_ONLINK)
		}
		if failure := in.RouteReplace(added); failure != nil {
			err = errors.Join(err, fmt.Errorf("add route to %s by %s: %w", r.destination, r.device, failure))
		}
	}
	return err
}

// syncPolicies replaces the policies with the agent's priorities.
func syncPolicies(in *space, n *namespace, family int) error {
	old, err := in.RuleList(family)
	if err != nil {
		return fmt.Errorf("read routing policies: %w", err)
	}
	var want []policy
	for _, p := range n.policies {
		if p.isIPv6() == (family == netlink.FAMILY_V6) {
			want = append(want, p)
		}
	}
	for i := range old {
		r := &old[i]
		known := policy{r.Priority, prefixOf(r.Src), prefixOf(r.Dst), r.IifName, r.Table, family == netlink.FAMILY_V6,
			r.Mark}
		if at := slices.Index(want, known); at >= 0 {
			want = slices.Delete(want, at, at+1)
			continue
		}
		if r.Priority < metadataPriority || r.Priority > externalPriority {
			continue // the kernel's own
		}
		if err := in.RuleDel(r); err != nil && !isGone(err) {
			return fmt.Errorf("remove routing policy %v: %w", r, err)
		}
	}
	for _, p := range want {
		r := netlink.NewRule()
		r.Family, r.Priority, r.Table, r.IifName, r.Mark = family, p.priority, p.table, p.incoming, p.mark
		if p.from.IsValid() {
			r.Src = ipNet(p.from)
		}
		if p.to.IsValid() {
			r.Dst = ipNet(p.to)
		}
		if err := in.RuleAdd(r); err != nil {
			return fmt.Errorf("add routing policy %v: %w", r, err)
		}
	}
	return nil
}

func (p *policy) isIPv6() bool { return p.ipv6 || p.from.Addr().Is6() || p.to.Addr().Is6() }

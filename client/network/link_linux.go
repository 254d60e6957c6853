package network

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func (d *dataplane) namespacePath(name string) string { return filepath.Join(d.cfg.NamespaceDir, name) }

// makeNamespace changes a namespace from old to n. If old is nil, it compares n with the kernel.
func (d *dataplane) makeNamespace(old, n *namespace) error {
	if reflect.DeepEqual(old, n) {
		return nil
	}
	path := d.namespacePath(n.name)
	if old == nil && !isNamespace(path) {
		// A balancer's process may still run in a namespace that another program has unmounted.
		if err := cmp.Or(d.removeBalancer(n.name), makeNamespace(path)); err != nil {
			return err
		}
	}
	in, err := openSpace(path)
	if err != nil {
		return err
	}
	defer in.close()
	if old == nil {
		loopback := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}
		if err := errors.Join(in.sysctls(n.parameters()), in.LinkSetUp(loopback)); err != nil {
			return err
		}
	}
	if n.forwards && (old == nil || !reflect.DeepEqual(old.nat, n.nat)) {
		if err := errors.Join(d.changeNAT(in, n.name, &n.nat), cutTranslations(in.ns, &n.nat)); err != nil {
			return err
		}
	}
	changed, err := d.makeLinks(in, old, n)
	if changed || old == nil || !slices.Equal(old.routes, n.routes) || !slices.Equal(old.policies, n.policies) {
		err = errors.Join(err, syncRoutes(in, n))
	}
	return err
}

// makeLinks changes the links of a namespace from those of old, which may be nil, to those of n. It
// reports whether it changed a device, which can remove routes. A link that fails does not hold up
// the others.
func (d *dataplane) makeLinks(in *space, old, n *namespace) (changed bool, err error) {
	known := map[string]*link{}
	if old != nil {
		for i := range old.links {
			known[old.links[i].device] = &old.links[i]
		}
	}
	for i := range n.links {
		l, before := &n.links[i], known[n.links[i].device]
		var failure error
		if !l.sameDevice(before) {
			changed, failure = true, d.makeLink(in, l, n.name)
		} else if !maps.Equal(before.neighbours, l.neighbours) {
			var inner netlink.Link
			if inner, failure = in.LinkByName(l.device); failure == nil {
				failure = changeNeighbours(in, inner, before.neighbours, l.neighbours)
			}
		}
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", l.device, failure))
		}
	}
	return changed, err
}

// parameters returns the kernel parameters of a namespace. Other hosts have the same addresses, so
// the kernel must not look for duplicates.
func (n *namespace) parameters() map[string]int {
	forward := 0
	if n.forwards {
		forward = 1
	}
	values := map[string]int{"ipv4/ip_forward": forward, "ipv6/conf/all/forwarding": forward}
	for _, which := range []string{"all", "default"} {
		for name, value := range map[string]int{"ipv4/conf/%s/rp_filter": 0, "ipv4/conf/%s/send_redirects": 0,
			"ipv4/conf/%s/accept_redirects": 0, "ipv4/conf/%s/arp_ignore": 1, "ipv4/conf/%s/arp_announce": 2,
			"ipv4/conf/%s/arp_notify": 1, "ipv6/conf/%s/ndisc_notify": 1, "ipv6/conf/%s/accept_ra": 0,
			"ipv6/conf/%s/accept_redirects": 0, "ipv6/conf/%s/accept_dad": 0, "ipv6/conf/%s/addr_gen_mode": 1,
			"ipv6/conf/%s/disable_ipv6": 0, "ipv4/conf/%s/promote_secondaries": 1,
			"ipv6/conf/%s/dad_transmits": 0} {
			values[strings.Replace(name, "%s", which, 1)] = value
		}
	}
	if n.balancer != nil {
		values["ipv4/ip_unprivileged_port_start"] = 0 // HAProxy is not root
		values["ipv4/tcp_tw_reuse"] = 1               // all connections to a member come from one address
	}
	return values
}

// makeLink connects a namespace to a bridge. l must have all its neighbours.
func (d *dataplane) makeLink(in *space, l *link, namespace string) error {
	inner, err := d.makeVeth(in, l, namespace)
	if err != nil {
		return err
	}
	if inner.Attrs().HardwareAddr.String() != l.mac {
		if err := in.LinkSetHardwareAddr(inner, macBytes(l.mac)); err != nil {
			return err
		}
	}
	outer := d.devices[l.device]
	inner.Attrs().MTU = l.mtu
	err = errors.Join(d.setMTU(outer, l.mtu), in.LinkSetMTU(inner, l.mtu), d.join(outer, l.bridge, portFlags{}),
		syncAddresses(in, inner, l), in.LinkSetUp(inner))
	if !l.balances {
		err = errors.Join(err, d.host.LinkSetUp(outer))
	}
	if l.table != 0 || l.balances {
		err = errors.Join(err, d.host.shape(outer, l.bandwidth.ingress, l.mtu),
			in.shape(inner, l.bandwidth.egress, l.mtu))
	}
	if err != nil {
		return err
	}
	if frames := l.announcements(); len(frames) > 0 {
		a := &announcement{namespace: namespace, index: inner.Attrs().Index, frames: frames}
		if wasDown := inner.Attrs().Flags&net.FlagUp == 0; wasDown || d.announcements[l.device] != nil {
			a.repeats = announceRepeats
		}
		d.announcements[l.device] = a
	}
	return syncNeighbours(in, inner, l.neighbours)
}

// makeVeth makes the pair of devices for a link, and returns the one in the namespace. It replaces a
// pair that leads to another namespace or bridge.
func (d *dataplane) makeVeth(in *space, l *link, namespace string) (netlink.Link, error) {
	bridge := d.devices[l.bridge]
	if bridge == nil {
		return nil, fmt.Errorf("bridge %s does not exist", l.bridge)
	}
	if outer := d.devices[l.device]; outer != nil {
		if inner, err := in.LinkByName(l.device); err == nil && outer.Attrs().MasterIndex == bridge.Attrs().Index {
			return inner, nil
		}
		if err := d.removeDevice(outer); err != nil {
			return nil, err
		}
	}
	made := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: l.device, MTU: l.mtu}, PeerName: l.device,
		PeerNamespace: netlink.NsFd(int(in.ns)), PeerHardwareAddr: macBytes(l.mac), PeerMTU: uint32(l.mtu)}
	if err := d.add(made, namespace); err != nil {
		return nil, err
	}
	return in.LinkByName(l.device)
}

// syncAddresses makes the addresses of a device those of the plan.
func syncAddresses(in *space, l netlink.Link, plan *link) error {
	old, err := dump(func() ([]netlink.Addr, error) { return in.AddrList(l, netlink.FAMILY_ALL) })
	if err != nil {
		return err
	}
	want := slices.DeleteFunc(slices.Clone(plan.addresses), func(p netip.Prefix) bool {
		return !supports(l, p.Addr())
	})
	var gone []netlink.Addr
	for _, a := range old {
		if i := slices.Index(want, prefixOf(a.IPNet)); i >= 0 {
			want = slices.Delete(want, i, i+1)
		} else {
			gone = append(gone, a)
		}
	}
	for _, p := range want {
		a := &netlink.Addr{IPNet: ipNet(p), Flags: unix.IFA_F_NODAD}
		if plan.table != 0 && !p.Addr().IsLinkLocalUnicast() {
			a.Flags |= unix.IFA_F_NOPREFIXROUTE
		}
		if err := in.AddrAdd(l, a); err != nil {
			return fmt.Errorf("add address %s: %w", p, err)
		}
	}
	for i := range gone {
		if err := in.AddrDel(l, &gone[i]); err != nil && !isGone(err) {
			return fmt.Errorf("remove address %s: %w", gone[i].IPNet, err)
		}
	}
	return nil
}

// removeNamespaces removes the namespaces that the plan no longer has.
func (d *dataplane) removeNamespaces(p *plan) error {
	entries, err := os.ReadDir(d.cfg.NamespaceDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		name := e.Name()
		own := slices.ContainsFunc([]string{serviceNamespace, routerNamespace, balancerNamespace},
			func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if !own || p.namespace(name) != nil {
			continue
		}
		if err := d.removeBalancer(name); err != nil {
			errs = append(errs, err)
			continue // the namespace leads the next attempt to the process
		}
		delete(d.translations, name)
		errs = append(errs, removeNamespace(d.namespacePath(name)))
	}
	return errors.Join(errs...)
}

// removeServices closes the services of networks that have no ports here any more.
func (d *dataplane) removeServices(p *plan) error {
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(d.served)) {
		if p.namespace(serviceNamespace+string(id)) == nil {
			errs = append(errs, d.cfg.Services.Remove(id))
			delete(d.served, id)
		}
	}
	return errors.Join(errs...)
}

// serve passes the networks that changed since old, which may be nil, to their services.
func (d *dataplane) serve(old, p *plan, failed failures) {
	if d.cfg.Services == nil {
		return
	}
	for i := range p.segments {
		s, id := &p.segments[i], p.segments[i].network.ID
		name := serviceNamespace + string(id)
		if p.namespace(name) == nil || failed[name] != nil || reflect.DeepEqual(old.segment(id), s) {
			continue
		}
		d.served[id] = true
		failed.add(name, d.cfg.Services.Update(d.namespacePath(name), deviceName(servicePrefix, id),
			p.view.Network(id), s.routers))
	}
}

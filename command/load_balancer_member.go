package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
)

func init() {
	register(func() *definition {
		return balancerResource.command(definition{name: "add", usage: "[options] ID|NAME INSTANCE|ADDRESS...",
			synopsis: "Add instances to a load balancer", output: true, min: 2, max: -1,
			prose: "Makes instances members behind all ports of a load balancer. They get the port that its other " +
				"members have. An instance that is a member already stays as it is."}, changeMembers(addMembers))
	})
	register(func() *definition {
		return balancerResource.command(definition{name: "remove", usage: "[options] ID|NAME INSTANCE|ADDRESS...",
			synopsis: "Take instances out of a load balancer", output: true, min: 2, max: -1,
			prose: "Takes members out of a load balancer, by their names or addresses. Their connections go on, and " +
				"they get no new ones."}, changeMembers(removeMembers))
	})
}

func changeMembers(change func(context.Context, *request, *balancerTree) error) func(context.Context, *request) error {
	return func(ctx context.Context, q *request) error {
		return q.each(ctx, balancerResource, q.args[:1], func(item record) error {
			tree, err := q.balancerTree(ctx, item.text("id"))
			if err != nil {
				return err
			}
			if err := change(ctx, q, tree); err != nil {
				return err
			}
			if err := q.awaitBalancer(ctx, tree.ID); err != nil {
				return err
			}
			return q.printBalancer(ctx, tree.ID)
		})
	}
}

// foundMember is an instance or an address that is to be a member.
type foundMember struct {
	name    string
	address netip.Addr
	network string // of the instance's port
}

// findMembers returns the address of each instance, on the preferred network if it has one there.
func (q *request) findMembers(ctx context.Context, asked []string, network string, ipv4 bool) ([]foundMember, error) {
	var all []foundMember
	for _, name := range asked {
		m, err := q.findMember(ctx, name, network, ipv4)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(all, func(o foundMember) bool { return o.address == m.address }) {
			all = append(all, m)
		}
	}
	return all, nil
}

func (q *request) findMember(ctx context.Context, asked, network string, ipv4 bool) (found foundMember, _ error) {
	if address, err := netip.ParseAddr(asked); err == nil {
		return foundMember{address: address}, nil
	}
	server, err := q.instance(ctx, asked)
	if err != nil {
		return found, err
	}
	n, err := q.network()
	if err != nil {
		return found, err
	}
	own, err := n.ports(ctx, ports.ListOpts{DeviceID: server.ID})
	if err != nil {
		return found, err
	}
	// A port sorts its addresses as text. The instance begins with the one that its guest gets by DHCP.
	listed := addressesOf(server.Addresses, "fixed")
	position := func(ip ports.IP) int {
		return slices.IndexFunc(listed, func(entry string) bool { return strings.HasSuffix(entry, "="+ip.IPAddress) })
	}
	best := 0
	for _, p := range own {
		slices.SortStableFunc(p.FixedIPs, func(a, b ports.IP) int { return position(a) - position(b) })
		for _, ip := range p.FixedIPs {
			address, _ := netip.ParseAddr(ip.IPAddress) // the API has checked it
			if fit := 1 + pick(p.NetworkID == network, 1, 0) + pick(address.Is4() == ipv4, 2, 0); fit > best {
				found, best = foundMember{server.Name, address, p.NetworkID}, fit
			}
		}
	}
	if best == 0 {
		return found, fmt.Errorf("instance %s has no address", printable(server.Name))
	}
	return found, nil
}

func memberFields(members []foundMember, port int) []object {
	all := []object{}
	for _, m := range members {
		all = append(all, object{"name": m.name, "address": m.address, "protocol_port": port})
	}
	return all
}

func addMembers(ctx context.Context, q *request, tree *balancerTree) error {
	vip, _ := netip.ParseAddr(tree.Address) // the API has checked it
	asked, err := q.findMembers(ctx, q.args[1:], tree.NetworkID, vip.Is4())
	if err != nil {
		return err
	}
	done := map[string]bool{}
	for _, l := range tree.Listeners {
		for _, p := range l.Pools {
			port := l.Port
			_, _ = fmt.Sscanf(p.Description, memberPortFormat, &port) // a pool of another client has none
			if len(p.Members) > 0 {
				port = int(p.Members[0].Port)
			}
			missing := slices.DeleteFunc(slices.Clone(asked), func(m foundMember) bool {
				return slices.ContainsFunc(p.Members, func(o memberView) bool { return o.Address == m.address })
			})
			if !done[p.ID] && len(missing) > 0 {
				err = q.in.call(ctx, http.MethodPut, "lbaas/pools/"+p.ID+"/members?additive_only=true",
					object{"members": memberFields(missing, port)}, nil)
			}
			if err != nil {
				return err
			}
			done[p.ID] = true
		}
	}
	if len(done) == 0 {
		return errors.New("the load balancer has no listener with a pool")
	}
	return nil
}

// removeMembers finds all members before it removes one. It needs no instance, which may be deleted already.
func removeMembers(ctx context.Context, q *request, tree *balancerTree) error {
	var paths []string
	for _, asked := range q.args[1:] {
		found := tree.memberPaths(func(m memberView) bool { return m.Name == asked || m.Address.String() == asked })
		if len(found) == 0 {
			vip, _ := netip.ParseAddr(tree.Address)
			own, _ := q.findMember(ctx, asked, tree.NetworkID, vip.Is4()) // without an address it matches no member
			found = tree.memberPaths(func(m memberView) bool { return m.Address == own.address })
		}
		if len(found) == 0 {
			return fmt.Errorf("the load balancer has no member %q; `kilonova load-balancer status` lists them", asked)
		}
		paths = append(paths, found...)
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		if err := q.in.call(ctx, http.MethodDelete, path, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

func (t *balancerTree) memberPaths(matches func(memberView) bool) (paths []string) {
	for _, l := range t.Listeners {
		for _, p := range l.Pools {
			for _, m := range p.Members {
				if matches(m) {
					paths = append(paths, "lbaas/pools/"+p.ID+"/members/"+m.ID)
				}
			}
		}
	}
	return paths
}

package selftest

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
)

// ownRange is that of the test's networks. RFC 7526 has retired it, so no external network overlaps it.
const ownRange = "192.88.99.0/28"

type network struct {
	ID, Name     string
	MTU          int
	Type         string `json:"provider:network_type"`
	Physical     string `json:"provider:physical_network"`
	PortSecurity bool   `json:"port_security_enabled"`
	Default      bool   `json:"is_default"`

	own     bool
	subnets []subnet // of IPv4
}

type subnet struct {
	ID      string
	CIDR    netip.Prefix
	Gateway string `json:"gateway_ip"`
	DHCP    bool   `json:"enable_dhcp"`
}

// gatewayOf returns the gateway of the subnet with an address, or "".
func (n *network) gatewayOf(address string) string {
	parsed, _ := netip.ParseAddr(address) // no subnet contains the zero value
	for _, s := range n.subnets {
		if s.CIDR.Contains(parsed) {
			return s.Gateway
		}
	}
	return ""
}

type port struct {
	ID       string
	FixedIPs []struct {
		Address netip.Addr `json:"ip_address"`
	} `json:"fixed_ips"`
}

// address returns the port's IPv4 address, or "".
func (p *port) address() string {
	for _, ip := range p.FixedIPs {
		if ip.Address.Is4() {
			return ip.Address.String()
		}
	}
	return ""
}

type floatingIP struct {
	ID      string
	Address string `json:"floating_ip_address"`
}

// findNetworks returns the networks with IPv4 that match a query.
func (p *pair) findNetworks(ctx context.Context, query string) (found []network, _ error) {
	var all struct{ Networks []network }
	if err := p.Network.get(ctx, "networks?"+query, &all); err != nil {
		return nil, err
	}
	for _, n := range all.Networks {
		var answer struct{ Subnets []subnet }
		if err := p.Network.get(ctx, "subnets?ip_version=4&network_id="+n.ID, &answer); err != nil {
			return nil, err
		}
		n.subnets = answer.Subnets
		if len(n.subnets) > 0 {
			found = append(found, n)
		}
	}
	return found, nil
}

// isPhysical reports whether a network is on a physical one to which both hosts are connected.
func (p *pair) isPhysical(n network) bool {
	return n.Physical != "" && reaches(p.guests[0].home, n.Physical) && reaches(p.guests[1].home, n.Physical)
}

// switchesCarry reports whether hosts that have only virtual switches take ports of a network.
func (p *pair) switchesCarry(n network) bool {
	h := p.guests[0].home
	unfiltered := n.PortSecurity && lacks(h, "UpdateInterface")
	return p.isPhysical(n) && !unfiltered && (n.Type == "flat" || !IsBareMetal(h))
}

// chooseNetwork creates a network, unless one is named or the hosts cannot carry it.
func (p *pair) chooseNetwork(ctx context.Context) (n network, err error) {
	var found []network
	switch {
	case p.Network == nil:
		return n, skip("the cloud has no Network API")
	case p.NetworkID != "":
		found, err = p.findNetworks(ctx, "id="+p.NetworkID)
	case hasOnlySwitches(p.guests[0].home):
		// A network that is not shared may be a project's private VLAN.
		found, err = p.findNetworks(ctx, "shared=true")
		found = slices.DeleteFunc(found, func(n network) bool { return !p.switchesCarry(n) })
	default:
		return p.createNetwork(ctx)
	}
	if err != nil {
		return n, err
	}
	if len(found) == 0 {
		return n, skip("needs a network with IPv4 that the host can carry; name one with -network")
	}
	return found[0], nil
}

func (p *pair) createNetwork(ctx context.Context) (network, error) {
	n := network{own: true, subnets: make([]subnet, 1)}
	_, err := p.Network.create(ctx, "networks", "network", object{"name": p.name}, &n)
	if err != nil {
		return n, err
	}
	fields := object{"name": p.name, "network_id": n.ID, "ip_version": 4, "cidr": ownRange}
	_, err = p.Network.create(ctx, "subnets", "subnet", fields, &n.subnets[0])
	return n, err
}

// createPorts comes before the boot, so that each guest's user data can name the address of its peer.
func (p *pair) createPorts(ctx context.Context) (err error) {
	p.network, err = p.chooseNetwork(ctx)
	if err != nil {
		return err
	}
	for _, g := range p.guests {
		fields := object{"name": g.instanceName(), "network_id": p.network.ID}
		if p.network.PortSecurity {
			if err := g.createSecurityGroup(ctx); err != nil {
				return err
			}
			fields["security_groups"] = []string{g.groupID}
		}
		if _, err := p.Network.create(ctx, "ports", "port", fields, &g.port); err != nil {
			return err
		}
	}
	return nil
}

// createSecurityGroup lets only ICMP in: the image may have a well-known password.
func (g *guest) createSecurityGroup(ctx context.Context) (err error) {
	g.groupID, err = g.Network.create(ctx, "security-groups", "security_group", object{"name": g.instanceName()}, nil)
	if err == nil {
		_, err = g.allow(ctx, object{"protocol": "icmp"})
	}
	return err
}

func (g *guest) allow(ctx context.Context, rule object) (id string, _ error) {
	rule["security_group_id"], rule["direction"] = g.groupID, "ingress"
	return g.Network.create(ctx, "security-group-rules", "security_group_rule", rule, nil)
}

// createFloatingIPs makes a router, and reserves an address for each guest.
func (p *pair) createFloatingIPs(ctx context.Context) error {
	switch {
	case hasOnlySwitches(p.guests[0].home):
		return skip("the host has no routers")
	case !p.network.own:
		return skip("the test adds no router to the network of -network")
	}
	found, err := p.findNetworks(ctx, "router:external=true")
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return skip("the cloud has no external network with IPv4")
	}
	i := slices.IndexFunc(found, func(n network) bool { return n.Default })
	if i < 0 {
		i = max(0, slices.IndexFunc(found, p.isPhysical))
	}
	p.external = found[i]
	fields := object{"name": p.name, "external_gateway_info": object{"network_id": p.external.ID}}
	router, err := p.Network.create(ctx, "routers", "router", fields, nil)
	if err != nil {
		return err
	}
	fields = object{"subnet_id": p.network.subnets[0].ID}
	err = p.Network.Write(ctx, http.MethodPut, "routers/"+router+"/add_router_interface", fields, nil)
	for _, g := range p.guests {
		if err == nil && !g.witness {
			fields = object{"floating_network_id": p.external.ID}
			_, err = p.Network.create(ctx, "floatingips", "floatingip", fields, &g.floatingIP)
		}
	}
	return err
}

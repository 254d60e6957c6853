package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/routers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/subnets"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		c := &networkCreate{}
		return &definition{
			name: "network create", usage: "-cidr=PREFIX [options] NAME", synopsis: "Create a network with its subnets",
			agent: true, output: true, min: 1, max: 1, flags: c.flags, run: c.run,
			prose: "Creates a network and a subnet for each -cidr. Instances get their addresses from it by DHCP, " +
				"and by router advertisements with IPv6.\n\n" +
				"With -router, instances reach the other networks of the router and the external network, and can " +
				"have floating IPs. If anything fails, the command removes what it has created.\n\n" +
				"    kilonova network create -cidr 10.1.0.0/24 -router main web",
		}
	})
}

type networkCreate struct {
	name                            string
	prefixes                        texts
	gateway, pool, router, physical string
	vlan                            int
	external, shared, floatingIPs   bool
	domain                          string

	newRouter string // id of the router, if the command has created it
}

func (c *networkCreate) flags(set *flag.FlagSet) {
	set.Var(&c.prefixes, "cidr", "Addresses of a subnet, for example 10.1.0.0/24 or fd00:1::/64, as a `PREFIX`; "+
		"required. May be given several times")
	set.StringVar(&c.gateway, "gateway", "", "`ADDRESS` of the subnet's router. Default: the first of the prefix")
	set.StringVar(&c.pool, "pool", "", "Addresses to give out, `FIRST-LAST`. Default: all of the prefix")
	set.StringVar(&c.router, "router", "",
		"Connect the network to this `ROUTER`, by name or id. If there is none with "+
			"the name, it is created with a gateway to the external network")
	set.BoolVar(&c.external, "external", false, "Make it a network for floating IPs and the gateways of routers; "+
		"for administrators")
	set.StringVar(&c.physical, "physical", "", "`NAME` of the physical network behind it, from bridge_mappings in the "+
		"configuration of hosts; for administrators")
	set.IntVar(&c.vlan, "vlan", 0, "VLAN `TAG` on the physical network. Default: untagged")
	set.BoolVar(&c.floatingIPs, "floating-ips", false, "Give each new instance a floating IP that goes with it")
	set.StringVar(&c.domain, "domain", "", "DNS domain of the instances, for example example.org, as a `NAME`")
	set.BoolVar(&c.shared, "shared", false, "Let all projects use the network; for administrators")
}

func (c *networkCreate) check() error {
	if len(c.prefixes) == 0 {
		return usagef("missing -cidr (want the addresses of the network, for example 10.1.0.0/24)")
	}
	for _, text := range c.prefixes {
		if p, err := netip.ParsePrefix(text); err != nil || p != p.Masked() {
			return usagef("invalid -cidr %q (want the first address and the length of a prefix, for example "+
				"10.1.0.0/24)",
				text)
		}
	}
	first, last, _ := strings.Cut(c.pool, "-")
	switch {
	case len(c.prefixes) > 1 && (c.gateway != "" || c.pool != ""):
		return usagef("-gateway and -pool conflict with several -cidr")
	case c.pool != "" && (!isAddress(first) || !isAddress(last)):
		return usagef("invalid -pool %q (want two addresses, for example 10.1.0.100-10.1.0.199)", c.pool)
	case c.gateway != "" && !isAddress(c.gateway):
		return usagef("invalid -gateway %q (want an IP address)", c.gateway)
	case c.vlan != 0 && c.physical == "":
		return usagef("-vlan needs -physical")
	}
	return nil
}

func isAddress(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

func (c *networkCreate) run(ctx context.Context, s *session, args []string) error {
	if err := c.check(); err != nil {
		return err
	}
	c.name = args[0]
	return networkCommand(c.create)(ctx, s, args)
}

func (c *networkCreate) create(ctx context.Context, s *session, n *networkClient, _ []string) error {
	var made networkRecord
	if err := networks.Create(ctx, n.ServiceClient, c).ExtractInto(&made); err != nil {
		return cloud.Explain(err)
	}
	view, err := c.fill(ctx, n, &made)
	if err != nil {
		// An interrupt has cancelled ctx, too.
		return errors.Join(err, c.undo(context.WithoutCancel(ctx), n, made.ID))
	}
	c.warn(s)
	s.warnOfNamesakes(ctx, networkResource, n.service, c.name)
	return s.print(view, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s  %s\n", view.ID, printable(view.Name), joined(view.prefixes()))
	})
}

// undo removes the network, and the router if it is new.
func (c *networkCreate) undo(ctx context.Context, n *networkClient, network string) error {
	if err := n.removeNetwork(ctx, network); err != nil || c.newRouter == "" {
		return err
	}
	return cloud.Explain(routers.Delete(ctx, n.ServiceClient, c.newRouter).ExtractErr())
}

// warn reports subnets that the Network API accepts but most guests cannot use.
func (c *networkCreate) warn(s *session) {
	for _, text := range c.prefixes {
		prefix := netip.MustParsePrefix(text)
		gateway, err := netip.ParseAddr(c.gateway)
		if err == nil && !prefix.Contains(gateway) && !gateway.IsLinkLocalUnicast() {
			s.notef("Warning: the gateway %s is outside %s, so instances may not reach other networks.",
				gateway, prefix)
		}
		if prefix.Addr().Is6() && prefix.Bits() != 64 && !c.external {
			s.notef("Warning: %s is not a /64, so instances cannot configure their addresses from router "+
				"advertisements.", prefix)
		}
	}
}

// ToNetworkCreateMap returns the body of the request.
func (c *networkCreate) ToNetworkCreateMap() (map[string]any, error) {
	network := map[string]any{"name": c.name}
	if c.floatingIPs {
		network["auto_floating_ip"] = true
	}
	if c.domain != "" {
		network["dns_domain"] = strings.TrimSuffix(c.domain, ".") + "."
	}
	if c.shared {
		network["shared"] = true
	}
	if c.external {
		network["router:external"] = true
	}
	if c.physical != "" {
		network["provider:physical_network"], network["provider:network_type"] = c.physical, "flat"
	}
	if c.vlan != 0 {
		network["provider:network_type"], network["provider:segmentation_id"] = "vlan", c.vlan
	}
	return map[string]any{"network": network}, nil
}

// fill creates the subnets of a network and connects it to its router.
func (c *networkCreate) fill(ctx context.Context, n *networkClient, made *networkRecord) (*networkView, error) {
	var all []subnets.Subnet
	for _, text := range c.prefixes {
		subnet, err := subnets.Create(ctx, n.ServiceClient, c.subnet(made.ID, netip.MustParsePrefix(text))).Extract()
		if err != nil {
			return nil, cloud.Explain(err)
		}
		all = append(all, *subnet)
	}
	view := made.view(all)
	if c.router == "" {
		return &view, nil
	}
	return &view, c.connectRouter(ctx, n, &view)
}

func (c *networkCreate) subnet(network string, prefix netip.Prefix) subnets.CreateOpts {
	o := subnets.CreateOpts{NetworkID: network, CIDR: prefix.String(), Name: c.name, IPVersion: gophercloud.IPv4}
	if prefix.Addr().Is6() {
		o.IPVersion = gophercloud.IPv6
		if !c.external && prefix.Bits() == 64 {
			o.IPv6AddressMode, o.IPv6RAMode = "slaac", "slaac"
		}
	}
	if c.external { // its machines have their addresses from elsewhere
		o.EnableDHCP = new(false)
	}
	if c.gateway != "" {
		o.GatewayIP = &c.gateway
	}
	if first, last, given := strings.Cut(c.pool, "-"); given {
		o.AllocationPools = []subnets.AllocationPool{{Start: first, End: last}}
	}
	return o
}

// connectRouter makes an external network the gateway of a router, and connects any other network
// to the router. It creates the router if there is none with the name.
func (c *networkCreate) connectRouter(ctx context.Context, n *networkClient, network *networkView) error {
	router, err := n.findRouter(ctx, c.router)
	var missing missingError
	if errors.As(err, &missing) {
		if router, err = n.createRouter(ctx, c.router, network); err == nil {
			c.newRouter = router.ID
		}
	} else if err == nil && network.External {
		_, err = routers.Update(ctx, n.ServiceClient, router.ID, routers.UpdateOpts{
			GatewayInfo: &routers.GatewayInfo{NetworkID: network.ID}}).Extract()
	}
	if err != nil || network.External {
		return cloud.Explain(err)
	}
	for _, subnet := range network.Subnets {
		if _, err := routers.AddInterface(ctx, n.ServiceClient, router.ID, routers.AddInterfaceOpts{
			SubnetID: subnet.ID}).Extract(); err != nil {
			return cloud.Explain(err)
		}
	}
	return nil
}

// createRouter creates a router with a gateway to the network, if it is external, or else to the
// only external network. Without any, the router has no gateway.
func (n *networkClient) createRouter(ctx context.Context, name string, network *networkView) (*routers.Router, error) {
	options := routers.CreateOpts{Name: name}
	if network.External {
		options.GatewayInfo = &routers.GatewayInfo{NetworkID: network.ID}
	} else {
		external, err := n.externalNetwork(ctx, "")
		var missing missingError
		if err != nil && !errors.As(err, &missing) {
			return nil, fmt.Errorf("%w; create the router with `kilonova router create -gateway NETWORK %s`",
				err, name)
		}
		if err == nil {
			options.GatewayInfo = &routers.GatewayInfo{NetworkID: external.ID}
		}
	}
	return routers.Create(ctx, n.ServiceClient, options).Extract()
}

package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/setup"
)

// networkSteps returns the steps that create the networks public and private.
func (c *initCloud) networkSteps(ctx context.Context, cloud *firstCloud) (steps []setup.Step, err error) {
	routes, err := setup.Routes()
	if err != nil {
		return nil, err
	}
	own := cloud.conf.Client.Network
	bridge, given := own.BridgeMappings[config.PublicNetwork], c.pool+c.cidr+c.gateway != ""
	if bridge == "" && given {
		return nil, usagef("-pool, -cidr and -gateway need -bridge")
	}
	add := func(n *networkCreate, invalid error, flags bool) {
		switch found, failed := cloud.hasNetwork(ctx, n.name); {
		case failed != nil:
			err = cmp.Or(err, failed)
		case found:
			if flags {
				cloud.s.notef("The network %s exists, and stays as it is.", n.name)
			}
		case invalid != nil && (flags || cloud.admin != nil || cloud.conf.Founds()):
			err = cmp.Or(err, invalid)
		default: // an agent that is stopped may have the network, so invalid counts only later
			steps = append(steps, cloud.networkStep(n, invalid))
		}
	}
	public := &networkCreate{name: config.PublicNetwork, physical: config.PublicNetwork, external: true}
	if cloud.conf.Client.Enabled && bridge != "" {
		add(public, c.onBridge(public, bridge, routes), given)
	} else if cloud.conf.Client.Enabled && own.NAT().IsValid() {
		add(public, behindNAT(public, own.NAT(), routes), false)
	}
	var overlap error
	private := netip.MustParsePrefix(c.private)
	for _, text := range public.prefixes {
		if p, err := netip.ParsePrefix(text); err == nil && p.Overlaps(private) {
			overlap = usagef("the networks private, %s, and public, %s, overlap (want another -private)", c.private, p)
		}
	}
	for _, r := range routes {
		if !r.Gateway.IsValid() && r.To.Bits() > 1 && r.To.Overlaps(private) {
			overlap = usagef("the network private, %s, overlaps this machine's network %s (want another -private)",
				c.private, r.To)
		}
	}
	add(&networkCreate{name: agent.PrivateNetwork, prefixes: texts{c.private}, router: agent.Router}, overlap,
		c.given("private"))
	return steps, err
}

// behindNAT completes the external network of a machine that is its gateway.
func behindNAT(n *networkCreate, nat netip.Prefix, routes []setup.Route) error {
	n.prefixes, n.gateway = texts{nat.Masked().String()}, nat.Addr().String()
	for _, r := range routes {
		// A VPN takes all traffic with two routes of length 1.
		if r.To.Bits() > 1 && r.To.Overlaps(nat) && r.Device != network.NATBridge {
			return usagef("the network public, %s, overlaps this machine's route to %s on %s (want another -nat)",
				nat.Masked(), r.To, r.Device)
		}
	}
	return nil
}

// onBridge completes the external network on a bridge of the machine, from the flags and its routes.
func (c *initCloud) onBridge(n *networkCreate, bridge string, routes []setup.Route) error {
	cidr, taken := c.cidr, []netip.Addr{}
	n.gateway, n.pool = c.gateway, c.pool
	for _, r := range routes {
		switch {
		case r.Device != bridge:
		case r.To.Bits() == 0 && r.Gateway.IsValid():
			n.gateway = cmp.Or(n.gateway, r.Gateway.String())
		case !r.Gateway.IsValid() && r.Source.IsValid() && !r.To.IsSingleIP():
			cidr, taken = cmp.Or(cidr, r.To.String()), append(taken, r.Source)
		}
	}
	n.prefixes = texts{cidr}
	if cidr == "" || n.gateway == "" {
		return usagef("this machine has no address and default route on %s (want -cidr and -gateway)", bridge)
	}
	if n.pool == "" {
		return usagef("missing -pool (want addresses of %s that nothing else uses, as FIRST-LAST)", cidr)
	}
	if err := n.check(); err != nil {
		return err
	}
	prefix, gateway := netip.MustParsePrefix(cidr), netip.MustParseAddr(n.gateway)
	from, to, _ := strings.Cut(n.pool, "-")
	first, last := netip.MustParseAddr(from), netip.MustParseAddr(to)
	if !prefix.Contains(first.Prev()) || !prefix.Contains(last.Next()) || !first.Less(last) {
		return usagef("invalid -pool %q (want at least two addresses inside %s, the lower one first)", n.pool, prefix)
	}
	for _, a := range append(taken, gateway) {
		if !a.Less(first) && !last.Less(a) {
			return usagef("-pool contains %s, which this machine or its gateway has (want free addresses)", a)
		}
	}
	return nil
}

// hasNetwork reports false before the login.
func (c *firstCloud) hasNetwork(ctx context.Context, name string) (bool, error) {
	if c.admin == nil {
		return false, nil
	}
	client, err := c.admin.network()
	if err != nil {
		return false, err
	}
	found, err := client.networks(ctx, networks.ListOpts{Name: name})
	return len(found) > 0, err
}

// networkStep returns the step that creates a network, or fails with invalid.
func (c *firstCloud) networkStep(n *networkCreate, invalid error) setup.Step {
	text := fmt.Sprintf("create the network %s, %s", n.name, joined(n.prefixes))
	if n.router != "" {
		text += ", with a router, and let ssh and ping in"
	}
	return setup.Step{Text: text, Do: func(ctx context.Context) error {
		if found, err := c.hasNetwork(ctx, n.name); found || err != nil {
			return err
		}
		if invalid != nil {
			return invalid
		}
		return c.createNetwork(ctx, n)
	}}
}

// createNetwork gives the network its name last, so that the next run can tell what a killed one has
// left.
func (c *firstCloud) createNetwork(ctx context.Context, n *networkCreate) error {
	client, err := c.admin.network()
	if err != nil {
		return err
	}
	unfinished := *n
	unfinished.name += " (unfinished by kilonova init)"
	left, err := client.networks(ctx, networks.ListOpts{Name: unfinished.name})
	if err != nil {
		return err
	}
	for _, old := range left {
		if err := client.removeNetwork(ctx, old.ID); err != nil {
			return err
		}
	}
	var made networkRecord
	if err := networks.Create(ctx, client.ServiceClient, &unfinished).ExtractInto(&made); err != nil {
		return cloud.Explain(err)
	}
	if _, err := n.fill(ctx, client, &made); err != nil {
		return err
	}
	if n.router != "" {
		quiet := &session{Env: Env{Out: io.Discard, Err: io.Discard}}
		for _, rule := range []securityGroupAllow{{protocol: "icmp"}, {protocol: "tcp", min: 22, max: 22}} {
			rule.from = "0.0.0.0/0"
			if err := rule.allow(ctx, quiet, client, []string{"default"}); err != nil {
				return err
			}
		}
	}
	return cloud.Explain(networks.Update(ctx, client.ServiceClient, made.ID, networks.UpdateOpts{Name: &n.name}).Err)
}

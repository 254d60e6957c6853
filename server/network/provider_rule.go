package network

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// PutProviderRule creates or replaces a provider rule. The caller must have authorized an administrator. It
// fails if a host with ports could not enforce the rule.
func PutProviderRule(ctx context.Context, core nomadlike.Core,
	v networks.ProviderRule) (*networks.ProviderRule, error) {
	if err := checkDrop(&v.Drop); err != nil {
		return nil, err
	}
	rd, err := core.Read(ctx)
	if err != nil {
		return nil, err
	}
	for a := range networks.Agents(rd) {
		if a.OnlySwitches() {
			for range networks.HostPorts(rd, a.HostID) {
				return nil, conflict("", "host %s cannot enforce provider rules: it %s", a.Host, onlySwitches)
			}
		}
	}
	v.UpdatedAt = now()
	return networks.ProviderRulePut.Propose(ctx, core, &v)
}

// checkDrop validates the conditions of a provider rule, and clears the host bits of its prefix.
func checkDrop(d *networks.Drop) error {
	d.Protocol, d.Remote = strings.ToLower(d.Protocol), d.Remote.Masked()
	number, hasPorts := networks.ProtocolNumber(d.Protocol), d.Ports != networks.PortRange{}
	switch {
	case d.Protocol != "" && number <= 0:
		return invalid("", "invalid protocol %q (want a name such as tcp, or a number from 1 to 255)", d.Protocol)
	case hasPorts && !slices.Contains(portProtocols, number):
		return invalid("", "ports need a protocol that has them, for example tcp or udp")
	case hasPorts && (d.Ports.First == 0 || d.Ports.Len() < 1):
		return invalid("", "invalid ports %d to %d (want a range within 1 to 65535)", d.Ports.First, d.Ports.Last)
	case d.Remote.Addr().Is4In6():
		return invalid("", "invalid prefix %s (want IPv4 addresses in their own form)", d.Remote)
	case d.Protocol == "" && d.Remote.Bits() <= 0:
		return invalid("", "the rule would drop all packets (want a protocol or a remote prefix)")
	}
	return nil
}

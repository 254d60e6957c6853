package ec2

import (
	"iter"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// This file has what the actions on networks share.

// networkCodes are the codes for the reasons of the Network service.
var networkCodes = map[networks.Reason]string{
	networks.ReasonGatewayNotFound:      "Gateway.NotAttached",
	networks.ReasonGroupNotFound:        "InvalidGroup.NotFound",
	networks.ReasonGroupConflict:        "InvalidParameterCombination",
	networks.ReasonRuleExists:           "InvalidPermission.Duplicate",
	networks.ReasonRuleRepeated:         "InvalidPermission.Duplicate",
	networks.ReasonAddressAllocated:     "InvalidIPAddress.InUse",
	networks.ReasonFloatingIPAssociated: "Resource.AlreadyAssociated",
}

// dependencies has the errors of the Network service that are a DependencyViolation, in the words of EC2.
var dependencies = map[networks.Reason]string{
	networks.ReasonNetworkInUse:           subnetInUse,
	networks.ReasonSubnetInUse:            subnetInUse,
	networks.ReasonInterfaceHasFloatingIP: subnetInUse,
	networks.ReasonInterfaceHasRoute:      "A route leads to a network interface in the subnet.",
	networks.ReasonRouterInUse:            "The VPC has subnets.",
	networks.ReasonGroupInUse:             "An instance or a network interface has the security group.",
	networks.ReasonGatewayHasFloatingIP:   "The VPC has public addresses of instances, interfaces or NAT gateways.",
}

const subnetInUse = "The subnet has instances, NAT gateways or other network interfaces."

// createIn creates one resource of the Network service. given names the attributes with rules of their own.
func createIn[ID ~string, T, S any](c *call, in network.Collection[ID, T, S], spec S, given ...string) (*T, error) {
	return in.CreateOne(c.ctx, c.caller, spec, given...)
}

// updateIn changes a resource of the Network service, which the batch must not have written.
func updateIn[ID ~string, T, S any](c *call, in network.Collection[ID, T, S], id ID, apply func(*S),
	given ...string) error {
	_, err := in.Update(c.ctx, c.caller, id, network.Change[S]{Apply: apply, Given: given})
	return err
}

// among returns a kind's lookup for entities that are in no table, or not always.
func among[T any](prefix string, all func(*call) iter.Seq[*T], uuid func(*T) string) func(*call, string) *T {
	return func(c *call, id string) *T {
		for v := range all(c) {
			if shortID(prefix, uuid(v)) == id {
				return v
			}
		}
		return nil
	}
}

// madeUp is a kind whose entities can lack a record. Tags need one, which store writes.
type madeUp[T any] struct {
	*kind[T]
	store func(*call, *T) error
}

func (k madeUp[T]) tag(c *call, id string, set map[string]string, remove []tag) error {
	v, err := k.find(c, id)
	if err == nil && !state.Has(c.state(), k.table, k.uuid(v)) {
		err = k.store(c, v)
	}
	if err != nil {
		return err
	}
	return k.kind.tag(c, id, set, remove)
}

// parseCIDR returns a prefix of an IP version without its host bits.
func parseCIDR(parameter, text string, version int) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	if err != nil || p.Addr().Is4() != (version == 4) || p.Addr().Is4In6() {
		return p, invalid("Invalid value %q for %s (want an IPv%d prefix such as %s).", text, parameter, version,
			map[int]string{4: "10.0.0.0/16", 6: "2001:db8::/64"}[version])
	}
	return p.Masked(), nil
}

// eitherCIDR returns the prefix of a request that has a parameter for each IP version.
func eitherCIDR(name4, text4, name6, text6 string) (netip.Prefix, error) {
	if err := exactlyOne(name4+" or "+name6, text4 != "", text6 != ""); err != nil {
		return netip.Prefix{}, err
	}
	if text4 != "" {
		return parseCIDR(name4, text4, 4)
	}
	return parseCIDR(name6, text6, 6)
}

// addressText returns an address, or "" for none.
func addressText(a netip.Addr) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}

// externalNetwork returns the network for gateways and public addresses: the default one, or the only one, or that
// of the default VPC.
func externalNetwork(c *call) (structs.NetworkID, error) {
	var all []structs.NetworkID
	for n := range networks.ExternalNetworks(c.state(), c.project) {
		if n.IsDefault {
			return n.ID, nil
		}
		all = append(all, n.ID)
	}
	if len(all) == 1 {
		return all[0], nil
	}
	if v := networks.GetRouter(c.state(), ec2s.DefaultVPC(c.state(), c.project)); v != nil && v.ExternalID != "" {
		return v.ExternalID, nil
	}
	return "", unsupported("The cloud has %d external networks (want one, or a default VPC whose router has a "+
		"gateway).", len(all))
}

package api

import (
	"net/netip"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type (
	groupAttribute = attribute[networks.SecurityGroup, networks.SecurityGroup]
	ruleAttribute  = attribute[networks.SecurityGroupRule, networks.SecurityGroupRule]
	groupRules     = resource[structs.SecurityGroupRuleID, networks.SecurityGroupRule, networks.SecurityGroupRule]
)

// securityGroupAttributes returns the attributes of groups, whose rules are part of them.
func securityGroupAttributes(rules *groupRules) []groupAttribute {
	type entity = networks.SecurityGroup
	return []groupAttribute{
		{name: "security_group_rules", get: func(v view, g *entity) any {
			all := []any{}
			for _, r := range networks.StoredRules(v, g.ID) {
				all = append(all, rules.view(v, r, nil))
			}
			return all
		}},
		{name: "stateful", use: creates | updates, def: true,
			get: func(_ view, g *entity) any { return !g.Stateless },
			set: with(inverted, func(g *entity, off bool) { g.Stateless = off })},
		{name: "shared", filter: asBool, get: sharedWithCaller(networks.GroupSharing)},
	}
}

func securityGroupRuleAttributes() []ruleAttribute {
	type entity = networks.SecurityGroupRule
	number := pointer(failing(integer(0, 65535), "SecurityGroupInvalidPortValue", "Invalid value for port %s"))
	prefix := failing(cidrOrAddress, "InvalidCIDR", "Invalid CIDR %s given as IP prefix.")
	prefixOrNull := func(p netip.Prefix) any {
		if !p.IsValid() {
			return nil
		}
		return p.String()
	}
	return []ruleAttribute{
		{name: "security_group_id", use: creates | sorts | required, filter: exactly,
			get: func(_ view, r *entity) any { return string(r.GroupID) },
			set: with(text(36),
				func(r *entity, id string) { r.GroupID = structs.SecurityGroupID(strings.ToLower(id)) })},
		{name: "remote_group_id", use: creates | sorts, def: nil, filter: exactly,
			get: func(_ view, r *entity) any { return orNull(r.RemoteGroupID) },
			set: with(optional(text(255)),
				func(r *entity, id string) { r.RemoteGroupID = structs.SecurityGroupID(strings.ToLower(id)) })},
		{name: "remote_address_group_id", use: creates | sorts, def: nil, filter: exactly,
			get: func(_ view, r *entity) any { return orNull(r.RemoteAddressGroupID) },
			set: with(optional(text(255)),
				func(r *entity, id string) { r.RemoteAddressGroupID = structs.AddressGroupID(strings.ToLower(id)) })},
		{name: "direction", use: creates | sorts | required, filter: exactly,
			get: func(_ view, r *entity) any {
				if r.Egress {
					return "egress"
				}
				return "ingress"
			},
			set: with(oneOf("ingress", "egress"), func(r *entity, d string) { r.Egress = d == "egress" })},
		{name: "protocol", use: creates | sorts, def: nil, filter: exactly,
			get: func(_ view, r *entity) any { return orNull(r.Protocol) },
			set: with(protocol, func(r *entity, p string) { r.Protocol = p })},
		{name: "port_range_min", use: creates | sorts, def: nil, filter: asInt,
			get: func(_ view, r *entity) any { return numberOrNull(r.PortMin) },
			set: with(number, func(r *entity, n *int) { r.PortMin = n })},
		{name: "port_range_max", use: creates | sorts, def: nil, filter: asInt,
			get: func(_ view, r *entity) any { return numberOrNull(r.PortMax) },
			set: with(number, func(r *entity, n *int) { r.PortMax = n })},
		{name: "ethertype", use: creates | sorts, def: "IPv4", filter: exactly,
			get: func(_ view, r *entity) any {
				if r.IPVersion == 6 {
					return "IPv6"
				}
				return "IPv4"
			},
			set:    with(etherType, func(r *entity, version int) { r.IPVersion = version }),
			absent: func(r *entity) { r.IPVersion = 4 }},
		{name: "remote_ip_prefix", use: creates | sorts, def: nil, filter: exactly,
			get: func(_ view, r *entity) any { return prefixOrNull(r.RemotePrefix) },
			set: with(orEmpty(prefix), func(r *entity, p netip.Prefix) { r.RemotePrefix = p })},
		{name: "normalized_cidr", use: sorts, filter: asAddress,
			get: func(_ view, r *entity) any { return prefixOrNull(r.RemotePrefix.Masked()) }},
		{name: "belongs_to_default_sg", filter: asBool, get: func(v view, r *entity) any {
			g := networks.GetSecurityGroup(v, r.GroupID)
			return g != nil && g.Default()
		}},
	}
}

// etherType reads the IP version of a rule. As in Neutron its case does not matter.
func etherType(raw any) (int, error) {
	s, _ := raw.(string)
	switch strings.ToLower(s) {
	case "ipv4":
		return 4, nil
	case "ipv6":
		return 6, nil
	}
	return 0, typed("SecurityGroupRuleInvalidEtherType", "Security group rule for ethertype '%s' not supported. "+
		"Allowed values are ['IPv4', 'IPv6'].", raw)
}

// protocol reads the protocol of a rule, which is a name or a number. "" is any.
func protocol(raw any) (string, error) {
	if n, err := integer(0, 255)(raw); err == nil && raw != nil {
		return strconv.Itoa(n), nil
	}
	s, err := optional(text(255))(raw)
	if err != nil {
		return "", network.InvalidProtocol(show(raw))
	}
	return s, nil
}

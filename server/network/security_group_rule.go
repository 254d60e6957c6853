package network

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

var (
	icmpProtocol, icmp6Protocol = networks.ProtocolNumber("icmp"), networks.ProtocolNumber("ipv6-icmp")
	// portProtocols are the protocols with ports.
	portProtocols = []int{networks.ProtocolNumber("dccp"), networks.ProtocolNumber("sctp"),
		networks.ProtocolNumber("tcp"), networks.ProtocolNumber("udp"), networks.ProtocolNumber("udplite")}
)

// normalizeRule gives a rule the form in which Neutron stores it, whichever API it came from.
func normalizeRule(r *networks.SecurityGroupRule) {
	switch r.Protocol = strings.ToLower(r.Protocol); {
	case r.Protocol == "any":
		r.Protocol = ""
	case r.Protocol == "icmpv6", r.Protocol == "icmp" && r.IPVersion == 6:
		r.Protocol = "ipv6-icmp"
	case r.Protocol == "1" && r.IPVersion == 6:
		r.Protocol = "58"
	}
	if slices.Contains(portProtocols, networks.ProtocolNumber(r.Protocol)) {
		plain := r.Plain()
		r.PortMin, r.PortMax = plain.PortMin, plain.PortMax
	}
}

// checkRule validates the conditions of a rule.
func checkRule(r *networks.SecurityGroupRule) error {
	number := networks.ProtocolNumber(r.Protocol)
	switch {
	case r.Protocol != "" && number < 0:
		return InvalidProtocol(r.Protocol)
	case r.RemoteAddressGroupID != "" && r.RemoteGroupID != "",
		r.RemotePrefix.IsValid() && (r.RemoteAddressGroupID != "" || r.RemoteGroupID != ""):
		return invalid("SecurityGroupMultipleRemoteEntites", "Only one of remote_ip_prefix or remote_group_id or "+
			"remote_address_group_id may be provided.")
	case r.RemotePrefix.IsValid() && r.RemotePrefix.Addr().Is4() != (r.IPVersion == 4):
		return invalid("SecurityGroupRuleParameterConflict", "Conflicting value ethertype IPv%d for CIDR %s",
			r.IPVersion, r.RemotePrefix)
	case r.IPVersion == 4 && (number == icmp6Protocol || strings.HasPrefix(r.Protocol, "ipv6-")):
		return invalid("SecurityGroupEthertypeConflictWithProtocol", "Invalid ethertype IPv4 for protocol %s.",
			r.Protocol)
	case r.PortMin == nil && r.PortMax == nil:
		return nil
	case r.Protocol == "":
		return invalid("SecurityGroupProtocolRequiredWithPorts", "Must also specify protocol if port range is given.")
	case number == icmpProtocol || number == icmp6Protocol:
		return checkICMP(r)
	case !slices.Contains(portProtocols, number):
		return invalid("SecurityGroupInvalidProtocolForPort", "Ports cannot be specified for protocol %d. Ports are "+
			"only supported for DCCP, SCTP, TCP, UDP, UDPLITE.", number)
	case r.PortMin != nil && *r.PortMin == 0, r.PortMax != nil && *r.PortMax == 0:
		return invalid("SecurityGroupInvalidPortValue", "Invalid value for port 0")
	case r.PortMin == nil || r.PortMax == nil || *r.PortMin > *r.PortMax:
		return invalid("SecurityGroupInvalidPortRange",
			"For TCP/UDP protocols, port_range_min must be <= port_range_max")
	}
	return nil
}

func checkICMP(r *networks.SecurityGroupRule) error {
	tooLarge := func(field string, value int) error {
		return invalid("SecurityGroupInvalidIcmpValue", "Invalid value for ICMP %s %d. It must be 0 to 255.", field,
			value)
	}
	switch {
	case r.PortMin != nil && *r.PortMin > 255:
		return tooLarge("type (port_range_min)", *r.PortMin)
	case r.PortMax != nil && *r.PortMax > 255:
		return tooLarge("code (port_range_max)", *r.PortMax)
	case r.PortMin == nil:
		return invalid("SecurityGroupMissingIcmpType", "ICMP code (port-range-max) %d is provided but ICMP type "+
			"(port-range-min) is missing.", *r.PortMax)
	}
	return nil
}

// InvalidProtocol returns the error for a protocol that is neither a known name nor a number of one.
func InvalidProtocol(protocol string) error {
	return invalid("SecurityGroupRuleInvalidProtocol", "Security group rule protocol %s not supported. Only protocol "+
		"values such as tcp, udp and icmp and integer representations [0 to 255] are supported.", protocol)
}

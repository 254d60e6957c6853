package ec2

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// grant is what one of EC2's rules allows. It is one rule of the Network service, except that the members of a group
// need one for each IP version. EC2 then shows that for IPv4.
type grant struct {
	egress   bool
	protocol int
	from, to int // ports, or the type and code of ICMP; -1 is any

	// One of these is the other end.
	cidr      netip.Prefix
	group     structs.SecurityGroupID
	addresses structs.AddressGroupID
}

// Protocols with names in EC2.
const (
	anyProtocol    = -1
	icmpProtocol   = 1
	tcpProtocol    = 6
	udpProtocol    = 17
	icmpv6Protocol = 58
)

var protocolNames = map[int]string{icmpProtocol: "icmp", tcpProtocol: "tcp", udpProtocol: "udp",
	icmpv6Protocol: "icmpv6"}

func (g grant) protocolName() string {
	return cmp.Or(protocolNames[g.protocol], strconv.Itoa(g.protocol))
}

func (g grant) hasPorts() bool { return g.protocol == tcpProtocol || g.protocol == udpProtocol }

func (g grant) isICMP() bool { return g.protocol == icmpProtocol || g.protocol == icmpv6Protocol }

func everyAddress(version int) netip.Prefix {
	if version == 6 {
		return netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
}

// parseGrant returns a grant without its other end.
func parseGrant(egress bool, protocol string, from, to *int) (grant, error) {
	g := grant{egress: egress, from: *cmp.Or(from, new(-1)), to: *cmp.Or(to, new(-1))}
	switch protocol = strings.ToLower(protocol); protocol {
	case "":
		return g, missing("IpProtocol")
	case "-1", "all": // as in AWS, it has no ports
		return grant{egress: egress, protocol: anyProtocol}, nil
	case "icmpv6":
		protocol = "ipv6-icmp"
	}
	switch g.protocol = networks.ProtocolNumber(protocol); {
	case g.protocol <= 0: // hosts take 0 for every protocol
		return g, invalid("Invalid value '%s' for IP protocol (want tcp, udp, icmp, icmpv6, 1 to 255, or -1).",
			protocol)
	case g.hasPorts() && (g.from < 0 || g.to < max(g.from, 1) || g.to > 65535):
		return g, invalid("Invalid ports %d to %d (want FromPort from 0 and ToPort from 1, up to 65535).", g.from, g.to)
	case g.isICMP() && (min(g.from, g.to) < -1 || max(g.from, g.to) > 255):
		return g, invalid("Invalid ICMP type %d or code %d (want -1 to 255).", g.from, g.to)
	case !g.hasPorts() && !g.isICMP() && g.from <= 0 && (g.to <= 0 || g.to == 65535):
		g.from, g.to = 0, 0
	case !g.isICMP() && (g.from < 0 || g.to < g.from || g.to > 65535):
		return g, invalid("Invalid ports %d to %d (want 0 to 65535).", g.from, g.to)
	}
	return g, nil
}

func grantOf(c *call, r *networks.SecurityGroupRule) grant {
	g := grant{egress: r.Egress, protocol: cmp.Or(networks.ProtocolNumber(r.Protocol), anyProtocol),
		cidr: r.RemotePrefix.Masked(), group: r.RemoteGroupID, addresses: r.RemoteAddressGroupID}
	if !g.cidr.IsValid() && g.group == "" && g.addresses == "" {
		g.cidr = everyAddress(r.IPVersion)
	}
	switch {
	case g.isICMP():
		g.from, g.to = *cmp.Or(r.PortMin, new(-1)), *cmp.Or(r.PortMax, new(-1))
	case g.hasPorts() || r.PortMax != nil:
		g.from, g.to = ec2s.FirstPortOf(c.state(), r), *cmp.Or(r.PortMax, new(65535))
	}
	return g
}

// rules returns the rules of the Network service for a grant. ipv6 says whether members have IPv6 addresses.
func (g grant) rules(group structs.SecurityGroupID, description string, ipv6 bool) ([]networks.SecurityGroupRule,
	error) {
	r := networks.SecurityGroupRule{GroupID: group, Egress: g.egress, IPVersion: 4, RemotePrefix: g.cidr,
		RemoteGroupID: g.group, RemoteAddressGroupID: g.addresses,
		Resource: networks.Resource{Description: description}}
	if g.protocol != anyProtocol {
		r.Protocol = g.protocolName()
	}
	if g.isICMP() && g.from >= 0 {
		r.PortMin = &g.from
	}
	if g.isICMP() && g.to >= 0 {
		r.PortMax = &g.to
	}
	if !g.isICMP() && g.to > 0 {
		r.PortMin, r.PortMax = new(max(g.from, 1)), &g.to
	}
	switch {
	case description != "" && !groupText.MatchString(description):
		return nil, invalid("The description of a rule has up to 255 printable ASCII characters.")
	case g.cidr.Addr().Is6() && g.protocol == icmpProtocol:
		return nil, invalid("The protocol icmp is for IPv4 (want icmpv6 for %s).", g.cidr)
	case g.cidr.Addr().Is6() || !g.cidr.IsValid() && g.protocol == icmpv6Protocol:
		r.IPVersion = 6
	case g.group != "" && ipv6 && !g.isICMP():
		second := r
		second.IPVersion = 6
		return []networks.SecurityGroupRule{r, second}, nil
	}
	return []networks.SecurityGroupRule{r}, nil
}

// groupHasIPv6 reports whether the members of a group are expected to have IPv6 addresses.
func groupHasIPv6(c *call, id structs.SecurityGroupID) bool {
	v := ec2s.GetVPC(c.state(), groupVPC(c, id))
	return v == nil || ec2s.HasIPv6(c.state(), v)
}

// rulesOf returns the rules of a group that are a grant, those for IPv4 first.
func rulesOf(c *call, group structs.SecurityGroupID, g grant) []*networks.SecurityGroupRule {
	rules := slices.DeleteFunc(networks.StoredRules(c.state(), group),
		func(r *networks.SecurityGroupRule) bool { return grantOf(c, r) != g })
	slices.SortStableFunc(rules, func(a, b *networks.SecurityGroupRule) int { return a.IPVersion - b.IPVersion })
	return rules
}

// shownRule reports whether a rule stands for its grant.
func shownRule(c *call, r *networks.SecurityGroupRule) bool {
	return r.IPVersion == 4 || r.RemotePrefix.IsValid() || rulesOf(c, r.GroupID, grantOf(c, r))[0].ID == r.ID
}

// addRules creates rules for a grant, and returns the first.
func addRules(c *call, g grant, rules []networks.SecurityGroupRule) (first *networks.SecurityGroupRule, _ error) {
	for _, r := range rules {
		made, err := createIn(c, c.Network.SecurityGroupRules, r)
		if err == nil && grantOf(c, made) != g {
			err = submit(c, ec2s.FirstPortSet, &ec2s.FirstPort{RuleID: made.ID, Port: g.from})
		}
		if err != nil {
			return nil, err
		}
		first = cmp.Or(first, made)
	}
	return first, nil
}

// addGrant adds a grant to a group, and returns the rule that stands for it.
func addGrant(c *call, group structs.SecurityGroupID, g grant, description string,
	ipv6 bool) (*networks.SecurityGroupRule, error) {
	rules, err := g.rules(group, description, ipv6)
	if err != nil {
		return nil, err
	}
	return addRules(c, g, rules)
}

var errNoPermission = refuse("InvalidPermission.NotFound", "The specified rule does not exist in this security group.")

func removeRules(c *call, rules []*networks.SecurityGroupRule) error {
	for _, r := range rules {
		if err := c.Network.SecurityGroupRules.Delete(c.ctx, c.caller, r.ID, nil); err != nil {
			return err
		}
	}
	return nil
}

// replaceGrant makes a rule stand for another grant, or gives it another description. It keeps its id and tags.
func replaceGrant(c *call, old *networks.SecurityGroupRule, g grant, description string) error {
	rules, err := g.rules(old.GroupID, description, groupHasIPv6(c, old.GroupID))
	if err != nil {
		return err
	}
	if had := rulesOf(c, old.GroupID, grantOf(c, old)); g == grantOf(c, old) { // each keeps its IP version
		rules = nil
		for _, r := range had {
			rules = append(rules, *r)
			rules[len(rules)-1].Description = description
		}
		return c.Network.ReplaceRules(c.ctx, c.caller, rules)
	} else if err := removeRules(c, had[1:]); err != nil {
		return err
	}
	rules[0].ID = old.ID
	if err := c.Network.ReplaceRules(c.ctx, c.caller, rules[:1]); err != nil {
		return err
	}
	_, err = addRules(c, g, rules[1:])
	return cmp.Or(err, submit(c, ec2s.FirstPortSet, &ec2s.FirstPort{RuleID: old.ID, Port: max(g.from, 0)}))
}

// extendGroupsToIPv6 prepares the groups of a VPC for its first IPv6 block. Grants to groups apply to IPv6 as well,
// and as in AWS, a group that allows all egress does so for IPv6.
func extendGroupsToIPv6(c *call, vpc structs.RouterID) error {
	for _, group := range groups.list(c) {
		if groupVPC(c, group.ID) != vpc {
			continue
		}
		for _, r := range networks.StoredRules(c.state(), group.ID) {
			g := grantOf(c, r)
			if g == (grant{egress: true, protocol: anyProtocol, cidr: everyAddress(4)}) {
				g.cidr = everyAddress(6)
			} else if g.group == "" || g.isICMP() {
				continue
			}
			if slices.ContainsFunc(rulesOf(c, group.ID, g),
				func(o *networks.SecurityGroupRule) bool { return o.IPVersion == 6 }) {
				continue
			}
			second := *r
			second.IPVersion, second.RemotePrefix, second.Tags = 6, g.cidr, nil
			if _, err := addRules(c, g, []networks.SecurityGroupRule{second}); err != nil {
				return err
			}
		}
	}
	return nil
}

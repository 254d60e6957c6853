package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/groups"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/rules"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		c := &securityGroupAllow{}
		return &definition{
			name: "security-group allow", usage: "[options] ID|NAME",
			synopsis: "Let traffic in to the instances of a group",
			agent:    true, output: true, min: 1, max: 1, flags: c.flags, check: c.checkAllow,
			run: networkCommand(c.allow),
			prose: "Adds a rule, by default for incoming traffic, to a security group. It applies at once, also " +
				"to running instances. If the group has the rule already, nothing changes.\n\n" +
				"    kilonova security-group allow -protocol tcp -port 22 default\n" +
				"    kilonova security-group allow -protocol tcp -port 5432 -from web database",
		}
	})
}

// anywhere is the default of -from.
const anywhere = "0.0.0.0/0"

type securityGroupAllow struct {
	protocol, port, from, to string
	min, max                 int
	all                      bool
}

func (c *securityGroupAllow) flags(set *flag.FlagSet) {
	set.StringVar(&c.protocol, "protocol", "", "`PROTOCOL`: tcp, udp, icmp or another one that the Network API knows")
	set.StringVar(&c.port, "port", "", "`PORT` or range, for example 80 or 8000-8099")
	set.BoolVar(&c.all, "all", false, "All ports of -protocol, or without it all traffic")
	set.StringVar(&c.from, "from", anywhere, "Senders, as a `PREFIX` or as the name of a security group; ::/0 "+
		"is all of IPv6")
	set.StringVar(&c.to, "to", "", "Make it a rule for outgoing traffic to this `PREFIX` or security group")
}

// withPorts are the values of -protocol for which a rule without a port opens all ports.
var withPorts = []string{"", "any", "0", "tcp", "6", "udp", "17", "dccp", "33", "sctp", "132", "udplite", "136"}

func (c *securityGroupAllow) checkAllow() error {
	if err := c.check(); err != nil {
		return err
	}
	return usageIf(c.port == "" && !c.all && slices.Contains(withPorts, c.protocol),
		"this rule would open all ports: name one, as in -protocol tcp -port 22, or add -all")
}

func (c *securityGroupAllow) check() error {
	if c.all && c.port != "" {
		return usagef("-all conflicts with -port")
	}
	if c.to != "" && c.from != anywhere {
		return usagef("-to conflicts with -from")
	}
	if c.protocol = strings.ToLower(c.protocol); c.port == "" {
		return nil
	}
	if c.protocol != "tcp" && c.protocol != "udp" {
		return usagef("-port needs -protocol=tcp or -protocol=udp")
	}
	var err error
	c.min, c.max, err = parsePorts(c.port)
	return err
}

// parsePorts reads the value of -port: a number or a range.
func parsePorts(text string) (first, last int, _ error) {
	from, to, isRange := strings.Cut(strings.Replace(text, ":", "-", 1), "-")
	if !isRange {
		to = from
	}
	first, err1 := strconv.Atoi(from)
	last, err2 := strconv.Atoi(to)
	if err1 != nil || err2 != nil || first < 1 || last > 65535 || first > last {
		return 0, 0, usagef("invalid -port %q (want a number from 1 to 65535, or two of them, for example 8000-8099)",
			text)
	}
	return first, last, nil
}

func (c *securityGroupAllow) allow(ctx context.Context, s *session, n *networkClient, args []string) error {
	group, err := n.findSecurityGroup(ctx, args[0])
	if err != nil {
		return err
	}
	options, names, err := c.rule(ctx, n, group.ID)
	if err != nil {
		return err
	}
	equal, err := n.equalRules(ctx, options)
	if err != nil {
		return err
	}
	verb := "already lets"
	if len(equal) == 0 {
		rule, err := rules.Create(ctx, n.ServiceClient, options).Extract()
		if err != nil {
			return cloud.Explain(err)
		}
		equal, verb = append(equal, *rule), "lets"
	}
	view := viewSecurityGroupRule(&equal[0])
	return s.print(view, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s %s %s %s\n", view.ID, printable(group.Name), verb, pick(c.to == "", "in", "out"),
			view.text(names))
	})
}

// rule returns the rule of the flags, and the name of the group that it refers to by id.
func (c *securityGroupAllow) rule(ctx context.Context, n *networkClient,
	group string) (*rules.CreateOpts, map[string]string, error) {
	options := &rules.CreateOpts{SecGroupID: group, Direction: rules.DirIngress, EtherType: rules.EtherType4,
		Protocol: rules.RuleProtocol(c.protocol), PortRangeMin: c.min, PortRangeMax: c.max}
	names, other := map[string]string{}, cmp.Or(c.to, c.from)
	if c.to != "" {
		options.Direction = rules.DirEgress
	}
	if prefix, ok := parsePrefix(other); ok {
		options.RemoteIPPrefix = prefix.String()
		if prefix.Addr().Is6() {
			options.EtherType = rules.EtherType6
			if c.protocol == "icmp" {
				options.Protocol = rules.ProtocolIPv6ICMP
			}
		}
	} else {
		senders, err := n.findSecurityGroup(ctx, other)
		if err != nil {
			return nil, nil, fmt.Errorf("%s is no prefix such as 10.0.0.0/8, and %w",
				pick(c.to == "", "-from", "-to"), err)
		}
		options.RemoteGroupID, names[senders.ID] = senders.ID, senders.Name
	}
	return options, names, nil
}

// equalRules returns the rules that have the same effect as the options. A rule without a prefix or
// ports equals one with all of them.
func (n *networkClient) equalRules(ctx context.Context, o *rules.CreateOpts) (equal []rules.SecGroupRule, _ error) {
	answer := groups.Get(ctx, n.ServiceClient, o.SecGroupID)
	group, err := answer.Extract()
	if err != nil {
		return nil, cloud.Explain(err)
	}
	var raw struct { // SecGroupRule has 0 both for ICMP type 0 and for all types
		Rules []map[string]any `json:"security_group_rules"`
	}
	if err := answer.ExtractIntoStructPtr(&raw, "security_group"); err != nil {
		return nil, err
	}
	all := pick(o.EtherType == rules.EtherType4, anywhere, "::/0")
	ports := func(first, last int) string { return pick(first == 1 && last == 65535, "0 0", fmt.Sprint(first, last)) }
	for i, r := range group.Rules {
		sameTraffic := r.Direction == string(o.Direction) && r.EtherType == string(o.EtherType) &&
			r.Protocol == string(o.Protocol) &&
			ports(r.PortRangeMin, r.PortRangeMax) == ports(o.PortRangeMin, o.PortRangeMax)
		sameSenders := r.RemoteGroupID == o.RemoteGroupID && r.RemoteAddressGroupID == "" &&
			cmp.Or(r.RemoteIPPrefix, all) == cmp.Or(o.RemoteIPPrefix, all)
		if sameTraffic && sameSenders && raw.Rules[i]["port_range_min"] != 0.0 {
			equal = append(equal, r)
		}
	}
	return equal, nil
}

// parsePrefix accepts a single address, too.
func parsePrefix(text string) (netip.Prefix, bool) {
	if a, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(a, a.BitLen()), true
	}
	p, err := netip.ParsePrefix(text)
	return p, err == nil
}

package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupOperate, "provider-rule", "Drop packets of all instances",
		"Manages provider rules, which drop packets before all security groups. For administrators.")
	register(func() *definition {
		c := &providerRuleSet{}
		return &definition{name: "provider-rule set", usage: "[options] NAME",
			synopsis: "Create or replace a provider rule",
			agent:    true, output: true, min: 1, max: 1, flags: c.flags, check: c.check, run: c.run,
			prose: "Drops the packets that match, also on ports without port security and in connections that " +
				"exist.\n\n    kilonova provider-rule set -protocol tcp -port 25 smtp\n" +
				"    kilonova provider-rule set -ingress -remote 203.0.113.0/24 scanner"}
	})
	register(func() *definition {
		return &definition{name: "provider-rule list", usage: "[options]", synopsis: "List provider rules",
			agent: true, output: true, prose: "Lists the provider rules.", run: listProviderRules}
	})
	register(func() *definition {
		return &definition{name: "provider-rule delete", usage: "[options] NAME", synopsis: "Delete a provider rule",
			agent: true, min: 1, max: 1, prose: "Deletes a provider rule.",
			run: func(ctx context.Context, s *session, args []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				return client.DeleteProviderRule(ctx, args[0])
			}}
	})
}

type providerRuleSet struct {
	rule    api.ProviderRule
	ingress bool
	port    string
}

func (c *providerRuleSet) flags(set *flag.FlagSet) {
	set.BoolVar(&c.ingress, "ingress", false, "Drop packets to instances instead of those from them")
	set.StringVar(&c.rule.Protocol, "protocol", "", "`PROTOCOL`: tcp, udp, icmp, another name or a number. "+
		"Default: all")
	set.StringVar(&c.port, "port", "", "Destination `PORT` or range, for example 25 or 135-139. Default: all")
	set.StringVar(&c.rule.Remote, "remote", "", "`PREFIX` of the other side. Default: all of IPv4 and IPv6")
	set.StringVar(&c.rule.Description, "description", "", "`TEXT` that says why the rule exists")
}

func (c *providerRuleSet) check() error {
	if c.rule.Direction = "egress"; c.ingress {
		c.rule.Direction = "ingress"
	}
	if p, ok := parsePrefix(c.rule.Remote); ok {
		c.rule.Remote = p.String()
	}
	if c.port == "" {
		return nil
	}
	first, last, err := parsePorts(c.port)
	c.rule.PortMin, c.rule.PortMax = uint16(first), uint16(last)
	return err
}

func (c *providerRuleSet) run(ctx context.Context, s *session, args []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	c.rule.Name = args[0]
	rule, err := client.PutProviderRule(ctx, c.rule)
	if err != nil {
		return err
	}
	return s.print(rule, func(w io.Writer) { table(w, providerRuleRows(rule)) })
}

func listProviderRules(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.ProviderRules(ctx)
	if err != nil {
		return err
	}
	return s.print(all, func(w io.Writer) { table(w, providerRuleRows(all...)) })
}

func providerRuleRows(all ...api.ProviderRule) [][]string {
	rows := [][]string{{"Name", "Direction", "Protocol", "Ports", "Remote", "Description"}}
	for _, r := range all {
		ports := "all"
		if r.PortMin != r.PortMax {
			ports = fmt.Sprint(r.PortMin, "-", r.PortMax)
		} else if r.PortMin != 0 {
			ports = fmt.Sprint(r.PortMin)
		}
		rows = append(rows, []string{r.Name, r.Direction, cmp.Or(r.Protocol, "all"), ports, cmp.Or(r.Remote, "all"),
			r.Description})
	}
	return rows
}

package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/groups"
)

func init() {
	register(func() *definition {
		return securityGroupResource.command(definition{name: "rules", usage: "[options] ID|NAME", min: 1, max: 1,
			synopsis: "List the rules of a security group", output: true,
			prose: "Lists the rules of a security group in both directions, with their ids.",
		}, runSecurityGroupRules)
	})
	register(func() *definition {
		c := &securityGroupAllow{}
		return securityGroupResource.command(definition{name: "revoke", usage: "[options] ID|NAME [RULE...]", min: 1,
			max: -1, synopsis: "Remove rules from a security group", flags: c.flags, check: c.check,
			prose: "Removes the rule that `kilonova security-group allow` adds with the same options, or the " +
				"rules with the ids of `kilonova security-group rules`.\n\n" +
				"    kilonova security-group revoke -protocol tcp -port 22 default",
		}, c.revoke)
	})
}

func runSecurityGroupRules(ctx context.Context, q *request) error {
	n := &networkClient{q.in}
	group, err := n.findSecurityGroup(ctx, q.args[0])
	if err != nil {
		return err
	}
	all, err := securityGroupResource.list(ctx, q.in, nil, false)
	if err != nil {
		return err
	}
	names := namesByID(all)
	n.nameAddressGroups(ctx, group.Rules, names)
	views, rows := viewSecurityGroup(group).Rules, [][]string{{"ID", "Direction", "Traffic"}}
	for _, v := range views {
		rows = append(rows, []string{v.ID, v.Direction, v.text(names)})
	}
	return q.print(views, func(w io.Writer) { table(w, rows) })
}

func (c *securityGroupAllow) revoke(ctx context.Context, q *request) error {
	n := &networkClient{q.in}
	group, err := n.findSecurityGroup(ctx, q.args[0])
	if err != nil {
		return err
	}
	ids, err := c.chooseRules(ctx, n, group, q.args[1:])
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := q.in.call(ctx, http.MethodDelete, "security-group-rules/"+url.PathEscape(id), nil, nil); err != nil {
			return err
		}
		q.notef("Deleted: rule %s of security group %s.", id, printable(group.Name))
	}
	return nil
}

// chooseRules returns the ids of the rules that begin as asked, or else of those of the flags.
func (c *securityGroupAllow) chooseRules(ctx context.Context, n *networkClient, group *groups.SecGroup,
	asked []string) (ids []string, err error) {
	absent := fmt.Errorf("the group has no such rule; `kilonova security-group rules %s` lists them", group.ID)
	if len(asked) == 0 {
		options, _, err := c.rule(ctx, n, group.ID)
		if err != nil {
			return nil, err
		}
		equal, err := n.equalRules(ctx, options)
		if len(equal) == 0 {
			return nil, cmp.Or(err, absent)
		}
		for _, rule := range equal {
			ids = append(ids, rule.ID)
		}
		return ids, nil
	}
	if c.protocol != "" || c.from != anywhere || c.to != "" || c.all {
		return nil, usagef("ids of rules conflict with -protocol, -port, -from and -to, and with -all")
	}
	for _, prefix := range asked {
		var found []string
		for _, rule := range group.Rules {
			if idPrefix.MatchString(prefix) && beginsWith(rule.ID, prefix) {
				found = append(found, rule.ID)
			}
		}
		if len(found) == 0 {
			return nil, fmt.Errorf("%q: %w", prefix, absent)
		} else if len(found) > 1 {
			return nil, (&resource{noun: "rule"}).ambiguous("have ids that begin with", prefix, found)
		}
		ids = append(ids, found...)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

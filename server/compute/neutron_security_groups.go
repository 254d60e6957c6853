package compute

import (
	"context"
	"net/netip"
	"net/url"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// groupIDs returns the ids of security groups that are given by name or id. The default group alone
// is an empty list, because Neutron chooses it.
func (c *neutronNetworks) groupIDs(ctx context.Context, caller policy.Caller, names []string) ([]string, error) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
	if len(names) == 0 || len(names) == 1 && names[0] == networks.DefaultGroupName {
		return nil, nil
	}
	found, err := c.projectGroups(ctx, caller)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, name := range names {
		g, err := groupIn(found, caller, name)
		if structs.IsKind(err, structs.KindNotFound) {
			return nil, invalid("Security group %s not found.", name)
		}
		if err != nil {
			return nil, err
		}
		ids = append(ids, g.ID)
	}
	return ids, nil
}

// projectGroups returns the security groups of the caller's project and those that others share
// with it.
func (c *neutronNetworks) projectGroups(ctx context.Context, caller policy.Caller) ([]neutron.SecurityGroup, error) {
	own, err := neutron.List[neutron.SecurityGroup](ctx, c.as(caller),
		url.Values{"tenant_id": {string(caller.ProjectID)}})
	if err != nil {
		return nil, err
	}
	shared, err := neutron.List[neutron.SecurityGroup](ctx, c.as(caller), url.Values{"shared": {"True"}})
	if err != nil && !structs.IsKind(err, structs.KindInvalid) { // older versions do not know the filter
		return nil, err
	}
	for _, g := range shared {
		if !slices.ContainsFunc(own, func(o neutron.SecurityGroup) bool { return o.ID == g.ID }) {
			own = append(own, g)
		}
	}
	return own, nil
}

// groupIn returns the security group with a name or id.
func groupIn(groups []neutron.SecurityGroup, caller policy.Caller, name string) (*neutron.SecurityGroup, error) {
	found := slices.DeleteFunc(slices.Clone(groups), func(g neutron.SecurityGroup) bool {
		return g.Name != name && g.ID != name
	})
	switch {
	case len(found) == 0:
		return nil, noGroupNamed(caller, name)
	case len(found) > 1:
		return nil, conflict("Multiple security groups found matching '%s'. Use an ID to be more specific.", name)
	}
	return &found[0], nil
}

// groupViews returns groups as Nova's API has them: with the rules for incoming traffic.
func (c *neutronNetworks) groupViews(ctx context.Context, caller policy.Caller,
	groups []neutron.SecurityGroup) ([]SecurityGroup, error) {
	sources, err := c.sources(ctx, caller, groups)
	if err != nil {
		return nil, err
	}
	list := make([]SecurityGroup, len(groups))
	for i, g := range groups {
		list[i] = SecurityGroup{ID: g.ID, Name: g.Name, Description: g.Description,
			ProjectID: structs.ProjectID(g.ProjectID)}
		for _, r := range g.Rules {
			if r.Direction == "ingress" {
				list[i].Rules = append(list[i].Rules, ruleView(&r, sources))
			}
		}
	}
	return list, nil
}

// sources returns the groups that rules of groups refer to, by id.
func (c *neutronNetworks) sources(ctx context.Context, caller policy.Caller,
	groups []neutron.SecurityGroup) (map[string]neutron.SecurityGroup, error) {
	known, missing := map[string]neutron.SecurityGroup{}, []string(nil)
	for _, g := range groups {
		known[g.ID] = g
	}
	for _, g := range groups {
		for _, r := range g.Rules {
			if r.RemoteGroupID != nil && known[*r.RemoteGroupID].ID == "" &&
				!slices.Contains(missing, *r.RemoteGroupID) {
				missing = append(missing, *r.RemoteGroupID)
			}
		}
	}
	found, err := neutron.ListBy[neutron.SecurityGroup](ctx, c.as(caller), "id", missing)
	for _, g := range found {
		known[g.ID] = g
	}
	return known, err
}

func ruleView(r *neutron.Rule, sources map[string]neutron.SecurityGroup) SecurityGroupRule {
	port := func(n *int) *int64 {
		if n == nil {
			return nil
		}
		return new(int64(*n))
	}
	v := SecurityGroupRule{ID: r.ID, GroupID: r.GroupID, FromPort: port(r.PortMin), ToPort: port(r.PortMax)}
	if r.Protocol != nil {
		v.Protocol = *r.Protocol
	}
	switch {
	case r.RemoteGroupID != nil:
		source := sources[*r.RemoteGroupID]
		v.SourceID, v.SourceName, v.SourceProject = *r.RemoteGroupID, source.Name, structs.ProjectID(source.ProjectID)
	case r.RemotePrefix != nil:
		v.CIDR = *r.RemotePrefix
	case r.EtherType == "IPv6":
		v.CIDR = "::/0"
	default:
		v.CIDR = "0.0.0.0/0"
	}
	return v
}

// oneGroup returns the view of one group, or the error of the request that returned it.
func (c *neutronNetworks) oneGroup(ctx context.Context, caller policy.Caller, g *neutron.SecurityGroup, err error,
	id string) (*SecurityGroup, error) {
	if err != nil {
		return nil, groupError(err, id)
	}
	list, err := c.groupViews(ctx, caller, []neutron.SecurityGroup{*g})
	if err != nil {
		return nil, err
	}
	return &list[0], nil
}

// SecurityGroups returns the groups of the caller's project, or with all those of every project.
func (c *neutronNetworks) SecurityGroups(ctx context.Context, caller policy.Caller, all bool) ([]SecurityGroup, error) {
	query := url.Values{}
	if !all {
		query.Set("tenant_id", string(caller.ProjectID))
	}
	found, err := neutron.List[neutron.SecurityGroup](ctx, c.as(caller), query)
	if err != nil {
		return nil, err
	}
	return c.groupViews(ctx, caller, found)
}

// SecurityGroup returns a group by its id.
func (c *neutronNetworks) SecurityGroup(ctx context.Context, caller policy.Caller, id string) (*SecurityGroup, error) {
	g, err := neutron.Show[neutron.SecurityGroup](ctx, c.as(caller), id)
	return c.oneGroup(ctx, caller, g, err, id)
}

// CreateSecurityGroup creates a group in the caller's project.
func (c *neutronNetworks) CreateSecurityGroup(ctx context.Context, caller policy.Caller, name,
	description string) (*SecurityGroup, error) {
	g, err := neutron.Create[neutron.SecurityGroup](ctx, c.as(caller), map[string]any{"name": name,
		"description": description})
	return c.oneGroup(ctx, caller, g, err, name)
}

// UpdateSecurityGroup changes the name and the description of a group.
func (c *neutronNetworks) UpdateSecurityGroup(ctx context.Context, caller policy.Caller, id, name,
	description string) (*SecurityGroup, error) {
	g, err := neutron.Update[neutron.SecurityGroup](ctx, c.as(caller), id, map[string]any{"name": name,
		"description": description})
	return c.oneGroup(ctx, caller, g, err, id)
}

// DeleteSecurityGroup deletes a group.
func (c *neutronNetworks) DeleteSecurityGroup(ctx context.Context, caller policy.Caller, id string) error {
	return groupError(neutron.Delete[neutron.SecurityGroup](ctx, c.as(caller), id), id)
}

// CreateSecurityGroupRule allows incoming traffic.
func (c *neutronNetworks) CreateSecurityGroupRule(ctx context.Context, caller policy.Caller,
	rule SecurityGroupRule) (*SecurityGroupRule, error) {
	r := neutron.Rule{GroupID: rule.GroupID, Direction: "ingress", EtherType: "IPv4"}
	if rule.Protocol != "" {
		r.Protocol = &rule.Protocol
	}
	port := func(n *int64) *int {
		if n == nil || *n < 0 {
			return nil
		}
		return new(int(*n))
	}
	r.PortMin, r.PortMax = port(rule.FromPort), port(rule.ToPort)
	if rule.SourceID != "" {
		r.RemoteGroupID = &rule.SourceID
	}
	if rule.CIDR != "" {
		prefix, err := netip.ParsePrefix(rule.CIDR)
		if err != nil {
			return nil, invalid("%s is not a valid IP network.", rule.CIDR)
		}
		r.RemotePrefix = &rule.CIDR
		if prefix.Addr().Is6() {
			r.EtherType = "IPv6"
		}
	}
	made, err := neutron.Create[neutron.Rule](ctx, c.as(caller), &r)
	if err != nil {
		return nil, groupError(err, rule.GroupID)
	}
	sources, err := c.sources(ctx, caller, []neutron.SecurityGroup{{ID: made.GroupID, Rules: []neutron.Rule{*made}}})
	if err != nil {
		return nil, err
	}
	return new(ruleView(made, sources)), nil
}

// DeleteSecurityGroupRule deletes a rule.
func (c *neutronNetworks) DeleteSecurityGroupRule(ctx context.Context, caller policy.Caller, id string) error {
	err := neutron.Delete[neutron.Rule](ctx, c.as(caller), id)
	if structs.IsKind(err, structs.KindNotFound) {
		return notFound("Security group rule %s not found.", id)
	}
	return err
}

// InstanceSecurityGroups returns the groups of an instance's ports.
func (c *neutronNetworks) InstanceSecurityGroups(ctx context.Context, caller policy.Caller,
	ins *instances.Instance) ([]SecurityGroup, error) {
	ports, err := c.ports(ctx, caller, ins)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, p := range ports {
		ids = append(ids, p.Groups...)
	}
	slices.Sort(ids)
	found, err := neutron.ListBy[neutron.SecurityGroup](ctx, c.as(caller), "id", slices.Compact(ids))
	if err != nil {
		return nil, err
	}
	return c.groupViews(ctx, caller, found)
}

// AddSecurityGroup puts all ports of an instance into a group.
func (c *neutronNetworks) AddSecurityGroup(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	name string) error {
	return c.changeGroups(ctx, caller, ins, name, func(groups []string, id string) []string {
		if slices.Contains(groups, id) {
			return groups
		}
		return append(groups, id)
	})
}

// RemoveSecurityGroup takes all ports of an instance out of a group.
func (c *neutronNetworks) RemoveSecurityGroup(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	name string) error {
	return c.changeGroups(ctx, caller, ins, name, func(groups []string, id string) []string {
		return slices.DeleteFunc(groups, func(g string) bool { return g == id })
	})
}

func (c *neutronNetworks) changeGroups(ctx context.Context, caller policy.Caller, ins *instances.Instance, name string,
	change func([]string, string) []string) error {
	found, err := c.projectGroups(ctx, caller)
	if err != nil {
		return err
	}
	g, err := groupIn(found, caller, name)
	if err != nil {
		return err
	}
	ports, err := c.ports(ctx, caller, ins)
	if err != nil {
		return err
	}
	ports = slices.DeleteFunc(ports, func(p neutron.Port) bool { return !p.Secure() })
	if len(ports) == 0 {
		return notFound("Security group %s is not associated with the instance %s", name, ins.ID)
	}
	for _, p := range ports {
		groups := change(slices.Clone(p.Groups), g.ID)
		if groups == nil {
			groups = []string{} // null would select the default group
		}
		if err := c.updatePort(ctx, caller, ins, p.ID, map[string]any{"security_groups": groups}); err != nil {
			return err
		}
	}
	return nil
}

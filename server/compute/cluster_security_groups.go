package compute

import (
	"context"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var errNoPortSecurity = invalid("Network requires port_security_enabled and subnet associated in order to apply " +
	"security groups.")

// groupIDs returns the ids of security groups that are given by name or id. The default group alone
// is an empty list, because a project may not have it yet.
func (c *clusterNetworks) groupIDs(ctx context.Context, caller policy.Caller,
	names []string) ([]structs.SecurityGroupID, error) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
	if len(names) == 0 || len(names) == 1 && names[0] == networks.DefaultGroupName {
		return nil, nil
	}
	if err := c.EnsureDefaultGroup(ctx, caller); err != nil {
		return nil, err
	}
	var ids []structs.SecurityGroupID
	for _, name := range names {
		g, err := c.groupNamed(ctx, caller, name)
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

// groupNamed returns the security group with an id, or else the one with a name: of the caller's project,
// or else among those that an administrator has shared with it.
func (c *clusterNetworks) groupNamed(ctx context.Context, caller policy.Caller,
	name string) (*networks.SecurityGroup, error) {
	_, g, err := c.Service.SecurityGroups.Find(ctx, caller, structs.SecurityGroupID(name))
	if !structs.IsKind(err, structs.KindNotFound) {
		return g, err
	}
	rd, found, err := c.Service.SecurityGroups.List(ctx, caller, network.Query[networks.SecurityGroup]{
		Equal: map[string][]string{"project_id": {string(caller.ProjectID)}},
		Match: func(_ state.Reader, g *networks.SecurityGroup) bool { return g.Name == name }})
	if err == nil && len(found) == 0 {
		found = slices.Collect(state.Where(networks.GroupSharing.To(rd, caller.ProjectID),
			func(g *networks.SecurityGroup) bool {
				return g.Name == name && !g.Default() && !networks.GroupSharing.Unsolicited(rd, g, caller.ProjectID)
			}))
	}
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, noGroupNamed(caller, name)
	case len(found) > 1:
		return nil, conflict("Multiple security groups found matching '%s'. Use an ID to be more specific.", name)
	}
	return found[0], nil
}

// securityGroupOf returns a group as Nova's API has it: with the rules for incoming traffic.
func securityGroupOf(rd state.Reader, g *networks.SecurityGroup) SecurityGroup {
	v := SecurityGroup{ID: string(g.ID), Name: g.Name, Description: g.Description, ProjectID: g.ProjectID}
	for _, r := range networks.StoredRules(rd, g.ID) {
		if !r.Egress && r.RemoteAddressGroupID == "" { // Nova has no form for address groups
			v.Rules = append(v.Rules, ruleOf(rd, r))
		}
	}
	return v
}

func ruleOf(rd state.Reader, r *networks.SecurityGroupRule) SecurityGroupRule {
	port := func(n *int, widest int64) *int64 {
		switch {
		case n != nil:
			return new(int64(*n))
		case r.Protocol == "":
			return nil
		case r.Protocol == "tcp" || r.Protocol == "udp":
			return &widest
		}
		return new(int64(-1))
	}
	v := SecurityGroupRule{ID: string(r.ID), GroupID: string(r.GroupID), Protocol: r.Protocol,
		FromPort: port(r.PortMin, 1),
		ToPort:   port(r.PortMax, 65535)}
	switch {
	case r.RemoteGroupID != "":
		v.SourceID = string(r.RemoteGroupID)
		if g := networks.GetSecurityGroup(rd, r.RemoteGroupID); g != nil {
			v.SourceName, v.SourceProject = g.Name, g.ProjectID
		}
	case r.RemotePrefix.IsValid():
		v.CIDR = r.RemotePrefix.String()
	case r.IPVersion == 6:
		v.CIDR = "::/0"
	default:
		v.CIDR = "0.0.0.0/0"
	}
	return v
}

// SecurityGroups returns the groups of the caller's project, or with all those of every project.
func (c *clusterNetworks) SecurityGroups(ctx context.Context, caller policy.Caller, all bool) ([]SecurityGroup, error) {
	if err := c.EnsureDefaultGroup(ctx, caller); err != nil {
		return nil, err
	}
	q := network.Query[networks.SecurityGroup]{}
	if !all {
		q.Equal = map[string][]string{"project_id": {string(caller.ProjectID)}}
	}
	rd, found, err := c.Service.SecurityGroups.List(ctx, caller, q)
	if err != nil {
		return nil, err
	}
	list := make([]SecurityGroup, len(found))
	for i, g := range found {
		list[i] = securityGroupOf(rd, g)
	}
	return list, nil
}

// groupError converts an error about a group or rule to that of Nova.
func groupError(err error, id string) error {
	if structs.IsKind(err, structs.KindNotFound) {
		return noSecurityGroup(id)
	}
	return invalidIf(err, networks.ReasonGroupInUse, networks.ReasonGroupIsDefault, networks.ReasonGroupCannotRename,
		networks.ReasonDefaultGroupExists, networks.ReasonRuleExists)
}

// SecurityGroup returns a group by its id.
func (c *clusterNetworks) SecurityGroup(ctx context.Context, caller policy.Caller, id string) (*SecurityGroup, error) {
	rd, g, err := c.Service.SecurityGroups.Find(ctx, caller, structs.SecurityGroupID(id))
	if err != nil {
		return nil, groupError(err, id)
	}
	return new(securityGroupOf(rd, g)), nil
}

// CreateSecurityGroup creates a group in the caller's project.
func (c *clusterNetworks) CreateSecurityGroup(ctx context.Context, caller policy.Caller, name,
	description string) (*SecurityGroup, error) {
	g := networks.SecurityGroup{}
	g.Name, g.Description = name, description
	made, err := c.Service.SecurityGroups.Create(ctx, caller, []network.Creation[networks.SecurityGroup]{{Spec: g}})
	if err != nil {
		return nil, groupError(err, name)
	}
	return c.SecurityGroup(ctx, caller, string(made[0].ID))
}

// UpdateSecurityGroup changes the name and the description of a group.
func (c *clusterNetworks) UpdateSecurityGroup(ctx context.Context, caller policy.Caller, id, name,
	description string) (*SecurityGroup, error) {
	if _, err := c.Service.SecurityGroups.Update(ctx, caller, structs.SecurityGroupID(id),
		network.Change[networks.SecurityGroup]{Apply: func(g *networks.SecurityGroup) {
			g.Name, g.Description = name, description
		}}); err != nil {
		return nil, groupError(err, id)
	}
	return c.SecurityGroup(ctx, caller, id)
}

// DeleteSecurityGroup deletes a group.
func (c *clusterNetworks) DeleteSecurityGroup(ctx context.Context, caller policy.Caller, id string) error {
	return groupError(c.Service.SecurityGroups.Delete(ctx, caller, structs.SecurityGroupID(id), nil), id)
}

// storedRule is the reverse of ruleOf.
func storedRule(rule SecurityGroupRule) (networks.SecurityGroupRule, error) {
	port := func(n *int64) *int {
		if n == nil || *n < 0 {
			return nil
		}
		return new(int(*n))
	}
	r := networks.SecurityGroupRule{GroupID: structs.SecurityGroupID(rule.GroupID), IPVersion: 4,
		Protocol: rule.Protocol,
		PortMin:  port(rule.FromPort), PortMax: port(rule.ToPort),
		RemoteGroupID: structs.SecurityGroupID(rule.SourceID)}
	if rule.CIDR != "" {
		prefix, err := netip.ParsePrefix(rule.CIDR)
		if err != nil || prefix.Addr().Is4In6() {
			return r, invalid("%s is not a valid IP network.", rule.CIDR)
		}
		r.RemotePrefix = prefix
		if prefix.Addr().Is6() {
			r.IPVersion = 6
		}
	}
	return r, nil
}

// CreateSecurityGroupRule allows incoming traffic.
func (c *clusterNetworks) CreateSecurityGroupRule(ctx context.Context, caller policy.Caller,
	rule SecurityGroupRule) (*SecurityGroupRule, error) {
	r, err := storedRule(rule)
	if err != nil {
		return nil, err
	}
	made, err := c.SecurityGroupRules.Create(ctx, caller, []network.Creation[networks.SecurityGroupRule]{{Spec: r}})
	if err != nil {
		return nil, groupError(err, rule.GroupID)
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return new(ruleOf(rd, made[0])), nil
}

// DeleteSecurityGroupRule deletes a rule.
func (c *clusterNetworks) DeleteSecurityGroupRule(ctx context.Context, caller policy.Caller, id string) error {
	err := c.SecurityGroupRules.Delete(ctx, caller, structs.SecurityGroupRuleID(id), nil)
	if structs.IsKind(err, structs.KindNotFound) {
		return notFound("Security group rule %s not found.", id)
	}
	return err
}

// InstanceSecurityGroups returns the groups of an instance's ports.
func (c *clusterNetworks) InstanceSecurityGroups(ctx context.Context, _ policy.Caller,
	ins *instances.Instance) ([]SecurityGroup, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	var list []SecurityGroup
	for _, id := range networks.DeviceGroups(rd, ins.ID) {
		if g := networks.GetSecurityGroup(rd, id); g != nil {
			list = append(list, securityGroupOf(rd, g))
		}
	}
	return list, nil
}

// AddSecurityGroup puts all ports of an instance into a group. It changes none if one of them has
// no port security.
func (c *clusterNetworks) AddSecurityGroup(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	name string) error {
	g, err := c.groupNamed(ctx, caller, name)
	if err != nil {
		return err
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	for _, p := range networks.DevicePorts(rd, string(ins.ID)) {
		if p.NoSecurity {
			return errNoPortSecurity
		}
	}
	n, err := c.updatePorts(ctx, caller, ins, func(*networks.Port) bool { return true }, nil,
		func(p *networks.Port) { p.Groups = append(p.Groups, g.ID) })
	if err == nil && n == 0 {
		return notFound("instance_id %s could not be found as device id on any ports", ins.ID)
	}
	return invalidIf(err, networks.ReasonGroupConflict)
}

// RemoveSecurityGroup takes all ports of an instance out of a group.
func (c *clusterNetworks) RemoveSecurityGroup(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	name string) error {
	g, err := c.groupNamed(ctx, caller, name)
	if err != nil {
		return err
	}
	member := func(p *networks.Port) bool { return slices.Contains(p.Groups, g.ID) }
	n, err := c.updatePorts(ctx, caller, ins, member, nil, func(p *networks.Port) {
		p.Groups = slices.DeleteFunc(p.Groups, func(id structs.SecurityGroupID) bool { return id == g.ID })
	})
	if err == nil && n == 0 {
		return notFound("Security group %s is not associated with the instance %s", name, ins.ID)
	}
	return err
}

package vmsource

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
)

// fieldsOf returns the named fields of an item that are set.
func fieldsOf(item object, names ...string) object {
	fields := object{}
	for _, name := range names {
		if item[name] != nil {
			fields[name] = item[name]
		}
	}
	return fields
}

// create makes a resource of the Network API, and returns its id.
func create(ctx context.Context, to API, path, key string, fields object) (string, error) {
	var created map[string]struct{ ID string }
	err := to(ctx, http.MethodPost, path, object{key: fields}, &created)
	return created[key].ID, err
}

// HasNetwork reports whether a port of the machine that Read has returned is on a network with this name.
func (c *Cloud) HasNetwork(name string) bool { return c.networkIDs[name] != "" }

// CopyNetwork creates the network of a port, with its subnets, in another cloud, and returns its id. After an error
// it leaves nothing, so that the next run does not take a part for the whole.
func (c *Cloud) CopyNetwork(ctx context.Context, name string, to API) (id string, err error) {
	var listed struct{ Subnets []object }
	if err := c.Network.get(ctx, "subnets?network_id="+url.QueryEscape(c.networkIDs[name]), &listed); err != nil {
		return "", err
	}
	id, err = create(ctx, to, "networks", "network", object{"name": name})
	if err != nil {
		return "", err
	}
	for _, s := range listed.Subnets {
		fields := fieldsOf(s, "name", "description", "cidr", "ip_version", "enable_dhcp", "allocation_pools",
			"dns_nameservers", "host_routes", "ipv6_ra_mode", "ipv6_address_mode")
		fields["network_id"], fields["gateway_ip"] = id, s["gateway_ip"] // null is a subnet without a gateway
		if _, err := create(ctx, to, "subnets", "subnet", fields); err != nil {
			_ = to(context.WithoutCancel(ctx), http.MethodDelete, "networks/"+id, nil, nil)
			return "", err
		}
	}
	return id, nil
}

type cloudGroup struct {
	ID, Name, Description string
	Stateful              *bool
	Rules                 []object `json:"security_group_rules"`
}

func (c *Cloud) group(ctx context.Context, id string) (*cloudGroup, error) {
	var shown struct {
		Group cloudGroup `json:"security_group"`
	}
	err := c.Network.get(ctx, "security-groups/"+url.PathEscape(id), &shown)
	return &shown.Group, err
}

// groupCopy is one call of CopyGroups.
type groupCopy struct {
	*Cloud
	to      API
	here    map[string]string      // the ids in the other cloud, by name
	names   map[string]string      // of the source's groups, by id
	missing map[string]*cloudGroup // by name
}

// CopyGroups creates the security groups of a machine that a project in another cloud lacks by name, and those that
// their rules name. It returns their names; with dryRun it does nothing else. After an error it leaves nothing.
func (c *Cloud) CopyGroups(ctx context.Context, m *Machine, to API, project string, dryRun bool) ([]string, error) {
	var listed struct {
		Groups []cloudGroup `json:"security_groups"`
	}
	if err := to.get(ctx, "security-groups?project_id="+url.QueryEscape(project), &listed); err != nil {
		return nil, err
	}
	g := &groupCopy{Cloud: c, to: to, here: map[string]string{}, names: map[string]string{},
		missing: map[string]*cloudGroup{}}
	for _, own := range listed.Groups {
		g.here[own.Name] = own.ID
	}
	for _, p := range m.Ports {
		for _, used := range p.SecurityGroups {
			if err := g.collect(ctx, used.ID); err != nil {
				return nil, err
			}
		}
	}
	names := slices.Sorted(maps.Keys(g.missing))
	if dryRun {
		return names, nil
	}
	err := g.createAll(ctx, names)
	for _, name := range names {
		if err != nil && g.here[name] != "" {
			_ = to(context.WithoutCancel(ctx), http.MethodDelete, "security-groups/"+g.here[name], nil, nil)
		}
	}
	return names, err
}

// collect notes a group if it is missing, and then the groups that its rules name.
func (g *groupCopy) collect(ctx context.Context, id string) error {
	if _, seen := g.names[id]; seen || id == "" {
		return nil
	}
	group, err := g.group(ctx, id)
	if err != nil {
		return err
	}
	g.names[id] = group.Name
	if g.here[group.Name] != "" || group.Name == "default" { // each project has its own
		return nil
	}
	if _, twice := g.missing[group.Name]; twice {
		return fmt.Errorf("the source has two security groups named %.80q (want one of them renamed)", group.Name)
	}
	g.missing[group.Name] = group
	for _, rule := range group.Rules {
		remote, _ := rule["remote_group_id"].(string)
		if err := g.collect(ctx, remote); err != nil {
			return err
		}
	}
	return nil
}

func (g *groupCopy) createAll(ctx context.Context, names []string) error {
	// All groups come first, because rules may name each other's.
	for _, name := range names {
		if err := g.createEmpty(ctx, g.missing[name]); err != nil {
			return err
		}
	}
	for _, name := range names {
		for _, rule := range g.missing[name].Rules {
			if err := g.createRule(ctx, name, rule); err != nil {
				return err
			}
		}
	}
	return nil
}

// createEmpty creates a group without the rules for egress that a new one has.
func (g *groupCopy) createEmpty(ctx context.Context, group *cloudGroup) error {
	fields := object{"name": group.Name, "description": group.Description}
	if group.Stateful != nil && !*group.Stateful {
		fields["stateful"] = false
	}
	var created struct {
		Group cloudGroup `json:"security_group"`
	}
	if err := g.to(ctx, http.MethodPost, "security-groups", object{"security_group": fields}, &created); err != nil {
		return err
	}
	g.here[group.Name] = created.Group.ID
	for _, rule := range created.Group.Rules {
		id, _ := rule["id"].(string)
		if err := g.to(ctx, http.MethodDelete, "security-group-rules/"+id, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

func (g *groupCopy) createRule(ctx context.Context, group string, rule object) error {
	fields := fieldsOf(rule, "description", "direction", "ethertype", "protocol", "port_range_min", "port_range_max",
		"remote_ip_prefix")
	fields["security_group_id"] = g.here[group]
	remote, _ := rule["remote_group_id"].(string)
	// Without its remote side a rule would admit everyone.
	if rule["remote_address_group_id"] != nil || (remote != "" && g.here[g.names[remote]] == "") {
		g.Warn("Warning: a rule of the security group %q is left out, because its remote group does not exist here.",
			group)
		return nil
	}
	if remote != "" {
		fields["remote_group_id"] = g.here[g.names[remote]]
	}
	_, err := create(ctx, g.to, "security-group-rules", "security_group_rule", fields)
	return err
}

package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// mapNetworks finds a network for each interface. What a server of OpenStack needs is created if it is missing.
func (c *instanceImport) mapNetworks(ctx context.Context, q *request) error {
	m := c.machine
	var names []string
	for _, p := range m.Ports {
		names = append(names, p.NetworkName)
	}
	for _, old := range slices.Sorted(maps.Keys(c.networks)) {
		if !slices.Contains(names, old) {
			return fmt.Errorf("the machine has no interface on a network %q (want one of [%s])", old, joined(names))
		}
	}
	m.Ports = slices.DeleteFunc(m.Ports, func(p target.Port) bool {
		name, mapped := c.networks[p.NetworkName]
		return mapped && name == ""
	})
	if len(m.Ports) == 0 {
		return nil
	}
	in, err := q.networkAPI()
	if err != nil {
		return err
	}
	c.req.Networks = map[string]string{}
	for _, p := range m.Ports {
		if _, found := c.req.Networks[p.NetworkName]; found {
			continue
		}
		c.req.Networks[p.NetworkName], err = c.networkFor(ctx, q, in, p.NetworkName)
		if err != nil {
			return err
		}
	}
	if c.cloud == nil {
		return nil
	}
	groups, err := c.cloud.CopyGroups(ctx, m, in.call, in.project, c.req.DryRun)
	for _, name := range groups {
		m.Notes = append(m.Notes, fmt.Sprintf("The import creates the security group %q with its rules.", name))
	}
	return err
}

// networkFor returns the id of the network for one of the source. In a dry run it is "" for one to be created.
func (c *instanceImport) networkFor(ctx context.Context, q *request, in *service, old string) (string, error) {
	if name, mapped := c.networks[old]; mapped {
		return q.idOf(ctx, networkResource, name)
	}
	item, err := networkResource.find(ctx, in, old)
	// A name such as "ab12" must not count as the beginning of another network's id.
	if err == nil && (item.text("name") == old || item.text("id") == old) {
		return item.text("id"), nil
	}
	if err != nil && !errors.As(err, new(missingError)) {
		return "", err
	}
	if c.cloud == nil || !c.cloud.HasNetwork(old) {
		return "", fmt.Errorf("the project has no network %q (want -network '%s=NETWORK', or -network '%[2]s=' to "+
			"leave its interfaces out)", old, printable(old))
	}
	c.machine.Notes = append(c.machine.Notes, fmt.Sprintf("The import creates the network %q with its subnets and "+
		"without a router, and keeps the addresses on it.", old))
	if c.req.DryRun {
		return "", nil
	}
	return c.cloud.CopyNetwork(ctx, old, in.call)
}

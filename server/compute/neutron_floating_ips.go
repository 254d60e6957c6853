package compute

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (c *neutronNetworks) externalNetworks(ctx context.Context, caller policy.Caller) ([]neutron.Network, error) {
	return neutron.List[neutron.Network](ctx, c.as(caller), url.Values{"router:external": {"True"}})
}

// Pools returns the names of the external networks.
func (c *neutronNetworks) Pools(ctx context.Context, caller policy.Caller) ([]string, error) {
	found, err := c.externalNetworks(ctx, caller)
	var names []string
	for _, n := range found {
		names = append(names, cmp.Or(n.Name, n.ID))
	}
	return names, err
}

// views returns floating IPs as Nova's API has them.
func (c *neutronNetworks) views(ctx context.Context, caller policy.Caller,
	found []neutron.FloatingIP) ([]FloatingIP, error) {
	pools, err := c.externalNetworks(ctx, caller)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, f := range found {
		if f.PortID != nil {
			ids = append(ids, *f.PortID)
		}
	}
	ports, err := neutron.ListBy[neutron.Port](ctx, c.as(caller), "id", ids)
	if err != nil {
		return nil, err
	}
	list := make([]FloatingIP, len(found))
	for i, f := range found {
		v := FloatingIP{ID: f.ID, Address: f.Address, Pool: f.NetworkID}
		if n := slices.IndexFunc(pools, func(n neutron.Network) bool { return n.ID == f.NetworkID }); n >= 0 {
			v.Pool = cmp.Or(pools[n].Name, f.NetworkID)
		}
		if f.PortID != nil && f.FixedIP != nil {
			v.FixedIP = *f.FixedIP
			if n := slices.IndexFunc(ports, func(p neutron.Port) bool { return p.ID == *f.PortID }); n >= 0 {
				v.InstanceID = structs.InstanceID(ports[n].DeviceID)
			}
		}
		list[i] = v
	}
	return list, nil
}

// FloatingIPs returns the floating IPs of the caller's project.
func (c *neutronNetworks) FloatingIPs(ctx context.Context, caller policy.Caller) ([]FloatingIP, error) {
	found, err := neutron.List[neutron.FloatingIP](ctx, c.as(caller), url.Values{
		"tenant_id": {string(caller.ProjectID)}})
	if err != nil {
		return nil, err
	}
	return c.views(ctx, caller, found)
}

func noFloatingIP(err error, id string) error {
	if structs.IsKind(err, structs.KindNotFound) {
		return notFound("Floating IP not found for ID %s", id)
	}
	return err
}

// FloatingIP returns a floating IP by its id.
func (c *neutronNetworks) FloatingIP(ctx context.Context, caller policy.Caller, id string) (*FloatingIP, error) {
	f, err := neutron.Show[neutron.FloatingIP](ctx, c.as(caller), id)
	if err != nil {
		return nil, noFloatingIP(err, id)
	}
	list, err := c.views(ctx, caller, []neutron.FloatingIP{*f})
	if err != nil {
		return nil, err
	}
	return &list[0], nil
}

// Allocate takes an address from an external network, which pool names by its name or id.
func (c *neutronNetworks) Allocate(ctx context.Context, caller policy.Caller, pool string) (*FloatingIP, error) {
	found, err := c.externalNetworks(ctx, caller)
	if err != nil {
		return nil, err
	}
	for _, n := range found {
		if pool != "" && pool != n.Name && pool != n.ID {
			continue
		}
		made, err := neutron.Create[neutron.FloatingIP](ctx, c.as(caller), map[string]any{"floating_network_id": n.ID,
			"tenant_id": caller.ProjectID})
		switch reason := neutron.ReasonOf(err); {
		case reason == neutron.NoAddress || reason == neutron.NoExternal:
			return nil, notFound("No more floating IPs in pool %s.", cmp.Or(n.Name, n.ID))
		case reason == neutron.OverQuota:
			return nil, structs.Errorf(structs.KindQuota, "IP allocation over quota in pool %s.", cmp.Or(n.Name, n.ID))
		case err != nil:
			return nil, err
		}
		return c.FloatingIP(ctx, caller, made.ID)
	}
	return nil, notFound("Floating IP pool not found.")
}

// Release deletes a floating IP.
func (c *neutronNetworks) Release(ctx context.Context, caller policy.Caller, id string) error {
	f, err := c.FloatingIP(ctx, caller, id)
	if err != nil {
		return err
	}
	if err := neutron.Delete[neutron.FloatingIP](ctx, c.as(caller), id); err != nil {
		return noFloatingIP(err, id)
	}
	if f.InstanceID != "" {
		c.Changed(f.InstanceID)
	}
	return nil
}

// byAddress returns the floating IP of the caller's project with an address.
func (c *neutronNetworks) byAddress(ctx context.Context, caller policy.Caller, address string) (*neutron.FloatingIP,
	error) {
	found, err := neutron.List[neutron.FloatingIP](ctx, c.as(caller), url.Values{"floating_ip_address": {address},
		"tenant_id": {string(caller.ProjectID)}})
	if err == nil && len(found) == 0 {
		err = notFound("floating IP not found")
	}
	if err != nil {
		return nil, err
	}
	return &found[0], nil
}

// AssociateFloatingIP makes a floating IP lead to an address of an instance.
func (c *neutronNetworks) AssociateFloatingIP(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	floating, fixed string) error {
	f, err := c.byAddress(ctx, caller, floating)
	if err != nil {
		return err
	}
	ports, err := c.ports(ctx, caller, ins)
	if err != nil {
		return err
	}
	for _, p := range ports {
		if slices.ContainsFunc(p.FixedIPs, func(ip neutron.FixedIP) bool { return ip.Address == fixed }) {
			return c.lead(ctx, caller, ins, f, map[string]any{"port_id": p.ID, "fixed_ip_address": fixed})
		}
	}
	return invalid("Specified fixed address not assigned to instance")
}

// lead changes where a floating IP leads. Another instance may lose the address.
func (c *neutronNetworks) lead(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	f *neutron.FloatingIP, body map[string]any) error {
	if f.PortID != nil {
		if p, err := neutron.Show[neutron.Port](ctx, c.as(caller), *f.PortID); err == nil && p.DeviceID != "" {
			defer c.Changed(structs.InstanceID(p.DeviceID))
		}
	}
	if _, err := neutron.Update[neutron.FloatingIP](ctx, c.as(caller), f.ID, body); err != nil {
		return err
	}
	c.reread(ctx, ins.ID)
	return nil
}

// DisassociateFloatingIP makes a floating IP lead nowhere.
func (c *neutronNetworks) DisassociateFloatingIP(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	floating string) error {
	f, err := c.byAddress(ctx, caller, floating)
	if err != nil {
		return err
	}
	return c.lead(ctx, caller, ins, f, map[string]any{"port_id": nil})
}

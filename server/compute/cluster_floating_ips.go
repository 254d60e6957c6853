package compute

import (
	"context"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// externalNetworks returns the networks that floating IPs come from.
func (c *clusterNetworks) externalNetworks(ctx context.Context, caller policy.Caller) ([]*networks.Network, error) {
	_, found, err := c.Service.Networks.List(ctx, caller, network.Query[networks.Network]{
		Match: func(rd state.Reader, n *networks.Network) bool { return network.ExternalFor(rd, caller, n) }})
	return found, err
}

// poolName returns the name of an external network in Nova's API: its id if it has no name.
func poolName(n *networks.Network) string {
	if n.Name == "" {
		return string(n.ID)
	}
	return n.Name
}

// Pools returns the names of the external networks.
func (c *clusterNetworks) Pools(ctx context.Context, caller policy.Caller) ([]string, error) {
	found, err := c.externalNetworks(ctx, caller)
	var names []string
	for _, n := range found {
		names = append(names, poolName(n))
	}
	return names, err
}

func floatingIPOf(rd state.Reader, f *networks.FloatingIP) FloatingIP {
	v := FloatingIP{ID: string(f.ID), Address: f.Address.String()}
	if n := networks.GetNetwork(rd, f.NetworkID); n != nil {
		v.Pool = poolName(n)
	}
	if p := networks.GetPort(rd, f.PortID); p != nil {
		v.FixedIP, v.InstanceID = f.FixedIP.String(), structs.InstanceID(p.DeviceID)
	}
	return v
}

// FloatingIPs returns the floating IPs of the caller's project.
func (c *clusterNetworks) FloatingIPs(ctx context.Context, caller policy.Caller) ([]FloatingIP, error) {
	rd, found, err := c.Service.FloatingIPs.List(ctx, caller, network.Query[networks.FloatingIP]{
		Equal: map[string][]string{"project_id": {string(caller.ProjectID)}}})
	if err != nil {
		return nil, err
	}
	list := make([]FloatingIP, len(found))
	for i, f := range found {
		list[i] = floatingIPOf(rd, f)
	}
	return list, nil
}

// FloatingIP returns a floating IP by its id.
func (c *clusterNetworks) FloatingIP(ctx context.Context, caller policy.Caller, id string) (*FloatingIP, error) {
	rd, f, err := c.Service.FloatingIPs.Find(ctx, caller, structs.FloatingIPID(id))
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, notFound("Floating IP not found for ID %s", id)
	}
	if err != nil {
		return nil, err
	}
	return new(floatingIPOf(rd, f)), nil
}

// Allocate takes an address from an external network, which pool names by its name or id.
func (c *clusterNetworks) Allocate(ctx context.Context, caller policy.Caller, pool string) (*FloatingIP, error) {
	found, err := c.externalNetworks(ctx, caller)
	if err != nil {
		return nil, err
	}
	for _, n := range found {
		if pool != "" && pool != n.Name && pool != string(n.ID) {
			continue
		}
		spec := networks.FloatingIPSpec{FloatingIP: networks.FloatingIP{NetworkID: n.ID}}
		made, err := c.Service.FloatingIPs.Create(ctx, caller, []network.Creation[networks.FloatingIPSpec]{
			{Spec: spec}})
		switch {
		case network.ReasonOf(err) == networks.ReasonNoAddress:
			return nil, notFound("No more floating IPs in pool %s.", poolName(n))
		case structs.IsKind(err, structs.KindQuota):
			return nil, structs.Errorf(structs.KindQuota, "IP allocation over quota in pool %s.", poolName(n))
		case err != nil:
			return nil, err
		}
		return c.FloatingIP(ctx, caller, string(made[0].ID))
	}
	return nil, notFound("Floating IP pool not found.")
}

// Release deletes a floating IP.
func (c *clusterNetworks) Release(ctx context.Context, caller policy.Caller, id string) error {
	err := c.Service.FloatingIPs.Delete(ctx, caller, structs.FloatingIPID(id), nil)
	if structs.IsKind(err, structs.KindNotFound) {
		return notFound("Floating IP not found for ID %s", id)
	}
	return err
}

// byAddress returns the floating IP of the caller's project with an address.
func (c *clusterNetworks) byAddress(ctx context.Context, caller policy.Caller, address string) (*networks.FloatingIP,
	error) {
	a, err := netip.ParseAddr(address)
	if err != nil {
		return nil, notFound("floating IP not found")
	}
	_, found, err := c.Service.FloatingIPs.List(ctx, caller, network.Query[networks.FloatingIP]{
		Equal: map[string][]string{"project_id": {string(caller.ProjectID)}},
		Match: func(_ state.Reader, f *networks.FloatingIP) bool { return f.Address == a }})
	if err == nil && len(found) == 0 {
		err = notFound("floating IP not found")
	}
	if err != nil {
		return nil, err
	}
	return found[0], nil
}

// AssociateFloatingIP makes a floating IP lead to an address of an instance.
func (c *clusterNetworks) AssociateFloatingIP(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	floating, fixed string) error {
	f, err := c.byAddress(ctx, caller, floating)
	if err != nil {
		return err
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	for _, i := range InterfacesOf(rd, ins.ID) {
		for _, ip := range i.FixedIPs {
			if ip.Address == fixed {
				return c.lead(ctx, caller, f.ID, structs.PortID(i.PortID), fixed)
			}
		}
	}
	return invalid("Specified fixed address not assigned to instance")
}

// lead makes a floating IP lead to an address of a port, or to none if port is "".
func (c *clusterNetworks) lead(ctx context.Context, caller policy.Caller, id structs.FloatingIPID, port structs.PortID,
	fixed string) error {
	address, _ := netip.ParseAddr(fixed) // invalid for ""
	_, err := c.Service.FloatingIPs.Update(ctx, caller, id, network.Change[networks.FloatingIPSpec]{
		Given: network.Given{"port_id"},
		Apply: func(s *networks.FloatingIPSpec) { s.FloatingIP.PortID, s.FloatingIP.FixedIP = port, address }})
	return invalidIf(err, networks.ReasonGatewayNotFound, networks.ReasonFloatingIPAssociated)
}

// DisassociateFloatingIP makes a floating IP lead nowhere.
func (c *clusterNetworks) DisassociateFloatingIP(ctx context.Context, caller policy.Caller, _ *instances.Instance,
	floating string) error {
	f, err := c.byAddress(ctx, caller, floating)
	if err != nil {
		return err
	}
	return c.lead(ctx, caller, f.ID, "", "")
}

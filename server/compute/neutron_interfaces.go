package compute

import (
	"context"
	"net/url"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// PortChanged has the ports of an instance read again soon.
func (c *neutronNetworks) PortChanged(id structs.InstanceID) { c.Changed(id) }

// Interfaces returns the interfaces of an instance with their present state. While Neutron is down,
// it returns the last known state.
func (c *neutronNetworks) Interfaces(ctx context.Context, _ policy.Caller,
	ins *instances.Instance) ([]Interface, error) {
	if err := c.Refresh(ctx, c.core, ins.ID); err != nil && !structs.IsKind(err, structs.KindUnavailable) {
		return nil, err
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return InterfacesOf(rd, ins.ID), nil
}

// AttachInterface adds an interface to an instance, and waits until the guest has it.
func (c *neutronNetworks) AttachInterface(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	spec InterfaceSpec) (*Interface, error) {
	choice, requests := NetworksAuto, []NetworkRequest(nil)
	if spec.PortID != "" || spec.NetworkID != "" {
		choice, requests = NetworksListed, []NetworkRequest{{PortID: spec.PortID, NetworkID: spec.NetworkID,
			FixedIP: spec.Address}}
	}
	owner := caller
	owner.ProjectID = ins.ProjectID // an administrator attaches ports of the instance's project
	wishes, err := c.wishes(ctx, owner, choice, requests, nil)
	if err != nil {
		return nil, err
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if networks.GetAgent(rd, ins.HostID).OnlySwitches() {
		return nil, invalid("The host of instance %s cannot connect the port: the virtual switches of the hypervisor "+
			"do not serve ports of an external Network service.", ins.ID)
	}
	wishes[0].tag = spec.Tag
	op := newOperation(caller, ins, instances.OpAttachInterface)
	var port networks.ExternalPort
	err = c.reserve(ctx, owner, []string{string(op.ID)}, func(ctx context.Context) (int, error) {
		ports, err := c.makePorts(ctx, owner, []string{string(op.ID)}, wishes)
		if err != nil {
			return 0, err
		}
		port = ports[0][0]
		_, err = commands.OperationExternalAttach.Propose(ctx, c.core, &instances.OperationExternalAttachRequest{
			External: port, OperationCreateRequest: instances.OperationCreateRequest{Operation: op,
				Admin: caller.IsAdmin(), Now: structs.TimeOf(c.Now())}})
		return 1, err
	})
	if err != nil {
		return nil, err
	}
	if err := waitFor(ctx, c.core, op.ID); err != nil {
		return nil, err
	}
	rd, err = c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	for _, i := range InterfacesOf(rd, ins.ID) {
		if i.PortID == string(port.ID) {
			return &i, nil
		}
	}
	return nil, conflict("Port %s was removed while it was attached", port.ID)
}

// DetachInterface begins to remove an interface from an instance.
func (c *neutronNetworks) DetachInterface(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	portID string) error {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(networks.ExternalPorts(rd, ins.ID), func(p networks.ExternalPort) bool {
		return string(p.ID) == portID
	}) {
		return NoPort(portID)
	}
	op := newOperation(caller, ins, instances.OpDetachInterface)
	op.Args.PortID = structs.PortID(portID)
	_, err = commands.OperationCreate.Propose(ctx, c.core, &instances.OperationCreateRequest{Operation: op,
		Admin: caller.IsAdmin(), Now: structs.TimeOf(c.Now())})
	return err
}

// ports returns the ports of an instance that the caller may see.
func (c *neutronNetworks) ports(ctx context.Context, caller policy.Caller, ins *instances.Instance) ([]neutron.Port,
	error) {
	return neutron.List[neutron.Port](ctx, c.as(caller), url.Values{"device_id": {string(ins.ID)}})
}

// updatePort changes a port in the name of the caller, and has the instance's ports read again.
func (c *neutronNetworks) updatePort(ctx context.Context, caller policy.Caller, ins *instances.Instance, id string,
	body map[string]any) error {
	if _, err := neutron.Update[neutron.Port](ctx, c.as(caller), id, body); err != nil {
		return portError(err)
	}
	c.reread(ctx, ins.ID)
	return nil
}

// reread reads the ports of an instance again after a change. The change has succeeded, so that an
// error is no reason to report a failure.
func (c *neutronNetworks) reread(ctx context.Context, id structs.InstanceID) {
	if err := c.Refresh(ctx, c.core, id); err != nil {
		c.Changed(id)
	}
}

// AddFixedIP gives an instance another address of a network that it is connected to.
func (c *neutronNetworks) AddFixedIP(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	networkID string) error {
	ports, err := c.ports(ctx, caller, ins)
	if err != nil {
		return err
	}
	for _, p := range ports {
		if p.NetworkID == networkID && len(p.FixedIPs) > 0 {
			return c.updatePort(ctx, caller, ins, p.ID, map[string]any{
				"fixed_ips": append(p.FixedIPs, neutron.FixedIP{SubnetID: p.FixedIPs[0].SubnetID})})
		}
	}
	return notFound("Network %s could not be found for instance %s.", networkID, ins.ID)
}

// RemoveFixedIP takes an address from an instance.
func (c *neutronNetworks) RemoveFixedIP(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	address string) error {
	ports, err := c.ports(ctx, caller, ins)
	if err != nil {
		return err
	}
	has := func(ip neutron.FixedIP) bool { return ip.Address == address }
	for _, p := range ports {
		if slices.ContainsFunc(p.FixedIPs, has) {
			return c.updatePort(ctx, caller, ins, p.ID, map[string]any{"fixed_ips": slices.DeleteFunc(p.FixedIPs, has)})
		}
	}
	return invalid("Instance %s does not have fixed IP '%s'.", ins.ID, address)
}

package compute

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// attachTimeout is how long a request waits until the guest has its new interface. The operation
// goes on afterwards.
const attachTimeout = 60 * time.Second

// AttachInterface adds an interface to an instance, and waits until the guest has it.
func (c *clusterNetworks) AttachInterface(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	spec InterfaceSpec) (*Interface, error) {
	choice, requests := NetworksOnly, []NetworkRequest(nil)
	if spec.PortID != "" || spec.NetworkID != "" {
		choice, requests = NetworksListed, []NetworkRequest{{PortID: spec.PortID, NetworkID: spec.NetworkID,
			FixedIP: spec.Address, Tag: spec.Tag}}
	}
	ports, err := c.devicePorts(ctx, caller, ins.ProjectID, choice, requests, nil)
	if errors.Is(err, errAmbiguousNetwork) {
		return nil, invalid("%s", err)
	}
	if err != nil {
		return nil, err
	}
	if len(ports) == 0 {
		return nil, invalid("No specific network was requested and none are available for project %s.", ins.ProjectID)
	}
	if err := checkHostCan(ctx, c.core, ins, instances.AbilityNetworks); err != nil {
		return nil, err
	}
	port := &ports[0]
	if err := c.checkHostCarries(ctx, ins, port); err != nil {
		return nil, err
	}
	if err := checkHyperVHotplug(ins); err != nil {
		return nil, err
	}
	port.Tag = spec.Tag
	if port.New != nil {
		port.New.Port.ID = structs.PortID(nomadlike.NewUUID())
	}
	op := newOperation(caller, ins, instances.OpAttachInterface)
	if _, err := commands.OperationCreate.Propose(ctx, c.core, &instances.OperationCreateRequest{
		Operation: op, Port: port,
		Admin: caller.IsAdmin(), Now: structs.TimeOf(time.Now())}); err != nil {
		return nil, invalidIf(err, networks.ReasonNoAddress)
	}
	if err := waitFor(ctx, c.core, op.ID); err != nil {
		return nil, err
	}
	id := port.PortID
	if port.New != nil {
		id = port.New.Port.ID
	}
	list, err := c.Interfaces(ctx, caller, ins)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list, func(i Interface) bool { return i.PortID == string(id) })
	if i < 0 {
		return nil, conflict("Port %s was removed while it was attached", id)
	}
	return &list[i], nil
}

// checkHostCarries refuses a port that would not work on the host of the instance. The message names neither
// the host nor its physical networks.
func (c *clusterNetworks) checkHostCarries(ctx context.Context, ins *instances.Instance,
	wish *networks.DevicePort) error {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	a, p := networks.GetAgent(rd, ins.HostID), networks.GetPort(rd, wish.PortID)
	if wish.New != nil {
		p = &wish.New.Port
	}
	if p != nil && p.Direct() {
		return invalid("Port %s has the vnic_type direct, and an instance gets virtual functions only when it is "+
			"placed on a host. Name the port when you create the instance.", p.ID)
	}
	if !a.OnlySwitches() || p == nil {
		return nil
	}
	n, why := networks.GetNetwork(rd, p.NetworkID), ""
	switch need := networks.RouterNeed(rd, p); {
	case n != nil && !a.Carries(n):
		why = cmp.Or(a.Missing[n.Type], "it is not connected to that network")
	case need != "":
		why = scheduler.NotServed + need
	default:
		return nil
	}
	return invalid("The host of instance %s cannot connect a port of network %s: %s.", ins.ID, p.NetworkID, why)
}

// waitFor waits until an operation has ended. It returns the error of one that failed.
func waitFor(ctx context.Context, core nomadlike.Core, id structs.OperationID) error {
	if fsm.BatchOf(ctx) != nil { // it begins with the commit
		return nil
	}
	switch op := awaitOperation(ctx, core, id, attachTimeout, hasEnded); {
	case op == nil:
		return structs.Errorf(structs.KindTimeout, "the interface is not attached yet: see the actions of the instance")
	case op.Status == instances.OpCancelled:
		return conflict("The attachment was canceled, for example because instance %s is being deleted", op.InstanceID)
	case wasRefused(op):
		return invalid("Failed to attach network adapter device to %s: %s", op.InstanceID, op.Error)
	case op.Status != instances.OpSucceeded:
		return structs.Errorf(structs.KindInternal, "Failed to attach network adapter device to %s", op.InstanceID)
	}
	return nil
}

// wasRefused reports whether an operation has failed with an error that is as public as that of a fault.
func wasRefused(op *instances.Operation) bool {
	return op.Status == instances.OpFailed &&
		(op.ErrorKind == structs.KindInvalid || op.ErrorKind == structs.KindNotSupported)
}

// DetachInterface begins to remove an interface from an instance.
func (c *clusterNetworks) DetachInterface(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	portID string) error {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	p := networks.GetPort(rd, structs.PortID(portID))
	if p == nil || p.DeviceID != string(ins.ID) {
		return NoPort(portID)
	}
	if err := checkHyperVHotplug(ins); err != nil {
		return err
	}
	op := newOperation(caller, ins, instances.OpDetachInterface)
	op.Args.PortID = p.ID
	_, err = commands.OperationCreate.Propose(ctx, c.core, &instances.OperationCreateRequest{Operation: op,
		Admin: caller.IsAdmin(), Now: structs.TimeOf(time.Now())})
	return err
}

// updatePorts changes the ports of an instance that pick selects. It returns how many there are.
func (c *clusterNetworks) updatePorts(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	pick func(*networks.Port) bool, given network.Given, change func(*networks.Port)) (int, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return 0, err
	}
	n := 0
	for _, p := range networks.DevicePorts(rd, string(ins.ID)) {
		if p.Deleted || !pick(p) {
			continue
		}
		n++
		if _, err := c.Ports.Update(ctx, caller, p.ID, network.Change[networks.PortSpec]{Given: given,
			Apply: func(s *networks.PortSpec) { change(&s.Port) }}); err != nil {
			return n, err
		}
	}
	return n, nil
}

// AddFixedIP gives an instance another address of a network that it is connected to.
func (c *clusterNetworks) AddFixedIP(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	networkID string) error {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	list := InterfacesOf(rd, ins.ID)
	i := slices.IndexFunc(list, func(i Interface) bool { return i.NetworkID == networkID })
	if i < 0 {
		return notFound("Network %s could not be found for instance %s.", networkID, ins.ID)
	}
	for _, subnet := range networks.SubnetsOf(rd, structs.NetworkID(networkID)) {
		if subnet.Automatic() { // a port has only one address there
			continue
		}
		_, err := c.Ports.Update(ctx, caller, structs.PortID(list[i].PortID), network.Change[networks.PortSpec]{
			Given: network.Given{"fixed_ips", "fixed_ips:subnet_id"},
			Apply: func(s *networks.PortSpec) {
				s.Port.FixedIPs = append(s.Port.FixedIPs, networks.FixedIP{SubnetID: subnet.ID})
			}})
		if network.ReasonOf(err) != networks.ReasonNoAddress {
			return err
		}
	}
	return invalid("No fixed IP addresses available for network: %s", networkID)
}

// RemoveFixedIP takes an address from an instance.
func (c *clusterNetworks) RemoveFixedIP(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	address string) error {
	a, _ := netip.ParseAddr(address)
	has := func(ip networks.FixedIP) bool { return ip.Address == a }
	n, err := c.updatePorts(ctx, caller, ins, func(p *networks.Port) bool {
		return slices.ContainsFunc(p.FixedIPs, has)
	}, network.Given{"fixed_ips"}, func(p *networks.Port) { p.FixedIPs = slices.DeleteFunc(p.FixedIPs, has) })
	if err == nil && n == 0 {
		return invalid("Instance %s does not have fixed IP '%s'.", ins.ID, address)
	}
	return err
}

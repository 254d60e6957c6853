package compute

import (
	"context"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// clusterNetworks connects instances to the networks of this cluster. It implements the interfaces
// Connector, Networks, FloatingIPs, SecurityGroups and Interfaces.
type clusterNetworks struct {
	*network.Service
	core nomadlike.Core
}

// ClusterNetworks adds the networks of this cluster to the other services.
func ClusterNetworks(core nomadlike.Core, n *network.Service, others Services) Services {
	c := &clusterNetworks{n, core}
	others.Connector, others.Networks, others.FloatingIPs, others.SecurityGroups, others.Interfaces = c, c, c, c, c
	return others
}

// OwnNetworks returns the Network service of this cluster, or nil with an external one.
func (s Services) OwnNetworks() *network.Service {
	if c, ok := s.Networks.(*clusterNetworks); ok {
		return c.Service
	}
	return nil
}

// Networks returns the networks that the caller may see, by name.
func (c *clusterNetworks) Networks(ctx context.Context, caller policy.Caller) ([]Network, error) {
	_, found, err := c.Service.Networks.List(ctx, caller, network.Query[networks.Network]{})
	if err != nil {
		return nil, err
	}
	list := make([]Network, len(found))
	for i, n := range found {
		list[i] = Network{ID: string(n.ID), Name: n.Name, ProjectID: n.ProjectID}
	}
	return list, nil
}

// Network returns a network that the caller may see.
func (c *clusterNetworks) Network(ctx context.Context, caller policy.Caller, id string) (*Network, error) {
	_, n, err := c.Service.Networks.Find(ctx, caller, structs.NetworkID(id))
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, notFound("Network not found")
	}
	if err != nil {
		return nil, err
	}
	return &Network{ID: string(n.ID), Name: n.Name}, nil
}

// Connect finds the ports of new instances, and refuses with the messages of Nova.
func (c *clusterNetworks) Connect(ctx context.Context, caller policy.Caller, choice NetworkChoice,
	requests []NetworkRequest, groups []string, _ int64) (*ConnectedCreate, error) {
	ports, err := c.devicePorts(ctx, caller, caller.ProjectID, choice, requests, groups)
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, invalid("%s", err)
	}
	if err != nil || len(ports) == 0 {
		return nil, err
	}
	return &ConnectedCreate{Ports: len(ports), own: ports, Propose: func(ctx context.Context,
		req *instances.InstanceCreateRequest) ([]structs.InstanceID, error) {
		connected := commands.WithPorts(req, ports, nomadlike.NewClusteredUUID)
		ids, err := commands.InstanceConnectedCreate.Propose(ctx, c.core, connected)
		return ids, invalidIf(err, networks.ReasonAddressAllocated, networks.ReasonNoAddress,
			networks.ReasonGroupConflict)
	}}, nil
}

// invalidIf gives errors with one of the reasons KindInvalid. Nova answers 400 to many requests that
// are conflicts in the Network API.
func invalidIf(err error, reasons ...networks.Reason) error {
	if slices.Contains(reasons, network.ReasonOf(err)) {
		return invalid("%s", err)
	}
	return err
}

var errAmbiguousNetwork = conflict("Multiple possible networks found, use a Network ID to be more specific.")

// devicePorts returns the ports for an instance of a project in the order of the requests. An
// unknown network or port is KindNotFound.
func (c *clusterNetworks) devicePorts(ctx context.Context, caller policy.Caller, project structs.ProjectID,
	choice NetworkChoice, requests []NetworkRequest, groups []string) ([]networks.DevicePort, error) {
	var only structs.NetworkID
	if choice != NetworksListed {
		var err error
		if only, err = c.onlyNetwork(ctx, project); err != nil || only == "" && choice == NetworksOnly {
			return nil, err
		}
	}
	ids, err := c.groupIDs(ctx, caller, groups)
	if err != nil {
		return nil, err
	}
	if only == "" && choice == NetworksAuto {
		only, err = c.EnsureTopology(ctx, caller, project)
		if network.ReasonOf(err) != "" || structs.IsKind(err, structs.KindNotSupported) {
			return nil, invalid("Unable to automatically allocate a network for project %s: %s", project, err)
		} else if err != nil {
			return nil, err
		}
	}
	if choice != NetworksListed {
		requests = []NetworkRequest{{NetworkID: string(only)}}
	}
	var ports []networks.DevicePort
	for _, r := range requests {
		own := ids
		if len(r.SecurityGroups) > 0 {
			if own, err = c.groupIDs(ctx, caller, r.SecurityGroups); err != nil {
				return nil, err
			}
		}
		p, err := c.connect(ctx, caller, project, r, own)
		if err != nil {
			return nil, err
		}
		ports = append(ports, *p)
	}
	return ports, nil
}

// onlyNetwork returns the network of a project that has one, or else the only one that an administrator has shared
// with it, or "".
func (c *clusterNetworks) onlyNetwork(ctx context.Context, project structs.ProjectID) (structs.NetworkID, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return "", err
	}
	var own []*networks.Network
	for n := range networks.ProjectNetworks(rd, project) {
		if !n.Shared && !n.External {
			own = append(own, n)
		}
	}
	if len(own) == 0 {
		own = slices.Collect(state.Where(networks.NetworkSharing.To(rd, project),
			func(n *networks.Network) bool { return !networks.Unsolicited(rd, n, project) }))
	}
	switch {
	case len(own) > 1:
		return "", errAmbiguousNetwork
	case len(own) == 1:
		return own[0].ID, nil
	}
	return "", nil
}

// connect returns the interface for one request.
func (c *clusterNetworks) connect(ctx context.Context, caller policy.Caller, project structs.ProjectID,
	r NetworkRequest, groups []structs.SecurityGroupID) (*networks.DevicePort, error) {
	if r.PortID != "" {
		return c.givenPort(ctx, caller, project, r)
	}
	rd, n, err := c.Service.Networks.Find(ctx, caller, structs.NetworkID(r.NetworkID))
	switch {
	case err != nil:
		return nil, err
	case n.External && !networks.NetworkSharing.Allows(rd, n, caller.ProjectID) &&
		!caller.Can(RuleExternalNetwork, caller.Own()):
		return nil, forbidden("It is not allowed to create an interface on external network %s", n.ID)
	case !n.NoSecurity && !hasSubnet(rd, n.ID):
		return nil, invalid("Network %s requires a subnet in order to boot instances on.", n.ID)
	case n.NoSecurity && len(groups) > 0:
		return nil, errNoPortSecurity
	}
	spec := &networks.PortSpec{Port: networks.Port{NetworkID: n.ID, Groups: groups, NoSecurity: n.NoSecurity},
		DefaultGroup: len(groups) == 0 && !n.NoSecurity}
	spec.Port.ProjectID, spec.Port.FixedIPs = project, r.Addresses
	spec.Entitled = networks.Entitled(rd, &networks.Port{}, &spec.Port)
	if err := network.CompleteDomain(rd, caller, &spec.Port); err != nil {
		return nil, err
	}
	if r.FixedIP != "" {
		address, err := netip.ParseAddr(r.FixedIP)
		if err != nil {
			return nil, invalid("Invalid fixed IP address (%s)", r.FixedIP)
		}
		spec.Port.FixedIPs = []networks.FixedIP{{Address: address}}
	}
	if spec.AutoAddresses = len(spec.Port.FixedIPs) == 0; !spec.AutoAddresses {
		rule := c.Ports.AttributeRule("create", "fixed_ips:ip_address")
		if !caller.Can(rule, c.Ports.Target(rd, &spec.Port)) {
			return nil, forbidden("Only the owner of network %s may choose addresses on it", n.ID)
		}
	}
	return &networks.DevicePort{New: spec, Tag: r.Tag}, nil
}

func hasSubnet(rd state.Reader, id structs.NetworkID) bool {
	for range networks.NetworkSubnets(rd, id) {
		return true
	}
	return false
}

// givenPort checks a port that the caller has made for the instance.
func (c *clusterNetworks) givenPort(ctx context.Context, caller policy.Caller, project structs.ProjectID,
	r NetworkRequest) (*networks.DevicePort, error) {
	_, p, err := c.Ports.Find(ctx, caller, structs.PortID(r.PortID))
	switch {
	case structs.IsKind(err, structs.KindNotFound):
		return nil, NoPort(r.PortID)
	case err != nil:
		return nil, err
	case p.ProjectID != project: // administrators and the owner of the network see it too
		return nil, invalid("Port %s not usable for an instance of project %s.", p.ID, project)
	case p.DeviceID != "":
		return nil, conflict("Port %s is still in use.", p.ID)
	}
	return &networks.DevicePort{PortID: p.ID, Tag: r.Tag}, nil
}

// InterfacesOf returns the interfaces of an instance in their order.
func InterfacesOf(rd state.Reader, id structs.InstanceID) []Interface {
	return InterfacesWith(rd, id, networks.DevicePorts(rd, string(id)))
}

// InterfacesWith is InterfacesOf for a caller that has read the networks.DevicePorts.
func InterfacesWith(rd state.Reader, id structs.InstanceID, ports []*networks.Port) []Interface {
	var list []Interface
	for _, p := range ports {
		if p.Deleted {
			continue
		}
		i := Interface{PortID: string(p.ID), NetworkID: string(p.NetworkID), MAC: p.MAC, State: string(p.Status),
			Tag: p.Tag}
		if n := networks.GetNetwork(rd, p.NetworkID); n != nil {
			i.Network = n.Name
		}
		floating := slices.Collect(networks.PortFloatingIPs(rd, p.ID))
		for _, ip := range p.FixedIPs {
			fixed := FixedIP{SubnetID: string(ip.SubnetID), Address: ip.Address.String()}
			for _, f := range floating {
				if f.FixedIP == ip.Address {
					fixed.Floating = append(fixed.Floating, f.Address.String())
				}
			}
			i.FixedIPs = append(i.FixedIPs, fixed)
		}
		list = append(list, i)
	}
	for _, p := range networks.ExternalPorts(rd, id) {
		list = append(list, externalInterface(&p))
	}
	return list
}

// Interfaces returns the interfaces of an instance.
func (c *clusterNetworks) Interfaces(ctx context.Context, _ policy.Caller,
	ins *instances.Instance) ([]Interface, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return InterfacesOf(rd, ins.ID), nil
}

package compute

import (
	"context"
	"net/netip"
	"net/url"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// neutronNetworks connects instances to the networks of an external Neutron. It implements the same
// interfaces as clusterNetworks.
type neutronNetworks struct {
	*neutron.Client
	core nomadlike.Core
}

// NeutronNetworks adds the networks of an external Neutron to the other services.
func NeutronNetworks(core nomadlike.Core, client *neutron.Client, others Services) Services {
	c := &neutronNetworks{client, core}
	others.Connector, others.Networks, others.FloatingIPs, others.SecurityGroups, others.Interfaces = c, c, c, c, c
	others.PortEvents = c
	return others
}

// as returns the API in the name of the caller.
func (c *neutronNetworks) as(caller policy.Caller) *neutron.API { return c.As(caller.Token.Reveal()) }

// Networks returns the networks that the caller may see.
func (c *neutronNetworks) Networks(ctx context.Context, caller policy.Caller) ([]Network, error) {
	found, err := neutron.List[neutron.Network](ctx, c.as(caller), nil)
	list := make([]Network, len(found))
	for i, n := range found {
		list[i] = Network{ID: n.ID, Name: n.Name, ProjectID: structs.ProjectID(n.ProjectID)}
	}
	return list, err
}

// Network returns a network that the caller may see.
func (c *neutronNetworks) Network(ctx context.Context, caller policy.Caller, id string) (*Network, error) {
	n, err := neutron.Show[neutron.Network](ctx, c.as(caller), id)
	if structs.IsKind(err, structs.KindNotFound) {
		return nil, notFound("Network not found")
	}
	if err != nil {
		return nil, err
	}
	return &Network{ID: n.ID, Name: n.Name}, nil
}

// neutronPort is the wish for one interface: a port of the user or a new one.
type neutronPort struct {
	given *neutron.Port
	body  map[string]any // of the request that creates the port, without the device
	tag   string
}

// Connect finds the ports of new instances, and refuses with the messages of Nova. The ports are
// created with the token of the caller before the instances are committed, so that Neutron applies
// its rules and quotas, and the caller learns of a refusal.
func (c *neutronNetworks) Connect(ctx context.Context, caller policy.Caller, choice NetworkChoice,
	requests []NetworkRequest, groups []string, _ int64) (*ConnectedCreate, error) {
	wishes, err := c.wishes(ctx, caller, choice, requests, groups)
	if err != nil || len(wishes) == 0 {
		return nil, err
	}
	return &ConnectedCreate{Ports: len(wishes), Propose: func(ctx context.Context,
		req *instances.InstanceCreateRequest) ([]structs.InstanceID, error) {
		return c.create(ctx, caller, wishes, req)
	}}, nil
}

func (c *neutronNetworks) wishes(ctx context.Context, caller policy.Caller, choice NetworkChoice,
	requests []NetworkRequest, groups []string) ([]neutronPort, error) {
	if choice != NetworksListed {
		only, err := c.onlyNetwork(ctx, caller, choice)
		if err != nil || only == "" {
			return nil, err
		}
		requests = []NetworkRequest{{NetworkID: only}}
	}
	if len(requests) == 0 {
		return nil, nil
	}
	ids, err := c.groupIDs(ctx, caller, groups)
	if err != nil {
		return nil, err
	}
	known, err := c.requested(ctx, caller, requests)
	if err != nil {
		return nil, err
	}
	var wishes []neutronPort
	for _, r := range requests {
		w := neutronPort{tag: r.Tag}
		if r.PortID != "" {
			w.given, err = c.givenPort(ctx, caller, r.PortID)
		} else {
			w.body, err = newPort(caller, known[r.NetworkID], r, ids)
		}
		if err != nil {
			return nil, err
		}
		wishes = append(wishes, w)
	}
	return wishes, nil
}

// requested returns the networks of the requests by id, as far as the caller may see them.
func (c *neutronNetworks) requested(ctx context.Context, caller policy.Caller,
	requests []NetworkRequest) (map[string]*neutron.Network, error) {
	var ids []string
	for _, r := range requests {
		if r.PortID == "" && !slices.Contains(ids, r.NetworkID) {
			ids = append(ids, r.NetworkID)
		}
	}
	found, err := neutron.ListBy[neutron.Network](ctx, c.as(caller), "id", ids)
	known := map[string]*neutron.Network{}
	for i := range found {
		known[found[i].ID] = &found[i]
	}
	return known, err
}

// onlyNetwork returns the network of a project that has one, or else the only shared one. For
// NetworksAuto, Neutron makes one if there is none.
func (c *neutronNetworks) onlyNetwork(ctx context.Context, caller policy.Caller, choice NetworkChoice) (string, error) {
	api, project := c.as(caller), string(caller.ProjectID)
	for _, query := range []url.Values{{"tenant_id": {project}, "shared": {"False"}}, {"shared": {"True"}}} {
		found, err := neutron.List[neutron.Network](ctx, api, query)
		if err != nil {
			return "", err
		}
		found = slices.DeleteFunc(found, func(n neutron.Network) bool { return n.External })
		if len(found) > 1 {
			return "", conflict("Multiple possible networks found, use a Network ID to be more specific.")
		}
		if len(found) == 1 {
			return found[0].ID, nil
		}
	}
	if choice != NetworksAuto {
		return "", nil
	}
	made, err := neutron.Show[neutron.Topology](ctx, api, project)
	if structs.IsKind(err, structs.KindUnavailable) {
		return "", err
	}
	if err != nil {
		return "", invalid("Unable to automatically allocate a network for project %s", project)
	}
	return made.ID, nil
}

// newPort returns the port to create for a request. n is nil if the caller may not see the network.
func newPort(caller policy.Caller, n *neutron.Network, r NetworkRequest, groups []string) (map[string]any, error) {
	switch {
	case n == nil:
		return nil, invalid("Network %s could not be found.", r.NetworkID)
	case n.External && !n.Shared && !caller.Can(RuleExternalNetwork, caller.Own()):
		return nil, forbidden("It is not allowed to create an interface on external network %s", n.ID)
	case n.Secure() && len(n.Subnets) == 0:
		return nil, invalid("Network %s requires a subnet in order to boot instances on.", n.ID)
	}
	body := map[string]any{"network_id": n.ID, "admin_state_up": true, "tenant_id": caller.ProjectID}
	if r.FixedIP != "" {
		if _, err := netip.ParseAddr(r.FixedIP); err != nil {
			return nil, invalid("Invalid fixed IP address (%s)", r.FixedIP)
		}
		body["fixed_ips"] = []neutron.FixedIP{{Address: r.FixedIP}}
	}
	if len(groups) > 0 && n.Secure() {
		body["security_groups"] = groups
	}
	return body, nil
}

// givenPort checks a port that the caller has made for the instance.
func (c *neutronNetworks) givenPort(ctx context.Context, caller policy.Caller, id string) (*neutron.Port, error) {
	p, err := neutron.Show[neutron.Port](ctx, c.as(caller), id)
	switch {
	case structs.IsKind(err, structs.KindNotFound):
		return nil, invalid("Port id %s could not be found.", id)
	case err != nil:
		return nil, err
	case p.ProjectID != string(caller.ProjectID):
		return nil, invalid("Port %s not usable for instance.", id)
	case p.DeviceID != "":
		return nil, conflict("Port %s is still in use.", id)
	case len(p.FixedIPs) == 0 && p.IPAllocation != "deferred" && p.IPAllocation != "none" && p.Secure():
		return nil, invalid("Port %s requires a FixedIP in order to be used.", id)
	}
	return p, nil
}

// create creates the ports of instances, and then the instances.
func (c *neutronNetworks) create(ctx context.Context, caller policy.Caller, wishes []neutronPort,
	req *instances.InstanceCreateRequest) ([]structs.InstanceID, error) {
	devices := make([]string, len(req.Instances))
	for i := range req.Instances {
		devices[i] = string(req.Instances[i].ID)
	}
	var created []structs.InstanceID
	err := c.reserve(ctx, caller, devices, func(ctx context.Context) (int, error) {
		ports, err := c.makePorts(ctx, caller, devices, wishes)
		if neutron.ReasonOf(err) == neutron.OverQuota && req.MinCount < len(devices) {
			ports, err = c.makeSomePorts(ctx, caller, devices, wishes, req.MinCount)
		}
		if err != nil {
			return 0, err
		}
		n := len(ports)
		external := &instances.InstanceExternalCreateRequest{InstanceCreateRequest: *req, Ports: ports}
		external.Instances, external.Operations, external.Evaluations = req.Instances[:n], req.Operations[:n],
			req.Evaluations[:n]
		created, err = commands.InstanceExternalCreate.Propose(ctx, c.core, external)
		return n, err
	})
	return created, err
}

// makeSomePorts creates the ports of as many devices as the quota of the project allows, and fails
// if these are fewer than least.
func (c *neutronNetworks) makeSomePorts(ctx context.Context, caller policy.Caller, devices []string,
	wishes []neutronPort, least int) ([][]networks.ExternalPort, error) {
	free, err := c.FreePorts(ctx, string(caller.ProjectID))
	if err != nil {
		return nil, err
	}
	n := min(free/len(wishes), len(devices)) // several instances cannot have the same given port
	if n < max(1, least) {
		return nil, errPortQuota
	}
	return c.makePorts(ctx, caller, devices[:n], wishes)
}

var errPortQuota = structs.Errorf(structs.KindQuota, "Maximum number of ports exceeded")

// reserve records the ids of devices, and calls create, which makes their ports and commits what
// has them. create returns how many devices it has used, from the first one. The ports of the
// others are deleted, also after a crash.
func (c *neutronNetworks) reserve(ctx context.Context, caller policy.Caller, devices []string,
	create func(context.Context) (used int, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, neutron.ReserveTimeout)
	defer cancel()
	if _, err := networks.ExternalReserve.Propose(ctx, c.core, &networks.ExternalReserveRequest{IDs: devices,
		ProjectID: caller.ProjectID, ServerID: c.core.Cluster().ServerID, Now: structs.TimeOf(c.Now())}); err != nil {
		return err
	}
	used, err := create(ctx)
	if err != nil {
		used = 0 // if the command was applied nevertheless, its devices are no longer reserved
	}
	if used < len(devices) {
		// If this fails, the leader releases them when the reservation expires.
		_, _ = networks.ExternalRelease.Propose(context.WithoutCancel(ctx), c.core,
			&networks.ExternalReleaseRequest{IDs: devices[used:]})
	}
	return err
}

// makePorts creates the new ports of all devices in one request, and describes all ports.
func (c *neutronNetworks) makePorts(ctx context.Context, caller policy.Caller, devices []string,
	wishes []neutronPort) ([][]networks.ExternalPort, error) {
	var bodies []any
	for _, device := range devices {
		for _, w := range wishes {
			if w.given == nil {
				body := map[string]any{"device_id": device}
				for k, v := range w.body { // order-free
					body[k] = v
				}
				bodies = append(bodies, body)
			}
		}
	}
	var made []neutron.Port
	if len(bodies) > 0 {
		var err error
		if made, err = neutron.CreateAll[neutron.Port](ctx, c.as(caller), bodies); err != nil {
			return nil, portError(err)
		}
	}
	if len(made) != len(bodies) {
		return nil, structs.Errorf(structs.KindUnavailable, "The Network service created %d ports instead of %d.",
			len(made), len(bodies))
	}
	var all []neutron.Port
	for range devices {
		for _, w := range wishes {
			if w.given != nil {
				all = append(all, *w.given)
				continue
			}
			all, made = append(all, made[0]), made[1:]
		}
	}
	described, err := c.Describe(ctx, all)
	if err != nil {
		return nil, err
	}
	ports := make([][]networks.ExternalPort, len(devices))
	for i := range described {
		w := wishes[i%len(wishes)]
		described[i].Tag, described[i].OfInstance = w.tag, w.given == nil
		ports[i/len(wishes)] = append(ports[i/len(wishes)], described[i])
	}
	return ports, nil
}

// portError gives a refusal to create ports the message of Nova.
func portError(err error) error {
	if neutron.ReasonOf(err) == neutron.OverQuota {
		e := *errPortQuota
		e.Reason = neutron.OverQuota
		return &e
	}
	if neutron.ReasonOf(err) == neutron.NoAddress {
		return invalid("No fixed IP addresses available: %s", err)
	}
	return err
}

// externalInterface converts a port of an external Neutron.
func externalInterface(p *networks.ExternalPort) Interface {
	i := Interface{PortID: string(p.ID), NetworkID: string(p.NetworkID), Network: p.Network, MAC: p.MAC,
		State: string(p.Status), Tag: p.Tag}
	for _, ip := range p.FixedIPs {
		fixed := FixedIP{SubnetID: string(ip.SubnetID), Address: ip.Address.String()}
		for _, f := range p.FloatingIPs {
			if f.Fixed == ip.Address {
				fixed.Floating = append(fixed.Floating, f.Floating.String())
			}
		}
		i.FixedIPs = append(i.FixedIPs, fixed)
	}
	return i
}

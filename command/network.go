package command

import (
	"context"
	"fmt"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/routers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/groups"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/subnets"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// networkClient is the network API's client. The API shows administrators the resources of all
// projects, so the commands select those of one project.
type networkClient struct{ *service }

// network returns the network API's client.
func (c *connection) network() (*networkClient, error) {
	in, err := c.networkAPI()
	return &networkClient{in}, err
}

var (
	networkResource = newResource(resource{word: "network", noun: "network", api: (*connection).networkAPI,
		path: "networks", one: "network", many: "networks", ofProject: true})
	portResource = newResource(resource{word: "port", noun: "port", api: (*connection).networkAPI, path: "ports",
		one: "port", many: "ports", ofProject: true, anyPrefix: true})
)

// networkView is a network as the command line prints it.
type networkView struct {
	ID        string       `json:"id"`
	Name      string       `json:"name"`
	Subnets   []subnetView `json:"subnets"`
	External  bool         `json:"external"`
	Shared    bool         `json:"shared"`
	MTU       int          `json:"mtu"`
	Type      string       `json:"type"` // this one and the next two only for administrators
	Physical  string       `json:"physical_network"`
	Segment   int          `json:"segmentation_id"`
	ProjectID string       `json:"project_id"`
}

type subnetView struct {
	ID      string `json:"id"`
	CIDR    string `json:"cidr"`
	Gateway string `json:"gateway"`
}

// networkRecord is a network in the API, with the attributes of Neutron's extensions.
type networkRecord struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	External  bool   `json:"router:external"`
	Shared    bool   `json:"shared"`
	MTU       int    `json:"mtu"`
	Type      string `json:"provider:network_type"`
	Physical  string `json:"provider:physical_network"`
	Segment   int    `json:"provider:segmentation_id"`
	ProjectID string `json:"project_id"`
}

func (r *networkRecord) view(all []subnets.Subnet) networkView {
	v := networkView{ID: r.ID, Name: r.Name, Subnets: []subnetView{}, External: r.External, Shared: r.Shared,
		MTU:  r.MTU,
		Type: r.Type, Physical: r.Physical, Segment: r.Segment, ProjectID: r.ProjectID}
	for _, s := range all {
		if s.NetworkID == r.ID {
			v.Subnets = append(v.Subnets, subnetView{s.ID, s.CIDR, s.GatewayIP})
		}
	}
	return v
}

// networks returns the networks that match the options and that the project can use: its own,
// shared and external ones.
func (n *networkClient) networks(ctx context.Context, options networks.ListOpts) ([]networkRecord, error) {
	pages, err := networks.List(n.ServiceClient, options).AllPages(ctx)
	if err != nil {
		return nil, cloud.Explain(err)
	}
	var all, usable []networkRecord
	if err := networks.ExtractNetworksInto(pages, &all); err != nil {
		return nil, err
	}
	for _, r := range all {
		if r.ProjectID == n.project || n.project == "" || r.Shared || r.External {
			usable = append(usable, r)
		}
	}
	return usable, nil
}

func (n *networkClient) findNetwork(ctx context.Context, asked string) (*networkRecord, error) {
	return findAs[networkRecord](ctx, networkResource, n.service, asked)
}

// externalNetwork returns the external network with an id or name, or the only one if asked is "".
func (n *networkClient) externalNetwork(ctx context.Context, asked string) (*networkRecord, error) {
	if asked != "" {
		return n.findNetwork(ctx, asked)
	}
	all, err := n.networks(ctx, networks.ListOpts{})
	if err != nil {
		return nil, err
	}
	var found []networkRecord
	for _, r := range all {
		if r.External {
			found = append(found, r)
		}
	}
	switch len(found) {
	case 0:
		return nil, missingError("there is no external network; an administrator creates one with " +
			"`kilonova network create -external`")
	case 1:
		return &found[0], nil
	}
	return nil, fmt.Errorf("there are %d external networks (want the name of one; `kilonova network list` lists them)",
		len(found))
}

func (n *networkClient) subnets(ctx context.Context, options subnets.ListOpts) ([]subnets.Subnet, error) {
	pages, err := subnets.List(n.ServiceClient, options).AllPages(ctx)
	if err != nil {
		return nil, cloud.Explain(err)
	}
	return subnets.ExtractSubnets(pages)
}

// portRecord is a port in the API, with the attributes of Neutron's extensions.
type portRecord struct {
	ID          string     `json:"id"`
	Name        string     `json:"name"`
	NetworkID   string     `json:"network_id"`
	MAC         string     `json:"mac_address"`
	FixedIPs    []ports.IP `json:"fixed_ips"`
	Status      string     `json:"status"`
	DeviceOwner string     `json:"device_owner"`
	DeviceID    string     `json:"device_id"`
	Host        string     `json:"binding:host_id"` // for administrators
	ProjectID   string     `json:"project_id"`
}

func (p *portRecord) addresses() []string {
	all := []string{}
	for _, ip := range p.FixedIPs {
		all = append(all, ip.IPAddress)
	}
	return all
}

func (n *networkClient) ports(ctx context.Context, options ports.ListOpts) ([]portRecord, error) {
	pages, err := ports.List(n.ServiceClient, options).AllPages(ctx)
	if err != nil {
		return nil, cloud.Explain(err)
	}
	var all []portRecord
	return all, ports.ExtractPortsInto(pages, &all)
}

func (n *networkClient) findPort(ctx context.Context, asked string) (*portRecord, error) {
	return findAs[portRecord](ctx, portResource, n.service, asked)
}

func (n *networkClient) findRouter(ctx context.Context, asked string) (*routers.Router, error) {
	return findAs[routers.Router](ctx, routerResource, n.service, asked)
}

func (n *networkClient) findSecurityGroup(ctx context.Context, asked string) (*groups.SecGroup, error) {
	return findAs[groups.SecGroup](ctx, securityGroupResource, n.service, asked)
}

// networkCommand returns the run function of a command that uses only the network API.
func networkCommand(run func(ctx context.Context, s *session, n *networkClient, args []string) error) func(
	context.Context, *session, []string) error {
	return func(ctx context.Context, s *session, args []string) error {
		c, err := s.connect(ctx)
		if err != nil {
			return err
		}
		n, err := c.network()
		if err != nil {
			return err
		}
		return run(ctx, s, n, args)
	}
}

package command

import (
	"context"
	"flag"
	"io"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	registerParent(groupUse, "port", "Show ports of networks",
		"Shows ports: the connections of instances, routers and services to networks.")
	register(func() *definition {
		c := &portList{}
		return &definition{
			name: "port list", usage: "[options]", synopsis: "List ports", agent: true, output: true, flags: c.flags,
			run: c.run,
			prose: "Lists the ports of the project. A port is ACTIVE when its host has connected it. " +
				"`kilonova port status` says why one is not.",
		}
	})
}

// Device owners of ports that belong to no instance.
const (
	ownerRouter  = "network:router_interface"
	ownerGateway = "network:router_gateway"
	ownerDHCP    = "network:dhcp"
)

// portView is a port as the command line prints it.
type portView struct {
	ID          string   `json:"id"`
	Name        string   `json:"name"`
	Status      string   `json:"status"`
	NetworkID   string   `json:"network_id"`
	Network     string   `json:"network"`
	MAC         string   `json:"mac"`
	Addresses   []string `json:"addresses"`
	DeviceOwner string   `json:"device_owner"`
	DeviceID    string   `json:"device_id"`
	Instance    string   `json:"instance"` // name; "" if the port belongs to none
	Host        string   `json:"host"`     // for administrators
	ProjectID   string   `json:"project_id"`
}

type portList struct {
	instance    string
	allProjects bool
}

func (c *portList) flags(set *flag.FlagSet) {
	set.StringVar(&c.instance, "instance", "", "List only the ports of this `INSTANCE`, by name or id")
	set.BoolVar(&c.allProjects, "all-projects", false, "List ports of all projects; for administrators")
}

func (c *portList) run(ctx context.Context, s *session, _ []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	server := &servers.Server{}
	if c.instance != "" {
		if server, err = connection.instance(ctx, c.instance); err != nil {
			return err
		}
	}
	n, err := connection.network()
	if err != nil {
		return err
	}
	options := ports.ListOpts{ProjectID: n.project}
	if c.allProjects {
		options.ProjectID, n.project = "", ""
	}
	if c.instance != "" {
		options = ports.ListOpts{DeviceID: server.ID}
		if server.TenantID != n.project { // the names are in that project
			c.allProjects, n.project = true, ""
		}
	}
	views, err := connection.viewPorts(ctx, n, options, c.allProjects)
	if err != nil {
		return err
	}
	rows := [][]string{{"ID", "Status", "Network", "Addresses", "MAC", "Used by", "Host"}}
	for i := range views {
		v := &views[i]
		rows = append(rows, []string{v.ID, v.Status, v.Network, joined(v.Addresses), v.MAC, v.user(), v.Host})
	}
	return s.print(views, func(w io.Writer) { table(w, rows) })
}

// viewPorts returns ports with the names of their networks and instances.
func (c *connection) viewPorts(ctx context.Context, n *networkClient, options ports.ListOpts,
	allProjects bool) ([]portView, error) {
	all, err := n.ports(ctx, options)
	if err != nil {
		return nil, err
	}
	known, err := n.networks(ctx, networks.ListOpts{})
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for _, r := range known {
		names[r.ID] = r.Name
	}
	instances, err := c.instanceNames(ctx, allProjects)
	if err != nil {
		return nil, err
	}
	views := make([]portView, len(all))
	for i, p := range all {
		views[i] = portView{ID: p.ID, Name: p.Name, Status: p.Status, NetworkID: p.NetworkID,
			Network: names[p.NetworkID],
			MAC:     p.MAC, Addresses: p.addresses(), DeviceOwner: p.DeviceOwner, DeviceID: p.DeviceID,
			Instance: instances[p.DeviceID], Host: p.Host, ProjectID: p.ProjectID}
	}
	return views, nil
}

// instanceNames returns the names of the instances by id.
func (c *connection) instanceNames(ctx context.Context, allProjects bool) (map[string]string, error) {
	compute, err := c.compute()
	if err != nil {
		return nil, err
	}
	pages, err := servers.ListSimple(compute, servers.ListOpts{AllTenants: allProjects}).AllPages(ctx)
	if err != nil {
		return nil, cloud.Explain(err)
	}
	all, err := servers.ExtractServers(pages)
	names := map[string]string{}
	for i := range all {
		names[all[i].ID] = all[i].Name
	}
	return names, err
}

// user returns what uses the port.
func (v *portView) user() string {
	switch {
	case v.Instance != "":
		return v.Instance
	case v.DeviceOwner == ownerRouter || v.DeviceOwner == ownerGateway:
		return "router " + shortID(v.DeviceID)
	case v.DeviceOwner == ownerDHCP:
		return "DHCP"
	case v.DeviceID != "":
		return strings.TrimSpace(v.DeviceOwner + " " + shortID(v.DeviceID))
	}
	return ""
}

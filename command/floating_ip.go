package command

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
)

var floatingIPResource = newResource(resource{word: "floating-ip", noun: "floating IP",
	api: (*connection).networkAPI, path: "floatingips", one: "floatingip", many: "floatingips",
	nameKey: "floating_ip_address"})

func init() {
	register(func() *definition {
		d := deleteCommand(floatingIPResource, "Detaches floating IPs and gives their addresses back. Other projects "+
			"can get the addresses then.", nil)
		d.usage = "[options] ADDRESS|ID..."
		return d
	})
}

// floatingIPView is a floating IP as the command line prints it.
type floatingIPView struct {
	ID           string `json:"id"`
	Address      string `json:"address"`
	FixedAddress string `json:"fixed_address"` // of the instance; "" if the floating IP is not attached
	PortID       string `json:"port_id"`
	Instance     string `json:"instance"` // name
	NetworkID    string `json:"network_id"`
	Status       string `json:"status"`
	ProjectID    string `json:"project_id"`
}

func viewFloatingIP(f *floatingips.FloatingIP, instance string) floatingIPView {
	return floatingIPView{ID: f.ID, Address: f.FloatingIP, FixedAddress: f.FixedIP, PortID: f.PortID,
		Instance:  instance,
		NetworkID: f.FloatingNetworkID, Status: f.Status, ProjectID: f.ProjectID}
}

func (n *networkClient) floatingIPs(ctx context.Context,
	options floatingips.ListOpts) ([]floatingips.FloatingIP, error) {
	pages, err := floatingips.List(n.ServiceClient, options).AllPages(ctx)
	if err != nil {
		return nil, friendly(err)
	}
	return floatingips.ExtractFloatingIPs(pages)
}

// findFloatingIP returns the floating IP with an address or id.
func (n *networkClient) findFloatingIP(ctx context.Context, asked string) (*floatingips.FloatingIP, error) {
	if address, err := netip.ParseAddr(asked); err == nil {
		asked = address.String()
	}
	return findAs[floatingips.FloatingIP](ctx, floatingIPResource, n.service, asked)
}

// interfaceHelp describes the flag that selects a port for choosePort.
const interfaceHelp = "For an instance with several interfaces: the name or id of the `NETWORK|PORT` to lead to"

// choosePort returns the id of the only port of an instance that matches asked: the name or id of
// the port or of its network. "" matches all ports.
func (n *networkClient) choosePort(ctx context.Context, instance, asked string) (string, error) {
	all, err := n.ports(ctx, ports.ListOpts{DeviceID: instance})
	if err != nil {
		return "", err
	}
	if len(all) == 0 {
		return "", errors.New("the instance has no network interface (want one on a network that a router " +
			"connects to the external network)")
	}
	var found, choices []string
	for _, p := range all {
		network, err := n.findNetwork(ctx, p.NetworkID)
		if err != nil {
			return "", err
		}
		if slices.Contains([]string{"", p.ID, p.Name, network.ID, network.Name}, asked) {
			found = append(found, p.ID)
		}
		choices = append(choices, fmt.Sprintf("  %s  %s  port %s", network.Name, joined(p.addresses()), p.ID))
	}
	if len(found) == 1 {
		return found[0], nil
	}
	slices.Sort(choices)
	return "", fmt.Errorf("the instance has %s (want -interface with the network or port of one of these):\n%s",
		pick(len(found) == 0, fmt.Sprintf("no interface %q", asked), "several interfaces"), strings.Join(choices, "\n"))
}

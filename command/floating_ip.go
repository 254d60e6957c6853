package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

var floatingIPResource = newResource(resource{word: "floating-ip", noun: "floating IP",
	api: (*connection).networkAPI, path: "floatingips", one: "floatingip", many: "floatingips",
	nameKey: "floating_ip_address"})

func init() {
	register(func() *definition {
		d := deleteCommand(floatingIPResource, "Detaches floating IPs and gives their addresses back. Other projects "+
			"can get the addresses then. Their port forwardings are deleted with them. The address of the project's "+
			"VPN is refused.", deleteFloatingIP)
		d.usage = "[options] ADDRESS|ID..."
		return d
	})
}

func deleteFloatingIP(ctx context.Context, q *request, item record) error {
	forwardings, err := forwardingsOf(item)
	if err != nil {
		return err
	}
	if len(forwardings) > 0 && q.isOfVPN(ctx, item) {
		return errors.New("the project's VPN has this address (want `kilonova vpn delete`, which gives it back)")
	}
	// The Network API deletes no floating IP that has port forwardings.
	for _, f := range forwardings {
		path := floatingIPResource.at(item.text("id"), "port_forwardings/"+url.PathEscape(f.id))
		if err := q.in.call(ctx, http.MethodDelete, path, nil, nil); err != nil {
			return err
		}
	}
	if len(forwardings) > 0 {
		q.notef("Deleted: port forwardings %s.", printable(cellText(forwardings)))
	}
	return floatingIPResource.remove(ctx, q.in, item)
}

// isOfVPN reports whether a floating IP leads to the project's VPN. A cloud that does not tell has none.
func (q *request) isOfVPN(ctx context.Context, floating record) bool {
	v, err := q.connection.native.VPN(ctx)
	return err == nil && v.Address == floating.text("floating_ip_address")
}

// forwardingView is a port forwarding as the command line prints it.
type forwardingView struct {
	Protocol     string `json:"protocol"`
	External     string `json:"external_port_range"` // FIRST:LAST
	Internal     string `json:"internal_port_range"`
	FixedAddress string `json:"internal_ip_address"`
	PortID       string `json:"internal_port_id"`
	id           string
}

// String returns, for example, "tcp 2222 to 10.1.0.5:22".
func (f forwardingView) String() string {
	ports := func(text string) string { return strings.Join(slices.Compact(strings.Split(text, ":")), "-") }
	return fmt.Sprintf("%s %s to %s:%s", f.Protocol, ports(f.External), f.FixedAddress, ports(f.Internal))
}

// forwardingsOf returns the port forwardings of a floating IP.
func forwardingsOf(floating record) ([]forwardingView, error) {
	var in struct {
		All []struct {
			forwardingView
			ID string `json:"id"`
			// A Neutron without ranges has only these.
			ExternalPort int `json:"external_port"`
			InternalPort int `json:"internal_port"`
		} `json:"port_forwardings"`
	}
	err := floating.into(&in)
	var all []forwardingView
	for _, f := range in.All {
		f.id = f.ID
		f.External = cmp.Or(f.External, fmt.Sprintf("%d:%[1]d", f.ExternalPort))
		f.Internal = cmp.Or(f.Internal, fmt.Sprintf("%d:%[1]d", f.InternalPort))
		all = append(all, f.forwardingView)
	}
	return all, err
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

	Forwardings []forwardingView `json:"port_forwardings"`
}

func viewFloatingIP(f *floatingips.FloatingIP, instance string) floatingIPView {
	return floatingIPView{ID: f.ID, Address: f.FloatingIP, FixedAddress: f.FixedIP, PortID: f.PortID,
		Instance: instance, Forwardings: []forwardingView{},
		NetworkID: f.FloatingNetworkID, Status: f.Status, ProjectID: f.ProjectID}
}

func (n *networkClient) floatingIPs(ctx context.Context,
	options floatingips.ListOpts) ([]floatingips.FloatingIP, error) {
	pages, err := floatingips.List(n.ServiceClient, options).AllPages(ctx)
	if err != nil {
		return nil, cloud.Explain(err)
	}
	return floatingips.ExtractFloatingIPs(pages)
}

// findFloatingIP returns the floating IP with an address or id.
func (n *networkClient) findFloatingIP(ctx context.Context, asked string) (record, error) {
	if address, err := netip.ParseAddr(asked); err == nil {
		asked = address.String()
	}
	return floatingIPResource.find(ctx, n.service, asked)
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

package command

import (
	"context"
	"fmt"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/routers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		return deleteCommand(networkResource, "Deletes networks with their subnets, and disconnects them from their "+
			"routers. It fails while instances use the network.",
			func(ctx context.Context, q *request, item record) error {
				return (&networkClient{q.in}).removeNetwork(ctx, item.text("id"))
			})
	})
}

// removeNetwork deletes a network. It disconnects the routers before, if nothing else uses the
// network.
func (n *networkClient) removeNetwork(ctx context.Context, id string) error {
	all, err := n.ports(ctx, ports.ListOpts{NetworkID: id})
	if err != nil {
		return err
	}
	var interfaces, others []portRecord
	for _, p := range all {
		switch p.DeviceOwner {
		case ownerRouter:
			interfaces = append(interfaces, p)
		case ownerDHCP: // goes with the network
		default:
			others = append(others, p)
		}
	}
	if len(others) > 0 {
		return fmt.Errorf("%s the network, for example %s; `kilonova port list` lists them",
			pick(len(others) == 1, "one port uses", fmt.Sprintf("%d ports use", len(others))), others[0].ID)
	}
	for _, p := range interfaces {
		if _, err := routers.RemoveInterface(ctx, n.ServiceClient, p.DeviceID, routers.RemoveInterfaceOpts{
			PortID: p.ID}).Extract(); err != nil {
			return cloud.Explain(err)
		}
	}
	return cloud.Explain(networks.Delete(ctx, n.ServiceClient, id).ExtractErr())
}

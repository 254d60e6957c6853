package command

import (
	"context"
	"fmt"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/floatingips"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "floating-ip detach", usage: "[options] ADDRESS|ID",
			synopsis: "Detach a floating IP from its instance",
			agent:    true, output: true, min: 1, max: 1,
			prose: "Detaches a floating IP. The project keeps its address. One with port forwardings is refused.",
			run: networkCommand(func(ctx context.Context, s *session, n *networkClient, args []string) error {
				item, err := n.findFloatingIP(ctx, args[0])
				if err != nil {
					return err
				}
				forwardings, err := forwardingsOf(item)
				if err != nil {
					return err
				}
				if len(forwardings) > 0 {
					return fmt.Errorf("the floating IP is not attached, but forwards %s (want `openstack floating ip "+
						"port forwarding delete`, or for a VPN `kilonova vpn delete`)",
						printable(cellText(forwardings)))
				}
				floating, err := floatingips.Update(ctx, n.ServiceClient, item.text("id"), floatingips.UpdateOpts{
					PortID: new("")}).Extract()
				if err != nil {
					return cloud.Explain(err)
				}
				return s.printFloatingIP(viewFloatingIP(floating, ""))
			}),
		}
	})
}

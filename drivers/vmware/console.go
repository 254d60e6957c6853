package vmware

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"net"
	"net/url"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ConsoleOutput implements driver.Driver.
func (d *Driver) ConsoleOutput(ctx context.Context, req *driver.ConsoleOutputRequest) ([]byte, error) {
	return nil, d.read(ctx, req.InstanceID, func(*guest) error {
		return driver.Errorf(driver.KindNotSupported, "guests on VMware have no serial console")
	})
}

// ConsoleEndpoint implements driver.Driver with a new WebMKS ticket. WebMKS is RFB, so it is the VNC
// console too.
func (d *Driver) ConsoleEndpoint(ctx context.Context,
	req *driver.ConsoleEndpointRequest) (endpoint *driver.ConsoleEndpoint, err error) {
	err = d.read(ctx, req.InstanceID, func(g *guest) error {
		if req.Kind != driver.ConsoleMKS && req.Kind != driver.ConsoleVNC {
			return driver.Errorf(driver.KindNotSupported, "guests on VMware have no %s console (want mks or vnc)",
				req.Kind)
		}
		if g.power() != driver.PowerRunning {
			return conflict("the guest does not run")
		}
		ticket, err := g.vm.AcquireTicket(ctx, string(types.VirtualMachineTicketTypeWebmks))
		if err != nil {
			return err
		}
		at := url.URL{Scheme: "wss", Path: "/ticket/" + ticket.Ticket, Host: net.JoinHostPort(
			cmp.Or(ticket.Host, g.cluster.vcenter.url.Hostname()), fmt.Sprint(cmp.Or(ticket.Port, 443)))}
		endpoint = &driver.ConsoleEndpoint{WebSocketURL: at.String(), Thumbprint: ticket.SslThumbprint}
		if certificate, _ := pem.Decode([]byte(ticket.SslCertificate)); certificate != nil { // since vSphere 9
			endpoint.Thumbprint = fmt.Sprintf("%x", sha256.Sum256(certificate.Bytes))
		}
		return nil
	})
	return endpoint, err
}

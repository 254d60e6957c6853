package driver

import (
	"context"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// AttachInterface implements Driver.
func (c *Client) AttachInterface(ctx context.Context, req *InterfaceRequest) (*AttachedDevice, error) {
	out, err := c.pb.AttachInterface(c.outgoing(ctx), interfaceRequestToProto(req))
	if err != nil {
		return nil, fromWire(ctx, err)
	}
	return deviceFromProto(out), nil
}

// DetachInterface implements Driver.
func (c *Client) DetachInterface(ctx context.Context, req *InterfaceRequest) error {
	_, err := c.pb.DetachInterface(c.outgoing(ctx), interfaceRequestToProto(req))
	return fromWire(ctx, err)
}

// UpdateInterface implements InterfaceUpdater. It is ErrNotSupported if the driver is none.
func (c *Client) UpdateInterface(ctx context.Context, req *InterfaceRequest) error {
	_, err := c.pb.UpdateInterface(c.outgoing(ctx), interfaceRequestToProto(req))
	return fromWire(ctx, err)
}

// ResetLinks implements LinkResetter. It is ErrNotSupported for a driver without that interface.
func (c *Client) ResetLinks(ctx context.Context, instanceID string) error {
	_, err := c.pb.ResetLinks(c.outgoing(ctx), &driverpb.InstanceID{InstanceId: instanceID})
	return fromWire(ctx, err)
}

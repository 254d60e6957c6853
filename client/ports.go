package client

import (
	"context"
	"errors"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// networkOf returns the network agent of a host, which is nil with the fake driver.
func (c *Client) networkOf(id structs.HostID) (*network.Agent, error) {
	h, err := c.hostOf(id)
	if err != nil {
		return nil, err
	}
	if h.switches != nil {
		return nil, structs.Errorf(structs.KindNotSupported, "the ports are on virtual switches of the hypervisor")
	}
	return h.network, nil
}

// pingPorts serves Client.PingPorts. Fake guests always answer.
func (c *Client) pingPorts(ctx context.Context, req *networks.HostPortsRequest) (*networks.PingResponse, error) {
	a, err := c.networkOf(req.HostID)
	if err != nil {
		return nil, err
	}
	resp := &networks.PingResponse{}
	if a != nil {
		resp.Alive, err = a.Ping(ctx, req.Ports)
		return resp, err
	}
	for _, p := range req.Ports {
		resp.Alive = append(resp.Alive, p.ID)
	}
	return resp, nil
}

// replugPorts serves Client.ReplugPorts. The links come last, so that the guest's requests find DHCP.
func (c *Client) replugPorts(ctx context.Context, req *networks.HostPortsRequest) (*structs.Ack, error) {
	a, err := c.networkOf(req.HostID)
	if a != nil {
		err = a.Replug(req.Ports)
	}
	if err != nil {
		return nil, err
	}
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	if d, ok := h.driver.(driver.LinkResetter); ok {
		if err := d.ResetLinks(ctx, string(req.InstanceID)); err != nil && !errors.Is(err, driver.ErrNotSupported) {
			return nil, runner.Translate(err)
		}
	}
	return &structs.Ack{}, nil
}

package client

import (
	"context"

	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/profile"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// registerHostCalls registers the methods that servers and other hosts call.
func (c *Client) registerHostCalls() {
	rpc.Handle(c.cfg.RPC, "Client.HostPower", rpc.ServerOnly, c.hostPower)
	rpc.Handle(c.cfg.RPC, "Client.HostMaintenance", rpc.ServerOnly, c.hostMaintenance)
	rpc.Handle(c.cfg.RPC, "Client.StopList", rpc.ServerOnly, c.confirmStopList)
	rpc.Handle(c.cfg.RPC, "Client.HostUptime", rpc.ServerOnly, new(uptime).serve)
	rpc.Handle(c.cfg.RPC, "Client.Profile", rpc.ServerOnly, profile.Take)
	rpc.Handle(c.cfg.RPC, "Client.CacheImage", rpc.ServerOnly, c.cacheImage)
	rpc.Handle(c.cfg.RPC, "Client.PortWiring", rpc.ServerOnly, c.portWiring)
	rpc.Handle(c.cfg.RPC, "Client.PingPorts", rpc.ServerOnly, c.pingPorts)
	rpc.Handle(c.cfg.RPC, "Client.ReplugPorts", rpc.ServerOnly, c.replugPorts)
	rpc.Handle(c.cfg.RPC, "Client.CommandOutput", rpc.ServerOnly, c.commandOutput)
	rpc.Handle(c.cfg.RPC, "Client.Diagnostics", rpc.ServerOnly, c.diagnostics)
	rpc.Handle(c.cfg.RPC, "Client.Usage", rpc.ServerOnly, c.usage)
	rpc.Handle(c.cfg.RPC, "Client.VolumeTraffic", rpc.ServerOnly, c.volumeTraffic)
	rpc.Handle(c.cfg.RPC, "Client.ConsoleEndpoint", rpc.ServerOnly, c.consoleEndpoint)
	rpc.Handle(c.cfg.RPC, "Client.MigrationProgress", rpc.ServerOnly, c.migrationProgress)
	rpc.Handle(c.cfg.RPC, "Client.Manageable", rpc.ServerOnly, c.manageable)
	rpc.Handle(c.cfg.RPC, "Client.VolumePath", rpc.ServerOnly, c.volumePath)
	rpc.Handle(c.cfg.RPC, "Client.DiskSession", rpc.ServerOnly, c.diskSession)
	rpc.HandleStream(c.cfg.RPC, consolestream.Method, rpc.ServerOnly, c.serveConsole)
	rpc.HandleStream(c.cfg.RPC, "Client.Disks", rpc.AnyAgent, c.serveDisks)
	rpc.HandleStream(c.cfg.RPC, "Client.ReadImage", rpc.AnyAgent, c.readImage)
	rpc.HandleStream(c.cfg.RPC, "Client.Volume", rpc.AnyAgent, c.serveStore)
	rpc.Authorize(c.cfg.RPC, "Client.Volume", c.mayReachStore)
	rpc.Authorize(c.cfg.RPC, "Client.Disks", c.mayFetchDisks)
	rpc.Authorize(c.cfg.RPC, "Client.ReadImage", c.mayReadImage)
}

func (c *Client) hostOf(id structs.HostID) (*Host, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.hosts[id]; h != nil {
		return h, nil
	}
	if h, ok := c.separate.Load(id); ok {
		return h.(*Host), nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "this client does not run host %s", id)
}

func (c *Client) hostPower(ctx context.Context, req *instances.HostPowerRequest) (*structs.Ack, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	if err := h.driver.HostPower(ctx, driver.HostPowerAction(req.Action)); err != nil {
		return nil, runner.Translate(err)
	}
	return &structs.Ack{}, nil
}

func (c *Client) hostMaintenance(ctx context.Context, req *instances.HostMaintenanceRequest) (*structs.Ack, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	if err := h.driver.HostMaintenance(ctx, req.On); err != nil {
		return nil, runner.Translate(err)
	}
	return &structs.Ack{}, nil
}

// cacheImage serves Client.CacheImage: it fetches an image in advance, in a format that the host's
// driver supports. The image stays in the cache as long as other unused images.
func (c *Client) cacheImage(ctx context.Context,
	req *instances.CacheImageRequest) (*instances.CacheImageResponse, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	if req.Image == nil {
		return nil, structs.Errorf(structs.KindInvalid, "the request has no image")
	}
	h.mu.Lock()
	caps := h.caps
	h.mu.Unlock()
	if caps == nil {
		return nil, structs.Errorf(structs.KindUnavailable,
			"the driver of host %s has not reported its image formats yet",
			h.cfg.Name)
	}
	file, release, err := c.cfg.Images.Get(ctx, req.Image, caps.ImageFormats)
	if err != nil {
		return nil, err
	}
	release()
	return &instances.CacheImageResponse{Unneeded: file == nil}, nil
}

package coretest

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/profile"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
)

// HostCalls answer calls to the hosts' clients. Calls without a function fail with
// KindNotSupported.
type HostCalls struct {
	Power       func(id structs.HostID, action string) error
	Maintenance func(id structs.HostID, on bool) error
	Uptime      string // of every host; "" if they cannot tell
	ConfirmStop func(ins *instances.Instance) error
	PortWiring  func(host structs.HostID, port structs.PortID) (*networks.PortWiring, error)
	Ports       func(*networks.HostPortsRequest) (alive []structs.PortID, err error)
	Usage       func(context.Context, *usage.Query) (*usage.Report, error)
	Manageable  func(*volumes.ManageableRequest) ([]volumes.Manageable, error)
}

// HostPower calls HostCalls.Power.
func (c *Core) HostPower(_ context.Context, id structs.HostID, action string) error {
	if c.HostCalls.Power == nil {
		return structs.Errorf(structs.KindNotSupported, "the driver does not have HostPower")
	}
	return c.HostCalls.Power(id, action)
}

// HostMaintenance calls HostCalls.Maintenance.
func (c *Core) HostMaintenance(_ context.Context, id structs.HostID, on bool) error {
	if c.HostCalls.Maintenance == nil {
		return structs.Errorf(structs.KindNotSupported, "the driver does not have HostMaintenance")
	}
	return c.HostCalls.Maintenance(id, on)
}

// HostUsage calls HostCalls.Usage.
func (c *Core) HostUsage(ctx context.Context, q *usage.Query) (*usage.Report, error) {
	if c.HostCalls.Usage == nil {
		return nil, structs.Errorf(structs.KindNotSupported, "the client does not have Client.Usage")
	}
	return c.HostCalls.Usage(ctx, q)
}

// HostProfile returns a profile of this process.
func (c *Core) HostProfile(ctx context.Context, _ structs.HostID, req *profile.Request) (*profile.Profile, error) {
	return profile.Take(ctx, req)
}

// HostUptime returns HostCalls.Uptime.
func (c *Core) HostUptime(context.Context, structs.HostID) (string, error) {
	if c.HostCalls.Uptime == "" {
		return "", structs.Errorf(structs.KindNotSupported, "The requested functionality is not supported.")
	}
	return c.HostCalls.Uptime, nil
}

// ConfirmStop calls HostCalls.ConfirmStop. Without it, hosts confirm.
func (c *Core) ConfirmStop(_ context.Context, ins *instances.Instance) (index uint64, err error) {
	if claim := instances.GetClaim(c.Stale(), ins.ID, ins.HostID); claim != nil {
		index = claim.ModifyIndex
	}
	if c.HostCalls.ConfirmStop != nil {
		err = c.HostCalls.ConfirmStop(ins)
	}
	return index, err
}

// PortWiring calls HostCalls.PortWiring. Without it, hosts answer as simulated ones.
func (c *Core) PortWiring(_ context.Context, host structs.HostID, port structs.PortID) (*networks.PortWiring, error) {
	if c.HostCalls.PortWiring == nil {
		return &networks.PortWiring{Simulated: true}, nil
	}
	return c.HostCalls.PortWiring(host, port)
}

// PingPorts calls HostCalls.Ports. Without it, no guest answers.
func (c *Core) PingPorts(_ context.Context, req *networks.HostPortsRequest) ([]structs.PortID, error) {
	if c.HostCalls.Ports == nil {
		return nil, nil
	}
	return c.HostCalls.Ports(req)
}

// ReplugPorts is PingPorts without its result.
func (c *Core) ReplugPorts(ctx context.Context, req *networks.HostPortsRequest) error {
	_, err := c.PingPorts(ctx, req)
	return err
}

// Manageable calls HostCalls.Manageable. Without it, stores have nothing to manage.
func (c *Core) Manageable(_ context.Context, req *volumes.ManageableRequest) ([]volumes.Manageable, error) {
	if c.HostCalls.Manageable == nil {
		return nil, nil
	}
	return c.HostCalls.Manageable(req)
}

// VolumePath answers as a host that has lent the files.
func (*Core) VolumePath(context.Context, *volumes.PathRequest) (*volumes.Path, error) {
	return &volumes.Path{Kind: volumes.PathDirect}, nil
}

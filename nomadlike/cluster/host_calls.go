package cluster

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/profile"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
)

// hostCallTimeout bounds what a host's driver is asked while a user waits.
const hostCallTimeout = 60 * time.Second

// portWiringTimeout is shorter, because hosts know the answer without I/O.
const portWiringTimeout = 10 * time.Second

// callHost asks a host's client. A host that is down is not asked.
func callHost[Resp any](ctx context.Context, s *Server, id structs.HostID, timeout time.Duration, method string,
	req any) (*Resp, error) {
	h := instances.GetHost(s.store.Snapshot(), id)
	switch {
	case h == nil:
		return nil, structs.Errorf(structs.KindNotFound, "host %s is not registered", id)
	case h.Status == instances.HostDown:
		return nil, structs.Errorf(structs.KindUnavailable, "host %s is down", h.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return rpc.Call[Resp](s.ToHost(ctx, id), s.pool.Clients(), h.RPCAddr, method, req)
}

// HostPower uses the host's fence agent, which also reaches a host that is off. Without one it asks the driver.
func (s *Server) HostPower(ctx context.Context, id structs.HostID, action string) error {
	if h := instances.GetHost(s.store.Snapshot(), id); h != nil && s.cfg.Fences[h.Name].Switch != nil {
		s.logger.Info("host power action", "host", h.Name, "action", action)
		return s.cfg.Fences[h.Name].Power(ctx, h.Name, fence.Action(action))
	}
	_, err := callHost[structs.Ack](ctx, s, id, hostCallTimeout, "Client.HostPower", &instances.HostPowerRequest{
		HostID: id, Action: action})
	return err
}

// HostMaintenance asks the host's driver.
func (s *Server) HostMaintenance(ctx context.Context, id structs.HostID, on bool) error {
	_, err := callHost[structs.Ack](ctx, s, id, hostCallTimeout, "Client.HostMaintenance",
		&instances.HostMaintenanceRequest{HostID: id, On: on})
	return err
}

// HostUptime asks the host's client.
func (s *Server) HostUptime(ctx context.Context, id structs.HostID) (string, error) {
	resp, err := callHost[instances.HostUptime](ctx, s, id, hostCallTimeout, "Client.HostUptime", &structs.Ack{})
	if err != nil {
		return "", err
	}
	return resp.Text, nil
}

// usageTimeout is short, because a host answers from memory, and one request may ask many.
const usageTimeout = 3 * time.Second

// HostUsage asks the host's client.
func (s *Server) HostUsage(ctx context.Context, q *usage.Query) (*usage.Report, error) {
	return callHost[usage.Report](ctx, s, q.HostID, usageTimeout, "Client.Usage", q)
}

// HostProfile asks the host's client.
func (s *Server) HostProfile(ctx context.Context, id structs.HostID, req *profile.Request) (*profile.Profile, error) {
	timeout := hostCallTimeout + time.Duration(req.Seconds)*time.Second
	return callHost[profile.Profile](ctx, s, id, timeout, "Client.Profile", req)
}

// PingPorts asks the host's network agent.
func (s *Server) PingPorts(ctx context.Context, req *networks.HostPortsRequest) ([]structs.PortID, error) {
	resp, err := callHost[networks.PingResponse](ctx, s, req.HostID, portWiringTimeout, "Client.PingPorts", req)
	if err != nil {
		return nil, err
	}
	return resp.Alive, nil
}

// ReplugPorts asks the host's network agent.
func (s *Server) ReplugPorts(ctx context.Context, req *networks.HostPortsRequest) error {
	_, err := callHost[structs.Ack](ctx, s, req.HostID, hostCallTimeout, "Client.ReplugPorts", req)
	return err
}

// PortWiring asks the host's network agent.
func (s *Server) PortWiring(ctx context.Context, host structs.HostID,
	port structs.PortID) (*networks.PortWiring, error) {
	return callHost[networks.PortWiring](ctx, s, host, portWiringTimeout, "Client.PortWiring",
		&networks.PortWiringRequest{HostID: host, PortID: port})
}

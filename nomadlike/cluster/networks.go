package cluster

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// checkHostSession refuses a client whose host has a newer session, or whose release is too old. The
// session of such a release may be left from before the servers' upgrade.
func checkHostSession(r state.Reader, s networks.HostSession) error {
	h := instances.GetHost(r, s.HostID)
	if h == nil || h.Epoch != s.Epoch {
		return structs.Errorf(structs.KindConflict, "host %s has a newer session", s.HostID)
	}
	return requireRelease("host", h.Name, h.Format)
}

// registerNetwork stores what the network agent of a host can do. The host is not registered yet,
// so that no port is bound to it before. It writes nothing if the state has the same facts.
func (s *Server) registerNetwork(ctx context.Context, h *instances.Host, a networks.Agent) error {
	a.HostID, a.Host, a.Zone, a.StartedAt = h.ID, h.Name, h.Zone, now()
	if old := networks.GetAgent(s.store.Snapshot(), h.ID); old != nil && old.SameFacts(&a) {
		return nil
	}
	_, err := networks.AgentRegister.Propose(ctx, s, &networks.AgentRegisterRequest{Agent: a})
	return err
}

// networkReport is Network.Report. It writes only what the state does not have yet: a host reports
// all its ports when its agent starts, and the outcome of an operation often comes first.
func (s *Server) networkReport(ctx context.Context, req *networks.ReportPortsRequest) (*structs.Ack, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkHostSession(r, req.HostSession); err != nil {
		return nil, err
	}
	news := slices.DeleteFunc(req.Ports, func(p networks.PortReport) bool {
		return networks.Reported(r, req.HostID, p)
	})
	if len(news) == 0 {
		return &structs.Ack{}, nil
	}
	_, err = networks.PortReported.Propose(ctx, s, &networks.PortReportRequest{HostID: req.HostID, Ports: news,
		Now: now()})
	return &structs.Ack{}, err
}

// networkWatch is Network.Watch: what the network agent of a host has to build, then every change.
func (s *Server) networkWatch(ctx context.Context, stream rpc.Stream) error {
	var req networks.WatchRequest
	if err := stream.Recv(&req); err != nil {
		return err
	}
	if _, err := s.Read(ctx); err != nil {
		return err
	}
	if err := checkHostSession(s.store.Snapshot(), req.HostSession); err != nil {
		return err
	}
	return s.viewStreams.serve(ctx, req.HostID, stream, func() error { return s.sendViews(ctx, req, stream) })
}

func (s *Server) sendViews(ctx context.Context, req networks.WatchRequest, stream rpc.Stream) error {
	first := true
	for change := range s.feed.Changes(ctx, req) {
		if err := checkHostSession(s.store.Snapshot(), req.HostSession); err != nil {
			return err
		}
		if first || !change.Empty() {
			if err := stream.Send(change); err != nil {
				return nil // the client has closed the stream
			}
		}
		first = false
	}
	return nil
}

// networkBind is Network.Bind.
func (s *Server) networkBind(ctx context.Context,
	req *instances.BindPortsRequest) (*instances.BindPortsResponse, error) {
	if s.cfg.BindPorts == nil {
		return nil, structs.Errorf(structs.KindUnavailable,
			"this server does not use an external Network service, but the instance %s has ports there",
			req.InstanceID)
	}
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	ins, err := guestOn(r, req.HostSession, req.InstanceID)
	if err != nil {
		return nil, err
	}
	list, err := s.cfg.BindPorts(ctx, s, ins, instances.GetHost(r, req.HostID), req)
	return &instances.BindPortsResponse{Interfaces: list}, err
}

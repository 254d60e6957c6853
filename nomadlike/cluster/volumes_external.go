package cluster

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// mayConnectVolume keeps the secrets of a connection from all hosts but those of the instance.
func mayConnectVolume(r state.Reader, caller rpc.Identity, req *volumes.ExternalConnectRequest) error {
	if err := caller.ActsFor(req.HostID); err != nil {
		return err
	}
	return req.Check(r)
}

// volumeConnect is Volume.Connect.
func (s *Server) volumeConnect(ctx context.Context,
	req *volumes.ExternalConnectRequest) (*volumes.ConnectionInfo, error) {
	if s.cfg.ConnectVolume == nil {
		return nil, structs.Errorf(structs.KindUnavailable,
			"this server does not use an external Block Storage service, but an instance has a volume there")
	}
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkHostSession(r, networks.HostSession(req.HostSession)); err != nil {
		return nil, err
	}
	return s.cfg.ConnectVolume(ctx, s, req)
}

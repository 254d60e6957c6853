package cluster

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// peersPerHost is the number of hosts that each host tries to reach, so every host is also tried by
// as many.
const peersPerHost = 3

// hostPeers is Host.Peers. It needs no leader.
func (s *Server) hostPeers(_ context.Context, req *instances.HostPeersRequest) (*instances.HostPeersResponse, error) {
	r, resp := s.Stale(), &instances.HostPeersResponse{Now: now()}
	own := instances.GetHost(r, req.HostID)
	if own == nil {
		return resp, nil
	}
	for _, h := range instances.HostsAfter(r, own.Name, peersPerHost) {
		if a := networks.GetAgent(r, h.ID); a != nil && h.Status == instances.HostUp {
			resp.Peers = append(resp.Peers, instances.HostPeer{Name: h.Name, RPCAddr: h.RPCAddr, Tunnel: a.Tunnel})
		}
	}
	return resp, nil
}

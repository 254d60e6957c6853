package cluster

import (
	"context"
	"io"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// OpenConsole connects to a guest's console through the client of its host. The connection ends
// with ctx. See consolestream.Open for the errors.
func (s *Server) OpenConsole(ctx context.Context, req *consolestream.Request) (io.ReadWriteCloser, error) {
	h := instances.GetHost(s.store.Snapshot(), req.HostID)
	if h == nil || h.Status == instances.HostDown {
		return nil, structs.Errorf(structs.KindUnavailable, "host %s is down", req.HostID)
	}
	return consolestream.Open(s.ToHost(ctx, h.ID), s.pool.Clients(), h.RPCAddr, req)
}

// expireConsoleTokens deletes console tokens whose sessions have ended, to free memory.
func (s *Server) expireConsoleTokens(ctx context.Context, r state.Reader, at structs.Time) error {
	n := 0
	for t := range instances.ConsoleTokens(r) {
		if at < t.End() || n > reapBatch {
			break
		}
		n++
	}
	if n == 0 {
		return nil
	}
	if n > reapBatch {
		s.signals.wake("reaper")
	}
	_, err := instances.ConsoleTokenExpire.Propose(ctx, asLeader{s}, &instances.ConsoleTokenExpireRequest{
		Now: at, Limit: reapBatch})
	return err
}

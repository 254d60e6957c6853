package cluster

import (
	"context"
	"net"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// guestCallTimeout limits calls to a host while a user is waiting for the response.
const guestCallTimeout = 20 * time.Second

// callHostOf calls a method of the client on the instance's host. It returns KindConflict if the
// host is down.
func callHostOf[Resp any](ctx context.Context, s *Server, ins *instances.Instance, method string,
	req any) (*Resp, error) {
	h := instances.GetHost(s.store.Snapshot(), ins.HostID)
	if h == nil || h.Status == instances.HostDown {
		return nil, instances.HostIsDown(ins.ID)
	}
	return callHost[Resp](ctx, s, h.ID, guestCallTimeout, method, req)
}

// ConsoleOutput returns the last lines of the guest's console from the instance's host.
func (s *Server) ConsoleOutput(ctx context.Context, ins *instances.Instance, lines int) ([]byte, error) {
	r, err := callHostOf[instances.ConsoleOutputResponse](ctx, s, ins, "Client.ConsoleOutput",
		&instances.ConsoleOutputRequest{HostID: ins.HostID, InstanceID: ins.ID, Lines: lines})
	if err != nil {
		return nil, err
	}
	return r.Output, nil
}

// CommandOutput returns the output of a job's command from the instance's host.
func (s *Server) CommandOutput(ctx context.Context, ins *instances.Instance, offset int64) (*jobs.Output, error) {
	return callHostOf[jobs.Output](ctx, s, ins, "Client.CommandOutput",
		&jobs.OutputRequest{HostID: ins.HostID, InstanceID: ins.ID, Offset: offset})
}

// Diagnostics returns the guest's diagnostics from the instance's host.
func (s *Server) Diagnostics(ctx context.Context, ins *instances.Instance) (*instances.Diagnostics, error) {
	return callHostOf[instances.Diagnostics](ctx, s, ins, "Client.Diagnostics", &instances.DiagnosticsRequest{
		HostID: ins.HostID, InstanceID: ins.ID})
}

// diskSessionTimeout lets a slow store flush the disks of an import.
const diskSessionTimeout = 5 * time.Minute

// DiskSession passes a request of an export or import to the host that has the disks open.
func (s *Server) DiskSession(ctx context.Context, req *backups.SessionRequest) (*backups.SessionReply, error) {
	return callHost[backups.SessionReply](ctx, s, req.HostID, diskSessionTimeout, "Client.DiskSession", req)
}

// ConsoleEndpoint returns the address of a console from the instance's host. If the console listens
// on all addresses, it returns the address at which the servers reach the client.
func (s *Server) ConsoleEndpoint(ctx context.Context, ins *instances.Instance,
	kind string) (*instances.ConsoleEndpoint, error) {
	e, err := callHostOf[instances.ConsoleEndpoint](ctx, s, ins, "Client.ConsoleEndpoint",
		&instances.ConsoleEndpointRequest{HostID: ins.HostID, InstanceID: ins.ID, Kind: kind})
	if err != nil {
		return nil, err
	}
	if h := instances.GetHost(s.store.Snapshot(), ins.HostID); h != nil {
		e.Host = reachable(e.Host, h)
	}
	return e, nil
}

// reachable returns addr, or the address of the host's client if addr is a wildcard such as
// 0.0.0.0.
func reachable(addr string, h *instances.Host) string {
	if ip := net.ParseIP(addr); ip == nil || !ip.IsUnspecified() {
		return addr
	}
	if host, _, err := net.SplitHostPort(h.RPCAddr); err == nil {
		return host
	}
	return addr
}

// MigrationProgress returns the progress of a live migration from its source host.
func (s *Server) MigrationProgress(ctx context.Context, m *instances.Migration) (*instances.MigrationProgress, error) {
	return callHost[instances.MigrationProgress](ctx, s, m.SourceID, guestCallTimeout, "Client.MigrationProgress",
		&instances.MigrationProgressRequest{HostID: m.SourceID, InstanceID: m.InstanceID})
}

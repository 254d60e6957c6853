package client

import (
	"context"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// diagnostics serves Client.Diagnostics: current measurements of a guest.
func (c *Client) diagnostics(ctx context.Context, req *instances.DiagnosticsRequest) (*instances.Diagnostics, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	d, err := h.driver.Diagnostics(ctx, &driver.InstanceRef{InstanceID: string(req.InstanceID)})
	if err != nil {
		return nil, runner.Translate(err)
	}
	out := diagnosticsOf(d)
	if prober, ok := h.driver.(driver.GuestAgentProber); ok {
		if agent, err := prober.ProbeGuestAgent(ctx, string(req.InstanceID)); err == nil {
			out.GuestAgent = new(instances.GuestAgent(*agent))
		}
	}
	return out, nil
}

// volumeTraffic serves Client.VolumeTraffic.
func (c *Client) volumeTraffic(ctx context.Context, req *volumes.TrafficQuery) (*volumes.HostTraffic, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	all, err := h.driver.VolumeUsage(ctx)
	if err != nil {
		return nil, runner.Translate(err)
	}
	out := &volumes.HostTraffic{}
	for _, u := range all {
		out.Samples = append(out.Samples, volumes.TrafficSample{InstanceID: structs.InstanceID(u.InstanceID),
			VolumeID: structs.VolumeID(u.VolumeID), Counters: volumes.Counters{Reads: u.ReadRequests,
				ReadBytes: u.ReadBytes, Writes: u.WriteRequests, WriteBytes: u.WriteBytes}})
	}
	return out, nil
}

// consoleEndpoint serves Client.ConsoleEndpoint: the address of a guest's console. The path of a
// Unix socket and the password stay on the host.
func (c *Client) consoleEndpoint(ctx context.Context,
	req *instances.ConsoleEndpointRequest) (*instances.ConsoleEndpoint, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	e, err := h.driver.ConsoleEndpoint(ctx, &driver.ConsoleEndpointRequest{
		InstanceID: string(req.InstanceID), Kind: driver.ConsoleKind(req.Kind)})
	if err != nil {
		return nil, runner.Translate(err)
	}
	return &instances.ConsoleEndpoint{Host: e.Host, Port: e.Port, TLSPort: e.TLSPort, Path: e.Preconnection}, nil
}

// serveConsole serves Client.Console: it connects the stream to a guest's console.
func (c *Client) serveConsole(ctx context.Context, st rpc.Stream) error {
	return consolestream.Serve(ctx, st, func(ctx context.Context, req *consolestream.Request) (io.ReadWriteCloser,
		error) {
		h, err := c.hostOf(req.HostID)
		if err != nil {
			return nil, err
		}
		if req.Kind == consolestream.SSH {
			return c.consoles.OpenWith(req, func() (net.Conn, error) { return h.dialSSH(ctx, req) })
		}
		e, err := h.driver.ConsoleEndpoint(ctx, &driver.ConsoleEndpointRequest{
			InstanceID: string(req.InstanceID), Kind: driver.ConsoleKind(req.Kind)})
		if err != nil {
			return nil, runner.Translate(err)
		}
		return c.consoles.Open(ctx, req, e)
	})
}

// dialSSH connects to a guest's ssh. It returns KindConflict if that does not answer.
func (h *Host) dialSSH(ctx context.Context, req *consolestream.Request) (net.Conn, error) {
	address, err := netip.ParseAddr(req.Address)
	if err != nil || h.network == nil {
		return nil, structs.Errorf(structs.KindNotSupported, "the host cannot reach the networks of guests")
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := h.network.Dial(ctx, req.NetworkID, netip.AddrPortFrom(address, network.SSHPort))
	if err != nil && !structs.IsKind(err, structs.KindUnavailable) {
		return nil, structs.Errorf(structs.KindConflict, "connect to ssh: %v", err)
	}
	return conn, err
}

func diagnosticsOf(d *driver.Diagnostics) *instances.Diagnostics {
	out := &instances.Diagnostics{State: d.State, UptimeSeconds: d.UptimeSeconds, MemoryMaxMiB: d.MemoryMaxMiB,
		MemoryUsedMiB: d.MemoryUsedMiB}
	for _, c := range d.CPUs {
		out.CPUs = append(out.CPUs, instances.CPUDiagnostics(c))
	}
	for _, k := range d.Disks {
		out.Disks = append(out.Disks, instances.DiskDiagnostics(k))
	}
	for _, n := range d.NICs {
		out.NICs = append(out.NICs, instances.NICDiagnostics{MAC: n.MAC,
			RxBytes: n.RxBytes, RxPackets: n.RxPackets, RxErrors: n.RxErrors, RxDrops: n.RxDrops, RxRate: n.RxRate,
			TxBytes: n.TxBytes, TxPackets: n.TxPackets, TxErrors: n.TxErrors, TxDrops: n.TxDrops, TxRate: n.TxRate})
	}
	return out
}

package client

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/health"
	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// networkFacts returns what the network agent of the host can do. A simulated host can carry every
// network that it is configured for.
func (h *Host) networkFacts() networks.Agent {
	if h.cfg.Network != nil {
		return h.cfg.Network.Facts()
	}
	if h.cfg.Simulated != nil {
		return networks.Agent{Tunnel: h.cfg.Simulated.Tunnel, Physical: h.cfg.Physical}
	}
	addr, err := netip.ParseAddrPort(h.c.cfg.Advertise)
	if err != nil {
		return networks.Agent{}
	}
	return networks.Agent{Tunnel: addr.Addr(), Physical: h.cfg.Physical}
}

// connect connects the interfaces of an instance before its guest starts. It returns the ports that
// are connected.
func (h *Host) connect(ctx context.Context, w *instances.Work, step instances.StepName) ([]networks.PortReport, error) {
	if slices.ContainsFunc(w.Interfaces, instances.Interface.External) {
		return nil, h.connectExternal(ctx, w, step)
	}
	return h.connectPorts(ctx, w.Interfaces, runner.Multiqueue(w, step))
}

// connectPorts waits until the network agent has connected the interfaces.
func (h *Host) connectPorts(ctx context.Context, interfaces []instances.Interface,
	multiqueue bool) ([]networks.PortReport, error) {
	var reports []networks.PortReport
	var bindings []network.PortBinding
	for _, i := range interfaces {
		if i.Failed != "" {
			return nil, structs.Errorf(structs.KindUnavailable, "cannot connect port %s: %s", i.PortID, i.Failed)
		}
		reports = append(reports, networks.PortReport{PortID: i.PortID, Generation: i.Generation,
			Status: networks.PortActive})
		bindings = append(bindings, network.PortBinding{PortID: i.PortID, Generation: i.Generation})
	}
	if h.cfg.Network == nil || len(bindings) == 0 {
		return reports, nil
	}
	wired, err := h.cfg.Network.Wired(ctx, bindings)
	if err == nil {
		err = h.cfg.Network.SetMultiqueue(bindings, multiqueue)
	}
	if err == nil {
		wired, err = h.cfg.Network.Wired(ctx, bindings) // a device may have been replaced
	}
	if err != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	return portReports(wired), nil
}

// watchNetworks receives the networks of the host from the server at addr, and builds them.
func (h *Host) watchNetworks(ctx context.Context, addr string, epoch uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-h.cfg.Network.Fenced():
			cancel() // only the first view of a stream is certain to be current
		case <-ctx.Done():
		}
	}()
	st, err := h.c.cfg.Pool.OpenStream(ctx, addr, "Network.Watch")
	if err != nil {
		return err
	}
	defer st.Close()
	session := networks.HostSession{HostID: h.cfg.ID, Epoch: epoch}
	if err := st.Send(&networks.WatchRequest{HostSession: session, Edits: true}); err != nil {
		return err
	}
	checker := h.newChecker(epoch, health.Connect(h.cfg.Network.Dial))
	defer checker.Close()
	view := &networks.HostView{} // a new stream begins with everything
	for apply := h.cfg.Network.Resume; ; apply = h.cfg.Network.Apply {
		var change networks.HostViewChange
		if err := st.Recv(&change); err != nil {
			return cmp.Or(ctx.Err(), err) // a cancellation is no failure of the server
		}
		view = view.Apply(&change)
		if err := apply(view); err != nil && ctx.Err() == nil {
			h.c.logger.Error("cannot build all networks of the host, retrying", "host", h.cfg.Name, "error", err)
		}
		checker.Apply(&change) // after the filters, which admit the checks
	}
}

// reportPorts tells the cluster which ports are connected or have failed.
func (h *Host) reportPorts(ctx context.Context, epoch uint64) {
	for ports := range h.cfg.Network.Reports(ctx) {
		// Delivery fails when the session has ended. The next one reports all ports again.
		_ = deliver(ctx, h, "Network.Report", &networks.ReportPortsRequest{
			HostSession: networks.HostSession{HostID: h.cfg.ID, Epoch: epoch}, Ports: portReports(ports)})
	}
}

func portReports(ports []network.PortStatus) []networks.PortReport {
	reports := make([]networks.PortReport, len(ports))
	for i := range ports {
		reports[i] = ports[i].Report()
	}
	return reports
}

// portWiring serves Client.PortWiring.
func (c *Client) portWiring(_ context.Context, req *networks.PortWiringRequest) (*networks.PortWiring, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	if h.cfg.Network == nil {
		return &networks.PortWiring{Simulated: true}, nil
	}
	p, known := h.cfg.Network.Status(req.PortID)
	return &networks.PortWiring{Known: known, Generation: p.Generation, Device: p.Device, Bridge: p.Bridge, MTU: p.MTU,
		Failed: p.Failed, Incomplete: p.Incomplete, Detached: known && h.cfg.Network.Detached(req.PortID)}, nil
}

package client

import (
	"cmp"
	"context"
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// UseNetwork gives the host the network agent that connects its guests. It must be called before Start.
// Without it and UseSwitches, the host is simulated: its ports count as connected at once.
func (h *Host) UseNetwork(a *network.Agent) { h.network = a }

// networkFacts returns what the network agent of the host can do. A simulated host can carry every
// network that it is configured for.
func (h *Host) networkFacts() networks.Agent {
	if h.network != nil {
		return h.network.Facts()
	}
	if h.switches != nil {
		return h.switches.Facts()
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
	if h.switches != nil {
		return h.connectSwitchPorts(ctx, w)
	}
	if slices.ContainsFunc(w.Interfaces, instances.Interface.External) {
		return nil, h.connectExternal(ctx, w, step)
	}
	mode := network.TapMode{Multiqueue: runner.Multiqueue(w, step)}
	mode.LimitedIngress, mode.LimitedEgress = runner.InterfaceLimits(w, step)
	return h.connectPorts(ctx, w.Interfaces, mode)
}

// bindingsOf returns the bindings of interfaces to this host, or an error if one has failed.
func bindingsOf(interfaces []instances.Interface) (bindings []network.PortBinding, err error) {
	for _, i := range interfaces {
		if i.Failed != "" {
			return nil, structs.Errorf(structs.KindUnavailable, "cannot connect port %s: %s", i.PortID, i.Failed)
		}
		bindings = append(bindings, network.PortBinding{PortID: i.PortID, Generation: i.Generation})
	}
	return bindings, nil
}

// connectPorts waits until the network agent has connected the interfaces.
func (h *Host) connectPorts(ctx context.Context, interfaces []instances.Interface,
	mode network.TapMode) ([]networks.PortReport, error) {
	bindings, err := bindingsOf(interfaces)
	if err != nil {
		return nil, err
	}
	var reports []networks.PortReport
	var taps []network.PortBinding
	for i, b := range bindings {
		if h.network == nil || interfaces[i].Direct { // there is nothing to build
			reports = append(reports, (&network.PortStatus{PortBinding: b}).Report())
		} else {
			taps = append(taps, b)
		}
	}
	if len(taps) == 0 {
		return reports, nil
	}
	wired, err := h.network.Wired(ctx, taps)
	if err == nil {
		err = h.network.SetTapMode(taps, mode)
	}
	if err == nil {
		wired, err = h.network.Wired(ctx, taps) // a device may have been replaced
	}
	if err != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	return append(reports, portReports(wired)...), nil
}

// watchNetworks receives the networks of the host from the server at addr, and builds them.
func (h *Host) watchNetworks(ctx context.Context, addr string, epoch uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-h.network.Fenced():
			cancel() // only the first view of a stream is certain to be current
		case <-ctx.Done():
		}
	}()
	checker := h.newChecker(epoch, h.check)
	defer checker.Close()
	apply := h.network.Resume
	return h.watchViews(ctx, addr, epoch, func(view *networks.HostView, change *networks.HostViewChange) {
		if err := apply(view); err != nil && ctx.Err() == nil {
			h.c.logger.Error("cannot build all networks of the host, retrying", "host", h.cfg.Name, "error", err)
		}
		apply = h.network.Apply
		checker.Apply(change) // after the filters, which admit the checks
	})
}

// watchViews calls apply for each view of the host's networks that the server at addr sends.
func (h *Host) watchViews(ctx context.Context, addr string, epoch uint64,
	apply func(*networks.HostView, *networks.HostViewChange)) error {
	st, err := h.c.cfg.Pool.OpenStream(ctx, addr, "Network.Watch")
	if err != nil {
		return err
	}
	defer st.Close()
	session := networks.HostSession{HostID: h.cfg.ID, Epoch: epoch}
	request := networks.WatchRequest{HostSession: session, Edits: true, Egress: true, Restrictions: true}
	if err := st.Send(&request); err != nil {
		return err
	}
	for view := (&networks.HostView{}); ; { // a new stream begins with everything
		var change networks.HostViewChange
		if err := st.Recv(&change); err != nil {
			return cmp.Or(ctx.Err(), err) // a cancellation is no failure of the server
		}
		view = view.Apply(&change)
		apply(view, &change)
	}
}

// reportPorts tells the cluster which ports are connected or have failed.
func (h *Host) reportPorts(ctx context.Context, epoch uint64, reports iter.Seq[[]network.PortStatus]) {
	for ports := range reports {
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
	if h.switches != nil {
		p, known := h.switches.Status(req.PortID)
		return &networks.PortWiring{Known: known, Generation: p.Generation, Bridge: p.Bridge, MTU: p.MTU,
			Failed: p.Failed}, nil
	}
	if h.network == nil {
		return &networks.PortWiring{Simulated: true}, nil
	}
	p, known := h.network.Status(req.PortID)
	if p.Balancer != nil {
		traffic, err := h.network.BalancerTraffic(req.PortID)
		if err != nil {
			p.Failed = cmp.Or(p.Failed, err.Error())
		}
		return &networks.PortWiring{Known: true, Generation: p.Generation, Device: p.Device, Bridge: p.Bridge,
			MTU: p.MTU, Failed: cmp.Or(p.Failed, p.Balancer.Failure), Incomplete: p.Incomplete, Listeners: traffic}, nil
	}
	return &networks.PortWiring{Known: known, Generation: p.Generation, Device: p.Device, Bridge: p.Bridge, MTU: p.MTU,
		Failed: p.Failed, Incomplete: p.Incomplete, Detached: known && h.network.Detached(req.PortID)}, nil
}

package client

import (
	"context"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// SimulatedNetwork makes a host without a network agent talk to the servers like one with an agent: it
// receives its networks and reports its ports. It builds and keeps nothing.
type SimulatedNetwork struct {
	Tunnel netip.Addr
	// Peers also asks for the ports of other hosts and the members of security groups, as real hosts do.
	Peers bool
}

// watchSimulatedNetworks receives the networks of the host from the server at addr, and answers the checks
// of their ports. It reports subports and balancers as connected, which no operation does, and with
// HostConfig.Simulated all ports.
func (h *Host) watchSimulatedNetworks(ctx context.Context, addr string, epoch uint64) error {
	st, err := h.c.cfg.Pool.OpenStream(ctx, addr, "Network.Watch")
	if err != nil {
		return err
	}
	defer st.Close()
	checker := h.newChecker(epoch, h.fakeCheck)
	defer checker.Close()
	session, simulated := networks.HostSession{HostID: h.cfg.ID, Epoch: epoch}, h.cfg.Simulated
	err = st.Send(&networks.WatchRequest{HostSession: session, Edits: true, Egress: true, Restrictions: true,
		OnlyChecked: simulated == nil,
		NoPeers:     simulated == nil || !simulated.Peers})
	for err == nil {
		var own ownPorts
		if err := st.Recv(&own); err != nil {
			return err
		}
		change := own.change()
		checker.Apply(change)
		for part := range slices.Chunk(connectedPorts(change, simulated == nil), maxReport) {
			err = deliver(ctx, h, "Network.Report", &networks.ReportPortsRequest{HostSession: session, Ports: part})
		}
	}
	return err
}

// ownPorts is the part of a networks.HostViewChange that a simulated host decodes.
type ownPorts struct {
	Networks []struct {
		ID    structs.NetworkID   `codec:"id"`
		Ports []networks.HostPort `codec:"p"`
	} `codec:"n"`
	RemovedNetworks []structs.NetworkID `codec:"xn"`
	NetworkEdits    []struct {
		ID    structs.NetworkID                `codec:"id"`
		Ports networks.Edit[networks.HostPort] `codec:"p"`
	} `codec:"en"`
}

func (o *ownPorts) change() *networks.HostViewChange {
	c := &networks.HostViewChange{RemovedNetworks: o.RemovedNetworks}
	for _, n := range o.Networks {
		c.Networks = append(c.Networks, networks.HostNetwork{ID: n.ID, Ports: n.Ports})
	}
	for _, e := range o.NetworkEdits {
		c.NetworkEdits = append(c.NetworkEdits, networks.NetworkEdit{ID: e.ID, Ports: e.Ports})
	}
	return c
}

func connectedPorts(c *networks.HostViewChange, notOfOperations bool) (reports []networks.PortReport) {
	add := func(ports []networks.HostPort) {
		for i := range ports {
			if notOfOperations && ports[i].Parent == nil && ports[i].Balancer == nil {
				continue
			}
			r := networks.PortReport{PortID: ports[i].ID, Generation: ports[i].Generation, Status: networks.PortActive}
			if ports[i].AdminDown {
				r.Status = networks.PortDown
			}
			if b := ports[i].Balancer; b != nil {
				r.Balancer = &networks.BalancerReport{Revision: b.Revision}
			}
			reports = append(reports, r)
		}
	}
	for i := range c.Networks {
		add(c.Networks[i].Ports)
	}
	for i := range c.NetworkEdits {
		add(c.NetworkEdits[i].Ports.Added)
	}
	return reports
}

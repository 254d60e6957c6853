package client

import (
	"context"
	"errors"
	"time"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// wiringTimeout is how long a guest waits until the agents of an external Network service have
// connected its ports.
const wiringTimeout = 2 * time.Minute

// connectExternal has a server bind the ports of an instance to this host, and makes the devices
// that the agents of the external Network service connect. A host that an instance migrates to does
// not wait for them, because some agents connect a port only after its binding is active.
func (h *Host) connectExternal(ctx context.Context, w *instances.Work, step instances.StepName) error {
	req := &instances.BindPortsRequest{HostSession: networks.HostSession{HostID: h.cfg.ID, Epoch: h.currentEpoch()},
		InstanceID: w.Instance.ID, Prepare: step == instances.StepPrepare}
	resp, err := call[instances.BindPortsResponse](ctx, h.c, "Network.Bind", req)
	if err != nil {
		return err
	}
	w.Interfaces = resp.Interfaces
	if h.network == nil || len(w.Interfaces) == 0 {
		return nil
	}
	for _, p := range externalPorts(w.Instance.ID, w.Interfaces) {
		p.Multiqueue = runner.Multiqueue(w, step)
		if err := h.network.Plug(ctx, &p); err != nil {
			return structs.Errorf(structs.KindUnavailable, "connect port %s: %w", p.PortID, err)
		}
	}
	if req.Prepare || step == instances.StepArrive {
		return nil
	}
	req.Await = true
	ctx, cancel := context.WithTimeout(ctx, wiringTimeout)
	defer cancel()
	for {
		_, err := call[instances.BindPortsResponse](ctx, h.c, "Network.Bind", req)
		if !structs.IsKind(err, structs.KindTimeout) || ctx.Err() != nil {
			return err
		}
	}
}

func externalPorts(id structs.InstanceID, interfaces []instances.Interface) []network.ExternalPort {
	var ports []network.ExternalPort
	for _, i := range interfaces {
		if i.External() {
			ports = append(ports, network.ExternalPort{InstanceID: id, PortID: i.PortID, MAC: i.MAC, MTU: i.MTU,
				VIF: *i.VIF})
		}
	}
	return ports
}

// disconnect removes the devices that connectExternal has made for interfaces.
func (h *Host) disconnect(ctx context.Context, id structs.InstanceID, gone []instances.Interface) error {
	if h.network == nil {
		return nil
	}
	var errs []error
	for _, p := range externalPorts(id, gone) {
		errs = append(errs, h.network.Unplug(ctx, &p))
	}
	return errors.Join(errs...)
}

package client

import (
	"context"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// UseSwitches makes the host connect its guests to the virtual switches of its driver; see
// network.NewSwitches. It must be called before Start, and excludes UseNetwork.
func (h *Host) UseSwitches(cfg network.Config, d network.SwitchDriver) {
	s := network.NewSwitches(cfg, d)
	h.runner.UseSwitchPorts(switchPorts{s})
	h.mu.Lock() // for Restarted, which may be called already
	defer h.mu.Unlock()
	h.switches = s
}

// switchPorts implements runner.SwitchPorts.
type switchPorts struct{ *network.Switches }

func (s switchPorts) Await(ctx context.Context, w *instances.Work) error {
	bindings, err := switchBindings(w)
	if err != nil {
		return err
	}
	return s.Switches.Await(ctx, w.Instance.ID, bindings)
}

func switchBindings(w *instances.Work) ([]network.PortBinding, error) {
	for _, i := range w.Interfaces {
		if i.External() {
			return nil, structs.Errorf(structs.KindNotSupported, "cannot connect port %s: the virtual switches of the "+
				"hypervisor take no ports of an external Network service", i.PortID)
		}
	}
	return bindingsOf(w.Interfaces)
}

// connectSwitchPorts waits until the guest, if it exists, has the present settings of its ports.
func (h *Host) connectSwitchPorts(ctx context.Context, w *instances.Work) ([]networks.PortReport, error) {
	bindings, err := switchBindings(w)
	if err != nil {
		return nil, err
	}
	wired, err := h.switches.Wired(ctx, w.Instance.ID, bindings)
	return portReports(wired), err
}

// watchSwitchNetworks receives the networks of the host from the server at addr.
func (h *Host) watchSwitchNetworks(ctx context.Context, addr string, epoch uint64) error {
	return h.watchViews(ctx, addr, epoch, func(view *networks.HostView, _ *networks.HostViewChange) {
		h.switches.Apply(view)
	})
}

// checkSwitches fails for each physical network whose virtual switch the driver lacks.
func (h *Host) checkSwitches(fp *driver.Fingerprint) []instances.FailedCheck {
	if h.switches == nil || len(fp.Switches) == 0 {
		return nil
	}
	return failedChecks(h.switches.Check(fp.Switches))
}

// checkInterfaceKinds fails if the driver connects guests in another way than the agent was set up for,
// because it did not answer at the agent's start or was replaced.
func (h *Host) checkInterfaceKinds(caps *driver.Capabilities) []instances.FailedCheck {
	if len(caps.InterfaceKinds) == 0 || network.HasOnlySwitches(caps) == (h.switches != nil) {
		return nil
	}
	return []instances.FailedCheck{{Name: "interfaces", Blocks: instances.AbilityNetworks,
		Text: "the driver has other kinds of interfaces than at the start of the agent; restart the agent"}}
}

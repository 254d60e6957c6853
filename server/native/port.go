package native

import (
	"context"
	"fmt"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// portView is a port, how its hosts have connected it, and why it does not work.
type portView api.Port

// showPort asks the hosts of a port how they have connected it.
func showPort(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	p := networks.GetPort(st, structs.PortID(r.Vars["id"]))
	if p == nil || p.Deleted {
		return nil, httpapi.NotFound("Port %s could not be found.", r.Vars["id"])
	}
	v := viewPort(st, p)
	if p.AdminDown {
		v.problem("the port is disabled", "enable it: openstack port set --enable "+v.ID)
	}
	if p.Binding.HostID == "" && p.Binding.Host == "" {
		v.explainNoHost(st, p)
	} else {
		v.addBinding(r.Context(), r.Core, st, p, &p.Binding)
	}
	for i := range p.Others {
		v.addBinding(r.Context(), r.Core, st, p, &p.Others[i])
	}
	return v, nil
}

func viewPort(st state.Reader, p *networks.Port) *portView {
	v := &portView{ID: string(p.ID), Name: p.Name, ProjectID: string(p.ProjectID), NetworkID: string(p.NetworkID),
		MAC: p.MAC, Addresses: []string{}, DeviceOwner: p.DeviceOwner, DeviceID: p.DeviceID, Status: string(p.Status),
		Bindings: []api.PortBinding{}, Problems: []api.PortProblem{}}
	if n := networks.GetNetwork(st, p.NetworkID); n != nil {
		v.Network, v.NetworkType = n.Name, string(n.Type)
	}
	for _, ip := range p.FixedIPs {
		v.Addresses = append(v.Addresses, ip.Address.String())
	}
	return v
}

func (v *portView) problem(problem, advice string) {
	v.Problems = append(v.Problems, api.PortProblem{Problem: problem, Advice: advice})
}

// explainNoHost says why a port has no host. Ports of the network's own services need none: they
// are on every host of the network.
func (v *portView) explainNoHost(st state.Reader, p *networks.Port) {
	switch {
	case p.DeviceOwner == networks.OwnerRouterGateway:
		if r := networks.GetRouter(st, structs.RouterID(p.DeviceID)); r != nil && r.GatewayHostID == "" {
			v.problem("no host can be the gateway of router "+p.DeviceID, "start a host that is connected to all "+
				"its networks; `kilonova host status HOST` shows the physical networks of a host")
		}
	case p.ServesDevice() || p.DeviceOwner == networks.OwnerDHCP:
	case p.DeviceID == "":
		v.problem("no instance uses the port", "attach it: openstack server add port INSTANCE "+v.ID)
	case instances.GetInstance(st, structs.InstanceID(p.DeviceID)) != nil:
		v.problem("the instance has no host", "see why: kilonova instance status "+p.DeviceID)
	default:
		v.problem("the port has no host, and its device "+p.DeviceID+" is not an instance",
			"name the host: openstack port set --host HOST "+v.ID)
	}
}

// addBinding adds a host of the port, and why the port does not work there.
func (v *portView) addBinding(ctx context.Context, core nomadlike.Core, st state.Reader, p *networks.Port,
	b *networks.Binding) {
	v.Bindings = append(v.Bindings, api.PortBinding{HostID: string(b.HostID), Host: b.Host, Active: b == &p.Binding})
	here := &v.Bindings[len(v.Bindings)-1]
	host := instances.GetHost(st, b.HostID)
	switch {
	case host == nil:
		v.problem(fmt.Sprintf("host %q is not registered", b.Host), "`kilonova host status` lists the hosts")
		return
	case b.Failed != "" && p.VNICType != "":
		v.problem(host.Name+" cannot connect the port: "+b.Failed, "use a port with the vnic_type normal")
		return
	case b.Failed != "":
		v.problem(host.Name+" cannot connect the port: "+b.Failed, "correct this on the host and restart its agent "+
			"if you change its configuration, or move the instance to another host; "+
			"`kilonova host status` shows what each host lacks")
		return
	case host.Status == instances.HostDown:
		v.problem(host.Name+" is down. Networks continue to work while only its agent is down.",
			"see why: kilonova host status "+host.Name)
		return
	}
	if p.Direct() { // the network agent has no part in it
		here.Connected = b.Wired
		return
	}
	for _, c := range host.FailedChecks {
		// A loss on the bridge of a physical network is only a warning, but explains a silent floating IP.
		if c.Blocks != instances.AbilityNetworks && c.Name != instances.CheckBridge &&
			c.Name != instances.CheckPhysical {
			continue
		}
		advice := "run `kilonova host check` on " + host.Name
		if c.Cure != "" {
			advice = "run as root on " + host.Name + ":\n" + c.Cure
		}
		v.problem("on "+host.Name+", "+c.Reason(), advice)
	}
	w, err := core.PortWiring(ctx, host.ID, p.ID)
	if err != nil {
		v.problem(fmt.Sprintf("%s does not answer: %v", host.Name, err),
			"check that servers can connect to "+host.RPCAddr+", and that all agents have the same version")
		return
	}
	here.Simulated, here.Device, here.Bridge, here.MTU = w.Simulated, w.Device, w.Bridge, w.MTU
	switch {
	case w.Simulated:
		here.Connected = true
	case w.Failed != "":
		v.problem(host.Name+" cannot connect the port: "+w.Failed, "the host tries again every few seconds; the log "+
			"of its agent has the details")
	case !w.Known || w.Generation < b.Generation:
		v.problem(host.Name+" has not received the port yet", "ask again in a few seconds; if nothing changes, look "+
			"for errors in the log of its agent")
	case w.Detached && here.Active && runsIdle(instances.GetInstance(st, structs.InstanceID(p.DeviceID))):
		v.problem("the guest does not use "+w.Device+", probably because another program removed the device",
			"connect it again: kilonova instance reboot -hard "+p.DeviceID)
	default:
		here.Connected = true
	}
	if w.Incomplete != "" {
		v.problem(host.Name+" cannot build a router or the services of the network: "+w.Incomplete,
			"the host tries again every few seconds; check the routes of the router and the log of the agent")
	}
}

// runsIdle reports whether an instance, which may be nil, runs and has no operation.
func runsIdle(ins *instances.Instance) bool {
	return ins != nil && ins.Power == instances.PowerRunning && ins.OperationID == ""
}

package networks

import (
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Agent is the network agent of a host: what the host can connect ports to.
type Agent struct {
	structs.Meta
	HostID structs.HostID `codec:"h"`
	Host   string         `codec:"n"` // name
	Zone   string         `codec:"z,omitempty"`
	// Tunnel is the address at which the host receives VXLAN packets.
	Tunnel netip.Addr `codec:"tun,omitempty"`
	// Physical has the physical networks that the host is connected to, sorted.
	Physical []string `codec:"phys,omitempty"`
	// Missing says why the host cannot carry a type of network. The host can carry the other types.
	Missing   map[NetworkType]string `codec:"miss,omitempty"`
	StartedAt structs.Time           `codec:"at"`
	// MAC is that of a bare metal machine, whose port takes it.
	MAC string `codec:"mac,omitempty"`
	// AdminDown and Description are an administrator's. A new start of the agent keeps them.
	AdminDown   bool   `codec:"down,omitempty"`
	Description string `codec:"desc,omitempty"`
}

// SameFacts reports whether two records of an agent say the same of the host and its networks.
func (a *Agent) SameFacts(o *Agent) bool {
	return a.HostID == o.HostID && a.Host == o.Host && a.Zone == o.Zone && a.Tunnel == o.Tunnel &&
		slices.Equal(a.Physical, o.Physical) && maps.Equal(a.Missing, o.Missing) && a.MAC == o.MAC
}

// Carries reports whether the host can connect a port to the network.
func (a *Agent) Carries(n *Network) bool {
	switch {
	case len(a.Missing) > 0 && a.Missing[n.Type] != "":
		return false
	case n.Type == TypeFlat || n.Type == TypeVLAN:
		return slices.Contains(a.Physical, n.PhysicalNetwork)
	}
	return n.Type != TypeVXLAN || a.Tunnel.IsValid()
}

// CanRoute reports whether an agent, which may be nil, is enabled, has routers and carries all the networks.
func (a *Agent) CanRoute(all []*Network) bool {
	return a != nil && !a.AdminDown && !a.OnlySwitches() &&
		!slices.ContainsFunc(all, func(n *Network) bool { return n == nil || !a.Carries(n) })
}

// Refuses returns why the host cannot connect a port to the network; "" if it can.
func (a *Agent) Refuses(n *Network) string {
	switch {
	case a.Carries(n):
		return ""
	case a.Missing[n.Type] != "":
		return a.Missing[n.Type]
	case n.Type == TypeVXLAN:
		return "the host has no address for tunnels"
	}
	return "the host is not connected to physical network " + n.PhysicalNetwork
}

// OnlySwitches reports whether the host only connects ports to the virtual switches of its hypervisor. It
// then has no routers, floating IPs, DHCP, DNS or metadata service. Those need the bridges of local
// networks, and no other host carries VLANs without them. a may be nil.
func (a *Agent) OnlySwitches() bool {
	return a != nil && a.Missing[TypeLocal] != "" && a.Missing[TypeVLAN] == ""
}

// AnyOnlySwitches reports whether any agent has OnlySwitches.
func AnyOnlySwitches(r state.Reader) bool {
	for a := range state.Distinct(agentTable, r, "kind") {
		if a.OnlySwitches() {
			return true
		}
	}
	return false
}

// RouterNeed returns what a port, which need not be stored, would miss on a host with OnlySwitches, or "".
func RouterNeed(r state.Reader, p *Port) string {
	if p.ID != "" && len(floatingAddresses(r, p.ID)) > 0 {
		return "floating IPs"
	}
	if p.ID != "" && forwardingTable.First(r, "port", string(p.ID)) != nil {
		return "port forwardings"
	}
	for router := range NetworkInterfaces(r, p.NetworkID) {
		for _, ip := range router.FixedIPs {
			if s := GetSubnet(r, ip.SubnetID); s != nil && s.Gateway == ip.Address {
				return "networks whose gateway is a router of this cloud"
			}
		}
	}
	return Restriction(r, p)
}

// AgentRegisterRequest stores what the agent of a host has found at its start.
type AgentRegisterRequest struct {
	Agent Agent `codec:"a"`
}

// AgentUpdateRequest changes what administrators set. nil leaves a field as it is.
type AgentUpdateRequest struct {
	HostID      structs.HostID `codec:"h"`
	AdminDown   *bool          `codec:"down,omitempty"`
	Description *string        `codec:"desc,omitempty"`
}

var agentTable = state.NewTable("network_agents", func(v *Agent) []string { return []string{string(v.HostID)} },
	state.NewIndex("kind", func(v *Agent, keys *state.Keys) { // the zone, and all that Carries reads
		keys.Add(fmt.Sprintf("%q %t %q %q", v.Zone, v.Tunnel.IsValid(), v.Physical, v.Missing))
	}))

// GetAgent returns the network agent of a host, or nil.
func GetAgent(r state.Reader, id structs.HostID) *Agent { return agentTable.Get(r, string(id)) }

// Agents iterates over all network agents by host id.
func Agents(r state.Reader) iter.Seq[*Agent] { return agentTable.All(r) }

// ZonesOf returns the availability zones of the hosts that can carry a network, sorted.
func ZonesOf(r state.Reader, n *Network) []string {
	zones := []string{}
	for a := range state.Distinct(agentTable, r, "kind") {
		if a.Zone != "" && a.Carries(n) {
			zones = append(zones, a.Zone)
		}
	}
	return distinct(zones)
}

// AgentsVersion changes with every change of an agent.
func AgentsVersion(r state.Reader) state.Version { return state.VersionOf(agentTable, r) }

// PutAgent stores a network agent.
func PutAgent(tx *state.Txn, a *Agent) { agentTable.Put(tx, a) }

// AgentRegister stores a network agent, and binds the ports of its host again if the host can carry
// other networks than before.
var AgentRegister = fsm.Register(124, "network-agent-register",
	func(tx *state.Txn, r *AgentRegisterRequest) (fsm.None, error) {
		a := &r.Agent
		if old := GetAgent(tx, a.HostID); old != nil {
			a.AdminDown, a.Description = old.AdminDown, old.Description
		}
		PutAgent(tx, a)
		for _, old := range slices.Collect(HostPorts(tx, a.HostID)) {
			old = GetPort(tx, old.ID) // a subport may have followed its parent
			if old.Binding.HostID != a.HostID || old.Binding.Failed == bindingTo(tx, old, a.HostID).Failed {
				continue
			}
			p := old.Copy()
			bind(tx, p, a.HostID)
			putBindings(tx, p)
		}
		return fsm.None{}, nil
	})

// AgentUpdate changes what administrators set on a network agent.
var AgentUpdate = fsm.RegisterOnce(125, "network-agent-update",
	func(tx *state.Txn, r *AgentUpdateRequest) (*Agent, error) {
		old := GetAgent(tx, r.HostID)
		if old == nil {
			return nil, errorf("AgentNotFound", "Agent %s could not be found.", r.HostID)
		}
		a := *old
		if r.AdminDown != nil {
			a.AdminDown = *r.AdminDown
		}
		if r.Description != nil {
			a.Description = *r.Description
		}
		agentTable.Put(tx, &a)
		return &a, nil
	})

// AgentForget removes the network agent of a host that was deleted.
func AgentForget(tx *state.Txn, id structs.HostID) { agentTable.Delete(tx, string(id)) }

package scheduler

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// networkFilter refuses hosts that cannot connect the instance to its networks. Nova learns that only
// when the build has failed there.
type networkFilter struct{}

func (networkFilter) name() string { return "NetworkFilter" }

// applies skips the search for agents in the common case: all hosts can carry tunnels.
func (networkFilter) applies(q *query) bool {
	if q.Services != "" {
		return true
	}
	return len(q.Networks) > 0 && (!q.scheduler.cache.agents.alike || len(q.scheduler.cache.disconnected) > 0 ||
		slices.ContainsFunc(q.Networks, func(n *networks.Network) bool { return n.PhysicalNetwork != "" }))
}

func (networkFilter) pass(q *query, h *candidate) bool {
	a := q.scheduler.cache.agents.byHost[h.host.ID]
	for _, n := range q.Networks {
		if a == nil || !a.Carries(n) {
			return false
		}
	}
	if q.Services != "" && a.OnlySwitches() {
		return false
	}
	return len(q.Networks) == 0 || h.host.BlockingNetworks(q.Networks) == nil
}

// servicesOf returns Request.Services. An instance that is on such a host already loses nothing on another,
// and must be able to leave it.
func servicesOf(r state.Reader, req *Request) string {
	if !networks.AnyOnlySwitches(r) || req.Move != nil && networks.GetAgent(r, req.Move.Source).OnlySwitches() {
		return ""
	}
	if len(networks.ExternalPorts(r, req.InstanceID)) > 0 {
		return "ports of an external Network service"
	}
	for _, p := range networks.DevicePorts(r, string(req.InstanceID)) {
		if need := networks.RouterNeed(r, p); need != "" {
			return need
		}
	}
	if req.Slot == nil {
		return ""
	}
	return req.Slot.Spec(r).NeedsOfHost() // a floating IP of a slot needs a router, too
}

func (networkFilter) why(q *query, h *candidate) string {
	if c := h.host.BlockingNetworks(q.Networks); c != nil && len(q.Networks) > 0 {
		return c.Reason()
	}
	a := q.scheduler.cache.agents.byHost[h.host.ID]
	if a == nil {
		return "the host has no network agent"
	}
	for _, n := range q.Networks {
		if why := a.Refuses(n); why != "" {
			return why
		}
	}
	return NotServed + q.Services
}

// NotServed begins the reason for what a host with networks.Agent.OnlySwitches lacks. Users may read it.
const NotServed = "the virtual switches of the hypervisor do not serve "

// agents has the network agents of all hosts.
type agents struct {
	version state.Version // of the table that they were read from
	hosts   int           // number of hosts at that time
	byHost  map[structs.HostID]*networks.Agent
	alike   bool // every host has an agent that can carry tunnels
}

// refresh reads the agents again if they or the number of hosts have changed, and reports that.
func (a *agents) refresh(r state.Reader, hosts int) bool {
	version := networks.AgentsVersion(r)
	if version == a.version && hosts == a.hosts {
		return false
	}
	*a = agents{version: version, hosts: hosts, byHost: map[structs.HostID]*networks.Agent{}, alike: true}
	for agent := range networks.Agents(r) {
		a.byHost[agent.HostID] = agent
		a.alike = a.alike && agent.Carries(&networks.Network{Type: networks.TypeVXLAN})
	}
	a.alike = a.alike && len(a.byHost) >= hosts
	return true
}

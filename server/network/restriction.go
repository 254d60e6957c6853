package network

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// unenforced returns why a host would ignore a networks.Restriction, or "". id may be "".
func unenforced(rd state.Reader, id structs.HostID) string {
	switch h := instances.GetHost(rd, id); {
	case h == nil:
		return ""
	case networks.GetAgent(rd, id).OnlySwitches():
		return "connects ports to the virtual switches of its hypervisor"
	case h.Format < fsm.FormatNetworks:
		return "has an agent that an administrator has to upgrade first"
	}
	return ""
}

const reasonNotEnforced networks.Reason = "NotSupportedByHost"

// checkEnforced refuses a networks.Restriction for a port if one of its hosts would ignore it.
func checkEnforced(rd state.Reader, p *networks.Port, what string) error {
	for _, b := range append([]networks.Binding{p.Binding}, p.Others...) {
		if why := unenforced(rd, b.HostID); why != "" {
			return conflict(reasonNotEnforced, "The host of port %s does not serve %s: it %s.", p.ID, what, why)
		}
	}
	return nil
}
